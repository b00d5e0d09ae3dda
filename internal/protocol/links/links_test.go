package links

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// The scenarios l*.sim of the simulator test the rules with whole processors. These tests have what it cannot cause.

func address(link, host int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("10.0.%d.%d:5501", link, host))
}

func addresses(host int) []netip.AddrPort {
	return []netip.AddrPort{address(0, host), address(1, host)}
}

// rig is the table of host 1 in a configuration with host 2. Both have two links.
type rig struct {
	*Table
	other  *Peer
	now    int64
	number uint64
}

func newRig(unicast bool) *rig {
	r := &rig{Table: New(addresses(1), unicast, nil), other: new(Peer), now: second}
	r.SetAddresses(r.other, addresses(2))
	for link, a := range addresses(2) {
		r.Confirm(r.now, r.other, Place{uint8(link), a})
	}
	r.Begin(r.now, []*Peer{nil, r.other}, []netip.AddrPort{address(0, 1), address(0, 2)}, 20*ms)
	return r
}

// hear lets n Hellos of host 2 with a list arrive on some links.
func (r *rig) hear(n int, list byte, on ...uint8) {
	for range n {
		r.now, r.number = r.now+5*ms, r.number+1
		for _, link := range on {
			r.Hello(r.now, r.other, Place{link, r.other.addresses[link]}, &wire.Hello{Number: r.number, Link: link, Lists: []byte{list, 0}}, 0)
		}
		r.Step(r.now, 0, func(int64, int, uint64, int64, bool) {})
	}
}

// wantPlaces checks where a datagram of the configuration goes.
func (r *rig) wantPlaces(t *testing.T, to netip.AddrPort, want ...Place) {
	t.Helper()
	var out batch.SendBatch
	out.Add(to, &batch.Datagram{Bytes: make([]byte, wire.HeaderBytes)})
	r.Spread(r.now, &out)
	var got []Place
	for _, train := range out.Trains {
		got = append(got, Place{train.Link, train.To})
	}
	if !slices.Equal(got, want) {
		t.Errorf("a datagram to %v goes to %v, want %v", to, got, want)
	}
}

func TestAMemberKeepsItsNameWhenItsAddressChanges(t *testing.T) {
	r, name, moved := newRig(true), address(0, 2), Place{0, address(0, 77)}
	r.hear(1, 0b11, 0, 1)
	r.SetAddresses(r.other, []netip.AddrPort{closedLink, address(1, 2)})
	r.wantPlaces(t, name, Place{0, name}) // a link that is closed may open again
	r.SetAddresses(r.other, []netip.AddrPort{moved.Address, address(1, 2)})
	r.wantPlaces(t, name, Place{1, address(1, 2)})
	if got := r.Unconfirmed(r.other); !slices.Equal(got, []Place{moved}) {
		t.Errorf("Challenges go to %v, want %v", got, moved)
	}
	if _, ok := r.Member(r.now, moved, batch.Unicast); ok {
		t.Error("an address counts before it is confirmed")
	}
	r.Confirm(r.now, r.other, moved)
	r.Confirm(r.now, new(Peer), Place{0, name}) // another processor gets the old address
	if got, ok := r.Member(r.now, moved, batch.Unicast); got != name || !ok {
		t.Errorf("the new address stands for %v, %v; want %v", got, ok, name)
	}
	r.wantPlaces(t, name, moved)
}

