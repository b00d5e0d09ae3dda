package corosync

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/corosync/abi"
	"stampede/internal/corosync/cmap"
)

func TestServicesTalk(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		hosts := startHosts(t, c, 3)
		other := c.Handle(4) // a processor without a service is in no ring, and is not listened to
		settle()
		other.McastGroups(t.Context(), evs.Agreed, []evs.Group{servicesGroup}, abi.Record{Code: messageKill, Words: []uint32{1}}.AppendTo(nil))
		hosts[1].open(abi.LibraryVotequorum, 1).want(abi.OK, 64, "votes")
		cfg, member := hosts[0].open(abi.LibraryCfg, 1), hosts[0].joined(1, "g")
		cfg.want(abi.OK, abi.CallCfgReload, "")
		hosts[2].joined(2, "g")
		settle()
		for _, h := range hosts {
			h.s.Do(func() {
				equal(t, "messages", h.received, "2:votes")
				equal(t, "ring", h.s.ring.Members, 1, 2, 3)
			})
			if n := h.reloads.Load(); n != 1 {
				t.Errorf("host %d has reloaded %d times", h.s.NodeID(), n)
			}
		}

		member.take()
		cfg.want(abi.ErrNotExist, abi.CallCfgKill, "", 4)
		cfg.want(abi.OK, abi.CallCfgKill, "a test", 3)
		member.wantCallbacks("g [1/1] -[3/2] +[] nodedown", "ring 1 [1 2 4]")
		if err := hosts[2].s.Err(); !errors.Is(err, errKilled) || !strings.Contains(err.Error(), `node 1: "a test"`) || hosts[1].s.Err() != nil {
			t.Errorf("host 3 has ended with %v, host 2 with %v", err, hosts[1].s.Err())
		}
		hosts[0].open(abi.LibraryCmap, 1).wantValue("runtime.members.3.status", cmap.String("left"))

		hosts[1].joined(3, "g")
		member.take()
		hosts[1].s.Fail(errors.New("too old"))
		member.wantCallbacks("g [1/1] -[2/3] +[] procdown", "ring 1 [1 4]")
	})
}

func TestAddressesAndStatus(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p := startHosts(t, c, 2)[0].open(abi.LibraryCfg, 1)
		equal(t, "nodeid", p.want(abi.OK, abi.CallNodeID, "").Words, 1)
		a := p.want(abi.OK, abi.CallCfgAddresses, "", 0)
		equal(t, "versions", a.Words, 4, 6)
		equal(t, "addresses", a.Data, []byte{0: 10, 3: 1, 16: 0xfd, 31: 1}...)
		p.want(abi.ErrNotExist, abi.CallCfgAddresses, "", 9)
		p.want(abi.ErrNotExist, abi.CallCfgNodeStatus, "", 9)
		a = p.want(abi.OK, abi.CallCfgNodeStatus, "", 2)
		equal(t, "a member", a.Words[:3], 1, 1, 1)
		equal(t, "its other links", a.Words[4:], make([]uint32, 21)...)
		equal(t, "its addresses", strings.Split(string(a.Data), "\x00"), append([]string{"10.0.0.1", "10.0.0.2"}, make([]string, 15)...)...)
		equal(t, "a missing node", p.want(abi.OK, abi.CallCfgNodeStatus, "", 3).Words[:3], 0, 1, 0)
	})
}

func TestLinkIsConnectedInBothDirections(t *testing.T) {
	first, second := netip.MustParseAddrPort("10.0.0.1:5405"), netip.MustParseAddrPort("10.1.0.1:5406")
	links := []evs.LinkState{
		{Address: first, Members: []evs.LinkMember{{ID: 2, Arrives: true, Reaches: true}, {ID: 3, Arrives: true}}},
		{Address: second, Members: []evs.LinkMember{{ID: 2, Reaches: true}, {ID: 3, Arrives: true, Reaches: true}}},
	}
	equal(t, "connected", []bool{isConnected(links, first.Addr(), 2), isConnected(links, first.Addr(), 3), isConnected(links, second.Addr(), 2), isConnected(links, second.Addr(), 3)},
		true, false, false, true)
	single := []evs.LinkState{{Address: first}}
	equal(t, "the only link, and one that a reload has added", []bool{isConnected(single, first.Addr(), 2), isConnected(single, second.Addr(), 2)}, true, false)
}

