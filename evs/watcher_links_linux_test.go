package evs_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// linkRun is a way to run processors with two links.
type linkRun struct {
	kind      evs.SocketKind
	ip        int
	transport transport
	sealed    bool
	poll      bool // the first host uses Poll
}

func newLinkLab(t *testing.T) *lab.Lab {
	hasOwnNetwork(t)
	return rig.Lab(t, 3, 2)
}

// open starts a processor on each host. The links are named by their interfaces.
func (r linkRun) open(t *testing.T, l *lab.Lab) []*evs.Processor {
	anywhere, group := netip.IPv4Unspecified(), netip.MustParseAddrPort("239.192.7.1:7400")
	if r.ip == 6 {
		if !l.Hosts[0].IPv6.IsValid() {
			t.Skip("the kernel has no IPv6")
		}
		anywhere, group = netip.IPv6Unspecified(), netip.MustParseAddrPort("[ff15::77]:7400")
	}
	// The port of an earlier run may still be in use, by a process that another test is starting.
	bind := netip.AddrPortFrom(anywhere, testenv.FreePorts(t, "127.0.0.1", 1)[0].Port())
	cs := make([]evs.Config, len(l.Hosts))
	for i := range cs {
		c := evs.Config{
			ID: evs.ProcessorID(i + 1), Expect: evs.Expected{Count: len(cs)}, StartTogether: true, Logger: quiet, Insecure: !r.sealed,
			Bind: bind, Interface: "eth0", Links: []evs.Link{{Bind: bind, Interface: "eth1"}}, Multicast: group, Socket: evs.Socket{Kind: r.kind},
			FailureTimeout: time.Minute, // a pause of a busy machine must not exclude a member
		}
		if r.sealed {
			c.Secret = make([]byte, 128)
		}
		if r.transport == unicast {
			c.Multicast = netip.AddrPort{}
			for _, k := range l.Hosts[1].Links {
				c.Peers = append(c.Peers, netip.AddrPortFrom(k.Addr(r.ip), bind.Port()))
			}
		}
		c.Network = listenOn(t, &l.Hosts[i], c)
		cs[i] = c
	}
	return open(t, cs)
}

// awaitLinks waits until all processors find a link sound and send their data on it.
func awaitLinks(t *testing.T, ps []*evs.Processor, link int, data bool) {
	t.Helper()
	for _, p := range ps {
		rig.Await(t, "the link works", func() error {
			if all := p.Stats().Links; all[link].Trouble != "" || len(all[link].Members) != len(ps)-1 || data && !all[link].Data {
				return fmt.Errorf("processor %d: %+v", p.Self().ID, all)
			}
			return nil
		})
	}
}

// transmit lets all processors send while fault runs, and for some time after it. All must receive all
// messages in one order, and no configuration event.
func (r linkRun) transmit(t *testing.T, ps []*evs.Processor, fault func()) {
	const margin = 100 // messages of each processor that are delivered before the fault, and sent after it
	ctx, cancel := context.WithCancel(testContext(t))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var delivered atomic.Int64
	var over atomic.Bool
	hs, orders := handles(t, ps), make([][]evs.ProcessorID, len(ps))
	for i, h := range hs {
		wg.Go(func() {
			for k, left := uint64(0), margin; left >= 0 && ctx.Err() == nil; k++ {
				payload := binary.BigEndian.AppendUint64(make([]byte, 0, 3008), k)[:8+k%4*1000]
				if left == 0 {
					payload = []byte("end")
				}
				untilAccepted(func() error { return h.McastJoined(ctx, evs.Agreed, payload) })
				if over.Load() {
					left--
				}
				if k%8 == 0 {
					time.Sleep(time.Millisecond)
				}
			}
		})
		wg.Go(func() {
			next, buf, configs := map[evs.ProcessorID]uint64{}, make([]evs.Event, 64), 0
			for ended := 0; ended < len(ps); {
				n, err := 0, ctx.Err()
				if !r.poll || i > 0 {
					n, err = h.Receive(ctx, buf)
				} else if err == nil {
					n, err = h.Poll(buf)
				}
				for _, e := range buf[:n] {
					switch {
					case e.Config != nil:
						if configs++; configs > 1 {
							err = fmt.Errorf("a configuration event: %+v", e.Config)
						}
					case e.Kind != evs.Deliver:
					case string(e.Payload) == "end":
						ended++
					case binary.BigEndian.Uint64(e.Payload) != next[e.Sender]:
						err = fmt.Errorf("message %d of %d is missing", next[e.Sender], e.Sender)
					default:
						next[e.Sender]++
						orders[i] = append(orders[i], e.Sender)
						delivered.Add(1)
					}
				}
				if err != nil {
					t.Errorf("processor %d: %v; %+v", i+1, err, ps[i].Stats())
					cancel()
					return
				}
			}
		})
	}
	for delivered.Load() < int64(margin*len(ps)*len(ps)) && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	fault()
	over.Store(true)
	wg.Wait()
	for _, h := range hs {
		h.Close() // or later messages would wait for it
	}
	for i, order := range orders {
		if !slices.Equal(order, orders[0]) {
			t.Errorf("processors 1 and %d have other orders of %d and %d messages", i+1, len(orders[0]), len(order))
		}
	}
}