func TestNothingIsSentOnAClosedLink(t *testing.T) {
	r, all := newRig(false), netip.AddrPort{}
	r.hear(1, 0b11, 0, 1)
	r.wantPlaces(t, all, Place{Link: 0})
	r.SetOwn([]netip.AddrPort{{}, address(1, 1)})
	r.wantPlaces(t, all, Place{Link: 1})
	r.hear(1, 0b01, 1) // host 2 lists only the closed link
	r.wantPlaces(t, all, Place{Link: 1})
	var sent []uint8
	r.SendHellos(r.now, new(batch.SendBatch), func(h *wire.Hello, _ bool) []byte {
		if !isDirected(h) {
			sent = append(sent, h.Link)
		}
		return make([]byte, wire.HeaderBytes)
	})
	if !slices.Equal(sent, []uint8{1}) {
		t.Errorf("Hellos are sent on the links %v, want 1", sent)
	}
	if j := (wire.Join{Addresses: r.Own()}); j.Parse(j.AppendTo(nil)) != wire.OK {
		t.Errorf("a Join with the addresses %v is invalid", r.Own())
	}
}

func TestAForgedNumberDoesNotLast(t *testing.T) {
	r, all := newRig(false), netip.AddrPort{}
	r.hear(3, 0b11, 0, 1)
	r.Hello(r.now, r.other, Place{1, address(1, 2)}, &wire.Hello{Number: 1<<64 - 1, Link: 1, Lists: []byte{0b10, 0}}, 0)
	r.wantPlaces(t, all, Place{Link: 1})
	r.hear(numbersLife/(5*ms)+2, 0b11, 0, 1)
	r.wantPlaces(t, all, Place{Link: 0})
}

func TestSeedsTakeTheLinkOfTheirNetwork(t *testing.T) {
	r, far := newRig(true), netip.MustParseAddrPort("192.168.0.9:5501")
	r.wantPlaces(t, address(1, 9), Place{1, address(1, 9)})
	r.wantPlaces(t, far, Place{0, far}, Place{1, far})
	r.route = func(a netip.Addr) (int, bool) { return 1, a == far.Addr() }
	r.wantPlaces(t, far, Place{1, far})
}

func TestAPathAgainstTheRouteDoesNotHideTheRightOne(t *testing.T) {
	table, p := New(addresses(1), true, nil), new(Peer)
	table.SetAddresses(p, addresses(2))
	table.Confirm(1, p, Place{0, address(1, 2)})
	table.Confirm(1, p, Place{1, address(1, 2)})
	if got, want := table.Unconfirmed(p), (Place{0, address(0, 2)}); !slices.Equal(got, []Place{want}) {
		t.Errorf("Challenges go to %v, want %v", got, want)
	}
}

func TestHellosAndDataAllocateNothing(t *testing.T) {
	r := newRig(false)
	var out batch.SendBatch
	d := batch.Datagram{Bytes: make([]byte, wire.HeaderBytes)}
	n := testing.AllocsPerRun(100, func() {
		r.hear(1, 0b11, 0, 1)
		r.Member(r.now, Place{0, r.names[1]}, batch.Multicast)
		out.Reset()
		out.Add(netip.AddrPort{}, &d)
		r.MarkRepairs(&out, func(*wire.Header) bool { return true })
		r.SendHellos(r.now, &out, func(*wire.Hello, bool) []byte { return d.Bytes })
		r.Spread(r.now, &out)
	})
	if n != 0 {
		t.Errorf("%v allocations in a pass", n)
	}
}

// A closed link keeps its paths, but DHCP may give its address to another host meanwhile.
func TestAnAddressHasOneOwner(t *testing.T) {
	r, third, taken := newRig(true), new(Peer), Place{0, address(0, 2)}
	r.SetAddresses(r.other, []netip.AddrPort{closedLink, address(1, 2)})
	r.SetAddresses(third, []netip.AddrPort{taken.Address, address(1, 3)})
	r.Confirm(r.now, third, taken)
	names := []netip.AddrPort{address(0, 1), third.Address(), r.other.Address()}
	r.Begin(r.now, []*Peer{nil, third, r.other}, names, 20*ms)
	if got, _ := r.Member(r.now, taken, batch.Unicast); got != names[1] || got == names[2] {
		t.Errorf("the sender at %v is %v, and the members are %v", taken, got, names)
	}

	r = newRig(true)
	r.SetOwn([]netip.AddrPort{taken.Address, address(1, 1)})
	if r.other.Has(taken.Address) {
		t.Error("a peer is still at this processor's address")
	}
}