func TestShutdown(t *testing.T) {
	yes := func(p *program) { p.want(abi.OK, abi.CallCfgReply, "", 1) }
	no := func(p *program) { p.want(abi.OK, abi.CallCfgReply, "", 0) }
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		h := startHost(t, c, 1)
		for _, test := range []struct {
			name    string
			flags   uint32
			answer  func(*program) // nil = the program is not asked
			result  uint32
			timeout bool
		}{
			{"yes", shutdownRequest, yes, abi.OK, false},
			{"no", shutdownRequest, no, abi.ErrBusy, false},
			{"silence", shutdownRequest, func(*program) {}, abi.ErrBusy, true},
			{"the program ends", shutdownRequest, (*program).end, abi.OK, false},
			{"a second request", shutdownRequest, func(p *program) { p.want(abi.ErrExist, abi.CallCfgShutdown, ""); yes(p) }, abi.OK, false},
			{"regardless", shutdownRegardless, no, abi.OK, false},
			{"immediate", shutdownImmediate, nil, abi.OK, false},
			{"unknown flags", 3, nil, abi.ErrInvalidParam, false},
		} {
			asker, asked, began := h.open(abi.LibraryCfg, 1), h.open(abi.LibraryCfg, 2), time.Now()
			asker.want(abi.OK, abi.CallCfgTrack, "", 1)
			asked.want(abi.OK, abi.CallCfgTrack, "", 1)
			go func() {
				if synctest.Wait(); test.answer != nil {
					test.answer(asked)
				}
			}()
			b, stop := asker.Call(nil, abi.Record{Code: abi.CallCfgShutdown, Words: []uint32{test.flags}}.AppendTo(nil))
			var a abi.Record
			if a.Parse(b); a.Code != test.result || stop != (a.Code == abi.OK) || test.timeout != (time.Since(began) > 0) {
				t.Errorf("%s: result %d and stop %v after %v", test.name, a.Code, stop, time.Since(began))
			}
			if events := asked.take(); len(events) != int(abi.Bool(test.answer != nil)) || len(asker.take()) != 0 {
				t.Errorf("%s: events %v", test.name, events)
			}
			time.Sleep(time.Second)
			asker.end()
			asked.end()
		}
	})
}

// Any calls of a library get well-formed answers and events, and any message of a service is survived.
func FuzzCalls(f *testing.F) {
	for code := range uint32(abi.CallCfgReopenLogs + 1) {
		call := abi.Record{Code: code, Words: []uint32{2, 3}, Data: []byte("key1")}.AppendTo(nil)
		f.Add(call, call)
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			h := startHost(t, c, 1)
			h.open(abi.LibraryCmap, 1).want(abi.OK, abi.CallCmapTrack, "", 1, trackAdd|trackModify|trackDelete)
			var programs []*program
			for library := abi.LibraryCPG; library <= abi.LibraryCfg; library++ {
				programs = append(programs, h.open(library, 1))
			}
			for _, b := range [][]byte{first, second} {
				for _, p := range programs {
					var a abi.Record
					if answer, _ := p.Call(p.handle, b); !a.Parse(answer) || a.Code == 0 || a.Code > abi.ErrNoSections {
						t.Errorf("library %d answers %x", p.Library, answer)
					}
				}
				h.s.Do(func() { h.s.deliver(1, b) })
			}
			time.Sleep(10 * time.Millisecond)
		})
	})
}
