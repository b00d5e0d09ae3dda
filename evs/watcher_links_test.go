package evs_test

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

// linkedHub is three processors with two links in simulated time.
type linkedHub struct {
	*testHub
	t    *testing.T
	cs   []evs.Config
	ds   []*diary
	logs []*logLines
	// loses reports whether a datagram is lost. testHub.mu protects it.
	loses func(from, to netip.AddrPort, datagram []byte) bool
}

// hubAddress returns the address of a host on a link, both numbered from 1.
func hubAddress(host, link int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(link - 1), byte(host)}), 1)
}

// onLinkedHub runs a test with and without multicast. The test must call start.
func onLinkedHub(t *testing.T, test func(*testing.T, *linkedHub)) {
	hasOwnNetwork(t)
	for _, tr := range some(unicast, multicast) {
		t.Run(string(tr), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &linkedHub{testHub: &testHub{latency: 100 * time.Microsecond}, t: t}
				h.Carry = h.carry
				h.underway = func(from, to netip.AddrPort, datagram []byte) []byte {
					if h.loses != nil && h.loses(from, to, datagram) {
						return nil
					}
					return datagram
				}
				for id := 1; id <= 3; id++ {
					port, log := h.Open(hubAddress(id, 1), nil), new(logLines)
					port.SetLinks(hubAddress(id, 1), hubAddress(id, 2))
					c := evs.Config{ID: evs.ProcessorID(id), Expect: evs.Expected{Count: 3}, StartTogether: true, Network: port, Logger: slog.New(log)}
					if c.Peers = []netip.AddrPort{hubAddress(2, 1), hubAddress(2, 2)}; tr == multicast {
						c.Peers, c.Multicast = nil, netip.MustParseAddrPort("239.192.7.1:5500")
					}
					h.cs, h.logs = append(h.cs, c), append(h.logs, log)
				}
				test(t, h)
			})
		})
	}
}

func (h *linkedHub) start() {
	h.ds = diaries(h.t, h.cs)
	time.Sleep(time.Second)
}

func (h *linkedHub) setLinks(host int, addresses ...netip.AddrPort) {
	h.cs[host-1].Network.(*hub.Port).SetLinks(addresses...)
}

func (h *linkedHub) lose(f func(from, to netip.AddrPort, datagram []byte) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.loses = f
}

func (h *linkedHub) unplug(addresses ...netip.AddrPort) {
	h.lose(func(from, to netip.AddrPort, _ []byte) bool {
		return slices.Contains(addresses, from) || slices.Contains(addresses, to)
	})
}

// want checks the links of a host: the trouble of each, after a star if it carries the data.
func (h *linkedHub) want(host int, want ...string) {
	h.t.Helper()
	var got []string
	for _, k := range h.ds[host-1].p.Stats().Links {
		got = append(got, map[bool]string{true: "*"}[k.Data]+k.Trouble)
	}
	if !slices.Equal(got, want) {
		h.t.Errorf("the links of processor %d are %q, want %q", host, got, want)
	}
}

// wantOneConfiguration checks that messages pass, and that the first configuration still holds.
func (h *linkedHub) wantOneConfiguration() {
	h.t.Helper()
	mark(h.t, h.ds, "end")
	judge(h.t, h.ds)
	for _, d := range h.ds {
		if d.p.Stats().Configurations != 1 {
			h.t.Errorf("processor %d:\n%s", d.id, d.outline())
		}
	}
}