// A cable is pulled while messages flow. Without LONG_TESTS, each kind of network runs in one of its four variants.
func TestPulledCableLosesNothing(t *testing.T) {
	testenv.Real(t)
	if testing.Short() { // unlike with testenv.NotShort, CI's further runs of this package skip it, too
		t.Skip("takes seconds: run it without -short")
	}
	t.Parallel()
	withBothHandles(t, func(t *testing.T) {
		t.Parallel()
		l := newLinkLab(t)
		for i, r := range []linkRun{
			{kind: evs.SocketNative, ip: 4, transport: multicast}, {kind: evs.SocketNative, ip: 4, transport: unicast},
			{kind: evs.SocketNative, ip: 6, transport: multicast}, {kind: evs.SocketNative, ip: 6, transport: unicast},
			{kind: evs.SocketRaw, ip: 4, transport: multicast}, {kind: evs.SocketRing, ip: 4, transport: multicast}, {kind: evs.SocketRing, ip: 4, transport: unicast},
		} {
			for variant := range 4 {
				r.sealed, r.poll = variant&1 != 0, variant&2 != 0
				t.Run(fmt.Sprintf("%v IPv%d %s sealed %v poll %v", r.kind, r.ip, r.transport, r.sealed, r.poll), func(t *testing.T) {
					if variant != i%4 {
						testenv.Long(t)
					}
					ps, cable := r.open(t, l), &l.Hosts[(i+variant)%3].Links[0]
					awaitLinks(t, ps, 0, true)
					awaitLinks(t, ps, 1, false)
					defer cable.Plug(t.Context())
					r.transmit(t, ps, func() { must(t, cable.Unplug(t.Context())) })
					awaitLinks(t, ps, 1, true)
				})
			}
		}
	})
}

// A host starts without its first link. The link comes, gets another address and goes down, while messages flow.
func TestProcessorFollowsItsLinks(t *testing.T) {
	testenv.Real(t)
	testenv.Long(t)
	t.Parallel()
	withBothHandles(t, func(t *testing.T) {
		t.Parallel()
		for _, tr := range []transport{multicast, unicast} {
			t.Run(string(tr), func(t *testing.T) {
				t.Parallel()
				l, r := newLinkLab(t), linkRun{ip: 4, transport: tr, sealed: true, poll: tr == multicast}
				host := &l.Hosts[0]
				must(t, host.Links[0].Down(t.Context()))
				ps := r.open(t, l)
				awaitLinks(t, ps, 1, true)
				must(t, host.Links[0].Up(t.Context()))
				awaitLinks(t, ps, 0, true)
				r.transmit(t, ps, func() {
					must(t, host.Command(t.Context(), "sh", "-c", "ip -4 address flush dev eth0 && ip address add 10.77.0.101/24 dev eth0").Run())
				})
				rig.Await(t, "the new address is known", func() error {
					if m := ps[1].Stats().Links[0].Members[0]; m.Address.Addr().String() != "10.77.0.101" {
						return fmt.Errorf("%+v", m)
					}
					return nil
				})
				awaitLinks(t, ps, 0, true)
				r.transmit(t, ps, func() { must(t, host.Links[0].Down(t.Context())) })
				for _, p := range ps {
					if n := p.Stats().Configurations; n != 1 {
						t.Errorf("processor %d was in %d configurations", p.Self().ID, n)
					}
				}
			})
		}
	})
}

// The queue of a switch port stops, so that the first link of a host accepts nothing.
func TestStuckPortLosesNothing(t *testing.T) {
	testenv.Real(t)
	testenv.Long(t)
	testenv.NeedCommand(t, "tc")
	t.Parallel()
	withBothHandles(t, func(t *testing.T) {
		t.Parallel()
		l, r := newLinkLab(t), linkRun{ip: 4, transport: multicast}
		ps := r.open(t, l)
		awaitLinks(t, ps, 1, false)
		r.transmit(t, ps, func() {
			must(t, l.Hosts[0].Command(t.Context(), "tc", strings.Fields("qdisc add dev eth0 root tbf rate 8bit burst 2kb limit 16mb")...).Run())
		})
	})
}

func TestClusterWorksWithWrongCables(t *testing.T) {
	testenv.Real(t)
	testenv.Long(t)
	t.Parallel()
	withBothHandles(t, func(t *testing.T) {
		t.Parallel()
		for name, switches := range map[string][3][2]int{"crossed": {{2, 1}, {1, 2}, {1, 2}}, "one switch": {{1, 1}, {1, 1}, {1, 1}}} {
			for _, tr := range []transport{multicast, unicast} {
				t.Run(name+" "+string(tr), func(t *testing.T) {
					l, r := newLinkLab(t), linkRun{ip: 4, transport: tr, sealed: true}
					for i := range l.Hosts {
						h := &l.Hosts[i]
						must(t, errors.Join(h.Links[0].PlugInto(t.Context(), switches[i][0]), h.Links[1].PlugInto(t.Context(), switches[i][1]),
							h.Command(t.Context(), "sh", "-c", "echo 2 > /proc/sys/net/ipv4/conf/all/rp_filter").Run())) // a strict filter is inherited
					}
					r.transmit(t, r.open(t, l), func() {})
				})
			}
		}
	})
}