func TestFormerAddressesAreForgotten(t *testing.T) {
	r := newRig(true)
	for host := 3; host < 100; host++ {
		r.SetAddresses(r.other, []netip.AddrPort{address(0, host), address(1, 2)})
		r.Confirm(r.now, r.other, Place{0, address(0, host)})
	}
	if len(r.sources) != 2 || len(r.peers) != 2 || len(r.other.paths) != 2 {
		t.Errorf("%d sources, %d addresses and %d paths, want 2 of each", len(r.sources), len(r.peers), len(r.other.paths))
	}
}

// All links have the network fe80::/64, and Joins carry no zones. VLANs of one card even have the same address.
func TestLinkLocalAddressesAreTriedOnEachLink(t *testing.T) {
	at := func(ip string) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr(ip), 5501) }
	for _, second := range []string{"fe80::a:3", "fe80::a:2"} {
		table, p := New([]netip.AddrPort{at("fe80::a:1%eth0"), at("fe80::b:1%eth1")}, true, nil), new(Peer)
		table.SetAddresses(p, []netip.AddrPort{at("fe80::a:2"), at(second)})
		table.Confirm(1, p, Place{0, at("fe80::a:2%eth0")})
		want := Place{1, at(second + "%eth1")}
		if got := table.Unconfirmed(p); !slices.Equal(got, []Place{want}) {
			t.Errorf("Challenges go to %v, want %v", got, want)
		}
		table.Confirm(1, p, want)
		if got := table.Unconfirmed(p); got != nil {
			t.Errorf("with both paths confirmed, Challenges go to %v", got)
		}
	}
}

// anyLink is the route of a host whose kernel reaches each address from each link.
func anyLink(netip.Addr) (int, bool) { return 0, false }

func TestAddressesArePairedWithLinksOfTheirOwn(t *testing.T) {
	always := func(link int) func(netip.Addr) (int, bool) { return func(netip.Addr) (int, bool) { return link, true } }
	reversed := []netip.AddrPort{address(1, 2), address(0, 2)}
	for name, c := range map[string]struct {
		route func(netip.Addr) (int, bool)
		list  []netip.AddrPort
		want  []set
	}{
		"by network":              {nil, reversed, []set{0b10, 0b01}},
		"by number":               {anyLink, reversed, []set{0b01, 0b10}},
		"one route to both":       {always(0), addresses(2), []set{0b01, 0b10}},
		"first link closed":       {anyLink, []netip.AddrPort{closedLink, address(1, 2)}, []set{0b01, 0b10}},
		"a link too many":         {nil, append(addresses(2), address(2, 2)), []set{0b01, 0b10, 0}},
		"on a link that it lacks": {always(wire.MaxAddresses), addresses(2), []set{0, 0}},
	} {
		table, p := New(addresses(1), true, c.route), new(Peer)
		if table.SetAddresses(p, c.list); !slices.Equal(p.pairs, c.want) {
			t.Errorf("%s: the links are %02b, want %02b", name, p.pairs, c.want)
		}
	}
}

func TestCrossedPathIsNoRedundancy(t *testing.T) {
	r := &rig{Table: New(addresses(1), true, anyLink), other: new(Peer), now: second}
	crossed, paired := Place{1, address(0, 2)}, Place{1, address(1, 2)}
	r.SetAddresses(r.other, addresses(2))
	r.Confirm(r.now, r.other, crossed)
	r.Confirm(r.now, r.other, Place{0, address(0, 2)})
	r.Begin(r.now, []*Peer{nil, r.other}, []netip.AddrPort{address(0, 1), address(0, 2)}, 20*ms)
	if s := r.Status(r.now, r.other, second); !s[0].Arrives || s[1].Arrives || s[1].Absent {
		t.Errorf("with two paths to the first address: %+v", s)
	}
	if got := r.Unconfirmed(r.other); !slices.Equal(got, []Place{paired}) {
		t.Errorf("Challenges go to %v, want %v", got, paired)
	}
	if !r.Wants(r.other, Place{0, address(1, 2)}) {
		t.Error("a crossed path is refused before the peer has used a paired one")
	}
	r.hear(1, 0b01, 0)
	if r.other.IsAt(crossed) || r.Wants(r.other, crossed) {
		t.Error("a crossed path is kept beside a paired one that both sides use")
	}
}