func TestFailedLinkIsReported(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		h.start()
		h.want(1, "*", "")
		s := h.ds[0].p.Stats()
		if m := s.Links[1].Members; s.Advice != "" || len(m) != 2 || m[1].ID != 3 || m[1].Address != hubAddress(3, 2) ||
			!m[1].Arrives || !m[1].Reaches || time.Since(m[1].LastHeard) > time.Second {
			t.Errorf("advice %q, links %+v", s.Advice, s.Links)
		}

		load := startSlowLoad(t, h.ds, 50*time.Millisecond)
		h.unplug(hubAddress(3, 1))
		time.Sleep(300 * time.Millisecond)
		sent := load.stop()
		time.Sleep(4 * time.Second)
		h.want(3, "does not reach 1, 2", "*")
		if advice := h.ds[0].p.Stats().Advice; !strings.HasPrefix(advice, "link 1 does not reach 3: look at the cables") {
			t.Errorf("advice %q", advice)
		}

		h.unplug()
		time.Sleep(4 * time.Second)
		h.want(3, "works again for 1, 2, and is not used yet", "*")
		time.Sleep(10 * time.Second)
		for host := 1; host <= 3; host++ {
			h.want(host, "*", "")
			log := h.logs[host-1]
			if warnings := log.with("WARN"); len(warnings) != 1 || len(log.with("WARN a link has failed link=1")) != 1 || len(log.with("INFO a link works again link=1")) != 1 {
				t.Errorf("processor %d has logged %q", host, log.with("link"))
			}
		}
		h.wantOneConfiguration()
		checkOwn(t, h.ds, sent)
	})
}

func TestLinkComesLateAndMoves(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		h.setLinks(3, netip.AddrPort{}, hubAddress(3, 2))
		h.start()
		if s := h.ds[2].p.Stats(); s.Links[0].Address.IsValid() || !s.Links[1].Data || !strings.HasPrefix(s.Advice, "link 1: ") {
			t.Errorf("advice %q, links %+v", s.Advice, s.Links)
		}
		for _, address := range []netip.AddrPort{hubAddress(3, 1), hubAddress(103, 1)} {
			h.setLinks(3, address, hubAddress(3, 2))
			time.Sleep(25 * time.Second)
			h.want(1, "*", "")
			h.want(3, "*", "")
			if got := h.ds[0].p.Stats().Links[0].Members[1].Address; got != address {
				t.Errorf("processor 3 is at %v, want %v", got, address)
			}
		}
		h.wantOneConfiguration()
	})
}

// Processors 1 and 3 know only addresses of 2. When 3 appears, only the third link works for both.
func TestPeersAreIntroducedOnALinkThatWorks(t *testing.T) {
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		for host := 1; host <= 3; host++ {
			h.setLinks(host, hubAddress(host, 1), hubAddress(host, 2), hubAddress(host, 3))
		}
		h.unplug(hubAddress(3, 1), hubAddress(3, 2), hubAddress(3, 3))
		time.AfterFunc(time.Second, func() { h.unplug(hubAddress(1, 1), hubAddress(3, 2)) })
		h.start()
		h.wantOneConfiguration()
	})
}

// The first link of 3 loses its address, and DHCP gives that to 2.
func TestAddressMovesToAnotherHost(t *testing.T) {
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		leased := hubAddress(103, 1)
		h.setLinks(3, leased, hubAddress(3, 2))
		h.start()
		h.setLinks(3, netip.AddrPort{}, hubAddress(3, 2))
		h.setLinks(2, leased, hubAddress(2, 2))
		time.Sleep(5 * time.Second)
		if o := h.ds[0].p.Stats().Others; o[0].Address != leased || o[1].Address != hubAddress(3, 2) {
			t.Errorf("processor 2 is at %v, and 3 at %v", o[0].Address, o[1].Address)
		}
		h.wantOneConfiguration()
	})
}

func TestLinkWithTunnelIsReported(t *testing.T) {
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		h.lose(func(from, _ netip.AddrPort, datagram []byte) bool {
			return from == hubAddress(3, 2) && len(datagram) > 1300
		})
		h.start()
		time.Sleep(6 * time.Second)
		h.want(1, "*", "loses long datagrams of 3")
		if len(h.logs[0].with("the same MTU")) != 1 {
			t.Errorf("the log has %q", h.logs[0].with("link"))
		}
		h.wantOneConfiguration()
	})
}

// Two processors without a common link cannot be in one configuration. The advice of the third names both cables.
func TestNoCommonLinkIsReported(t *testing.T) {
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		h.start()
		h.unplug(hubAddress(1, 1), hubAddress(3, 2))
		time.Sleep(5 * time.Second)
		s := h.ds[1].p.Stats()
		if s.Present != 2 || !strings.Contains(s.Advice, "link 1 does not reach 1") || !strings.Contains(s.Advice, "link 2 does not reach 3") {
			t.Errorf("%s: %s", s.Summary(), s.Advice)
		}
	})
}

func TestOneLinkIsListed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := open(t, configs(t, 1, unicast))[0]
		if got := p.Stats().Links; len(got) != 1 || got[0].Link != 1 || got[0].Address != p.Info().Local || !got[0].Data || got[0].Trouble != "" {
			t.Errorf("%+v", got)
		}
	})
}

func TestWrongLinks(t *testing.T) {
	at := netip.MustParseAddrPort
	for field, change := range map[string]func(*evs.Config){
		"Links: 9 links are too many": func(c *evs.Config) { c.Links = slices.Repeat(c.Links, evs.MaxLinks) },
		"Network: it has only one":    func(c *evs.Config) { c.Network = struct{ evs.Network }{new(hub.Hub).Open(at("10.0.0.1:1"), nil)} },
		"KeyFile: missing":            func(c *evs.Config) { c.Links[0].Bind = at("192.0.2.7:0") },
		"PeerLinks[127.0.0.2]":        func(c *evs.Config) { c.PeerLinks = map[netip.Addr]int{at("127.0.0.2:1").Addr(): -1} },
		"Links[0].BindName":           func(c *evs.Config) { c.Links[0].BindName, c.Insecure = "127.0.0.1", true },
		"Links":                       func(c *evs.Config) { c.Socket.Kind = evs.SocketPortable },
	} {
		c := evs.Config{ID: 1, Links: []evs.Link{{Bind: at("127.0.1.1:0")}}}
		change(&c)
		_, err := evs.New(c)
		mustFail(t, err, fmt.Sprint("Config.", field))
	}
}

// A link that fails again during its hold-down time, or soon after it, is reported again.
func TestLastWordOnALinkIsTrue(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	for _, works := range some(5*time.Second, 15*time.Second) {
		onLinkedHub(t, func(t *testing.T, h *linkedHub) {
			h.start()
			h.unplug(hubAddress(3, 1))
			time.Sleep(500 * time.Millisecond)
			h.unplug()
			time.Sleep(works)
			h.unplug(hubAddress(3, 1))
			lastWord := func(want string) {
				time.Sleep(5 * time.Second)
				if lines := h.logs[0].with(" a link "); !strings.Contains(lines[len(lines)-1], want) {
					t.Errorf("after %v the log ends with %q, want %q", works, lines, want)
				}
			}
			lastWord("does not reach 3")
			must(t, h.ds[2].p.Leave(t.Context()))
			lastWord("no longer leads")
		})
	}
}

func TestLinksChangeWhileMessagesFlow(t *testing.T) {
	testenv.Real(t)
	t.Parallel()
	hasOwnNetwork(t)
	at := func(network, host int) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, byte(network), byte(host)}), 0)
	}
	cs := configs(t, 3, unicast)
	for i := range cs {
		cs[i].FailureTimeout = time.Minute
	}
	ds := diaries(t, cs)
	load := startSlowLoad(t, ds, 5*time.Millisecond)
	set := func(i int, first netip.AddrPort, more ...evs.Link) error {
		c := cs[i]
		c.Bind, c.Links = first, more
		return ds[i].p.SetLinks(t.Context(), c)
	}
	mustFail(t, set(0, at(1, 1)), "no other link works with the processors [2 3]")
	for i, d := range ds {
		must(t, set(i, d.p.Info().Local, evs.Link{Bind: at(1, i+1)}))
	}
	for i, d := range ds {
		rig.Await(t, "the first link can be removed", func() error { return set(i, at(1, i+1)) })
		if links := d.p.Stats().Links; len(links) != 1 || links[0].Address.Addr() != at(1, i+1).Addr() {
			t.Errorf("processor %d has the links %+v", d.id, links)
		}
	}
	sent := load.stop()
	(&linkedHub{t: t, ds: ds}).wantOneConfiguration()
	checkOwn(t, ds, sent)
}

// A daemon that waits for its first clients can reload its other settings.
func TestUnchangedLinksDoNotWaitForStart(t *testing.T) {
	c := configs(t, 1, unicast)[0]
	p, err := evs.New(c)
	must(t, err)
	defer p.Close()
	must(t, p.SetLinks(t.Context(), c))
}