func TestPathsFollowRenumberedLinks(t *testing.T) {
	r, name := newRig(true), address(0, 2)
	r.hear(1, 0b10, 0, 1)
	r.SetOwn([]netip.AddrPort{address(2, 1), address(1, 1), address(0, 1)})
	r.wantPlaces(t, name, Place{1, address(1, 2)}, Place{2, address(0, 2)}) // until the peer lists the new numbers
	r.SetAddresses(r.other, []netip.AddrPort{address(1, 2), address(0, 2)})
	if len(r.other.paths) != 2 {
		t.Errorf("%d paths are left after the peer has reordered its links", len(r.other.paths))
	}
	r.SetAddresses(r.other, []netip.AddrPort{address(1, 2)})
	r.wantPlaces(t, name, Place{1, address(1, 2)})
	r.SetOwn([]netip.AddrPort{address(1, 1)})
	r.wantPlaces(t, name, Place{0, address(1, 2)})
}

// A peer keeps its last path although another processor has taken its addresses.
func TestFormerPeerFollowsRemovedLinks(t *testing.T) {
	table, former, next := New(append(addresses(1), address(2, 1)), true, nil), new(Peer), new(Peer)
	for _, p := range []*Peer{former, next} {
		table.Confirm(1, p, Place{2, address(2, 2)})
	}
	table.SetOwn(addresses(1), former, next)
	if got := table.Status(1, former, second); len(got) != 2 {
		t.Errorf("the status is %+v", got)
	}
}

// While the configuration changes, Hellos arrive and no Step judges the paths. A pass reads them before it learns of an
// overrun or a pause.
func TestExcusedGapIsNoFaultAfterAChange(t *testing.T) {
	gap := func(r *rig) {
		for i := range 21 {
			r.number++
			r.Hello(r.now, r.other, Place{1, address(1, 2)}, &wire.Hello{Number: r.number, Link: 1, Lists: []byte{0b11, 0}}, 0)
			if i == 20 {
				r.Hello(r.now, r.other, Place{0, address(0, 2)}, &wire.Hello{Number: r.number, Lists: []byte{0b11, 0}}, 0)
			}
		}
	}
	overrun := func(r *rig) { r.Excuse(r.now) }
	pause := func(r *rig) { r.now += 2 * excuseTime }
	notePause := func(r *rig) { r.Paused(r.now, 2*excuseTime) }
	for _, c := range []struct {
		name   string
		events []func(*rig)
		want   Fault
	}{
		{"without an excuse", []func(*rig){gap}, Lossy},
		{"after the excuse has ended", []func(*rig){overrun, pause, gap}, Lossy},
		{"after an overrun", []func(*rig){overrun, gap}, None},
		{"in the pass that reports an overrun", []func(*rig){gap, overrun}, None},
		{"after a pause", []func(*rig){overrun, pause, notePause, gap}, None},
		{"in the pass that reports a pause", []func(*rig){overrun, pause, gap, notePause}, None},
	} {
		r := newRig(false)
		r.hear(5, 0b11, 0, 1)
		for _, event := range c.events {
			event(r)
		}
		r.now += 2 * excuseTime
		r.hear(1, 0b11, 0, 1)
		if got := r.other.find(Place{0, address(0, 2)}).fault; got != c.want {
			t.Errorf("a gap %s: the fault is %v, want %v", c.name, got, c.want)
		}
	}
}