func TestProcessorKeepsItsLinkIfNoNewOneOpens(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	hasOwnNetwork(t)
	c, other := configs(t, 1, unicast)[0], open(t, configs(t, 1, unicast))[0]
	p, own := open(t, []evs.Config{c})[0], c.Bind
	c.Bind = other.Info().Local
	mustFail(t, p.SetLinks(t.Context(), c), "address already in use")
	awaitText(t, own.String(), func() string { return p.Stats().Links[0].Address.String() })
}

// slowHost is a network on a host whose kernel answers late, as it does while a card is reset.
type slowHost struct {
	*hub.Port
	ended   <-chan struct{}
	answers atomic.Int32
	moved   atomic.Bool // whether the interface was made again since the last call of CheckHost
}

const kernelDelay = 2 * time.Second

func (h *slowHost) wait() {
	select {
	case <-time.After(kernelDelay):
		h.answers.Add(1)
	case <-h.ended:
	}
}

func (h *slowHost) LinkTo(to netip.Addr) (int, bool) { h.wait(); return h.Port.LinkTo(to) }
func (h *slowHost) Rejoin() error                    { h.wait(); return nil }

func (h *slowHost) CheckHost() error {
	if h.moved.Swap(false) {
		return sock.ErrRejoin
	}
	return nil
}

func (h *slowHost) Info() sock.Info {
	i := h.Port.Info()
	i.Loopback = false // otherwise the host is not checked
	return i
}

// Processor 1 rejoins on its only link, and processor 3 looks up routes. Without multicast it needs them to find the
// second path to processor 2, because it has its links in the other order.
func TestLoopDoesNotWaitForTheKernel(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		slow := func(c *evs.Config) *slowHost {
			host := &slowHost{Port: c.Network.(*hub.Port), ended: t.Context().Done()}
			c.Network, c.Insecure = host, true
			return host
		}
		networks := []int{1, 2}
		if h.setLinks(1, hubAddress(1, 1)); !h.cs[2].Multicast.IsValid() {
			networks, h.cs[2].Peers = []int{2, 1}, []netip.AddrPort{hubAddress(2, 1)}
			h.setLinks(3, hubAddress(3, 2), hubAddress(3, 1))
		}
		rejoining, routing := slow(&h.cs[0]), slow(&h.cs[2])
		h.start()
		rejoining.moved.Store(true)
		time.Sleep(10 * kernelDelay)
		if rejoining.answers.Load() == 0 || routing.answers.Load() == 0 {
			t.Error("the kernel was not asked")
		}
		for i, k := range h.ds[2].p.Stats().Links {
			if !slices.ContainsFunc(k.Members, func(m evs.LinkMember) bool { return m.Address == hubAddress(2, networks[i]) && m.Reaches }) {
				t.Errorf("link %d of processor 3: %+v", i+1, k)
			}
		}
		h.wantOneConfiguration()
	})
}

// Processors 1 and 3 begin with crossed links. Then only PeerLinks changes, and the routes decide.
func TestChangeOfPeerLinksPairsTheLinksAgain(t *testing.T) {
	t.Parallel()
	onLinkedHub(t, func(t *testing.T, h *linkedHub) {
		if h.cs[0].Multicast.IsValid() {
			t.Skip("links are paired only without multicast")
		}
		crossed := func(host int) map[netip.Addr]int {
			return map[netip.Addr]int{hubAddress(host, 1).Addr(): 2, hubAddress(host, 2).Addr(): 1}
		}
		wantNetworks := func(networks ...int) {
			t.Helper()
			time.Sleep(5 * time.Second)
			for i, k := range h.ds[2].p.Stats().Links {
				if !slices.ContainsFunc(k.Members, func(m evs.LinkMember) bool { return m.Address == hubAddress(1, networks[i]) && m.Reaches }) {
					t.Errorf("link %d of processor 3 does not reach network %d: %+v", i+1, networks[i], k.Members)
				}
			}
		}
		h.cs[0].PeerLinks, h.cs[2].PeerLinks = crossed(3), crossed(1)
		h.start()
		wantNetworks(2, 1)
		for _, i := range []int{0, 2} {
			h.cs[i].PeerLinks = nil
			must(t, h.ds[i].p.SetLinks(t.Context(), h.cs[i]))
		}
		wantNetworks(1, 2)
		h.wantOneConfiguration()
	})
}
