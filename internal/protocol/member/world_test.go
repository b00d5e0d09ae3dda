package member_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/internal/sim/agenda"
	"stampede/internal/testkit/testenv"
	"stampede/order"
	"stampede/wire"
)

var seeds = flag.Int("seeds", 200, "random worlds")
var firstSeed = flag.Uint64("seed", 1, "first seed")

const ms = 1_000_000

// world is a set of processors on a simulated network. It is for tests of who is
// in a configuration with whom, so nobody sends messages. Package sim tests the
// rest.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	now     int64
	nodes   []*node // one for each host; nil = not running
	wire    agenda.Queue[flying]
	loss    float64
	mute    bool                                     // the network does not tell how datagrams were sent
	delay   int64                                    // ns that each datagram takes, at least
	cut     map[[2]int]bool                          // links, from and to, on which all is lost
	lost    func(from, to int, multicast bool) bool  // datagrams that are lost, too, unless nil
	tape    func(from int, kind wire.Kind, b []byte) // is called with everything sent, unless nil
	gateway int                                      // unless 0, the index of the address from which NAT returns what a processor sends to its own
	ids     map[wire.ConfigID][]wire.Member          // the members of all configurations

	// Of processors that start:
	sealed          bool // they seal their datagrams
	unicast         bool
	awake           bool  // FixedIntervals
	detect          int64 // FailureTimeout
	version         uint8 // MaxVersion
	initial         []wire.ProcessorID
	lastIncarnation uint64
}

// flying is a datagram on its way.
type flying struct {
	from, to int
	b        []byte
	cast     batch.Cast
}

// node is a processor that runs.
type node struct {
	*core.Core
	config  member.Config
	profile []byte
	events  []*member.Change
	checked int // the first events, which want has checked
	asleep  bool
	unread  []flying // datagrams that have arrived since the last pass
}

func address(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(i+1))
}

var memory testenv.Memory

// newWorld returns a world for n processors. None of them is running. It takes over the memory of the previous world,
// so tests with worlds cannot be parallel.
func newWorld(t *testing.T, seed uint64, n int) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 2)), now: 1,
		nodes: make([]*node, n), cut: map[[2]int]bool{}, ids: map[wire.ConfigID][]wire.Member{}, lastIncarnation: 1000,
	}
	memory.Begin(func() { *w = world{} })
	return w
}

// start starts processors, each with a new incarnation.
func (w *world) start(is ...int) {
	for _, i := range is {
		w.lastIncarnation++
		w.startWith(i, member.Config{
			Self: wire.Member{ID: wire.ProcessorID(i + 1), Incarnation: w.lastIncarnation}, Cluster: 3, Expect: w.initial, StartTogether: len(w.initial) > 0,
			Datagram: 1000 + 10*i, MaxMessage: 1 << 16, Window: uint32(100 + i), History: uint32(1000 - i),
			Addresses: []netip.AddrPort{address(i)}, Unicast: w.unicast, Seeds: []netip.AddrPort{address(0)}, FailureTimeout: w.detect, MaxVersion: w.version,
			FixedIntervals: w.awake,
		})
	}
}

func (w *world) startWith(i int, c member.Config) {
	mem := &order.Memory{
		Arrivals: batch.NewSlab(batch.NewArena(memory.Get(1 << 20))),
		Control:  batch.NewSlab(batch.NewArena(memory.Get(1 << 18))),
		Pool:     batch.NewPool(memory.Get(1<<18), 1<<16),
		Decoder:  new(wire.Decoder),
	}
	e := core.Config{Member: c}
	if w.sealed {
		e.Sealer, _ = seal.New(c.Cluster, rand.NewChaCha8([32]byte{byte(c.Self.Incarnation)}), seal.Key{1})
	}
	n := &node{Core: core.New(e, mem, w.now), config: c}
	w.nodes[i] = n
}

// queue is the queue of an application that sends nothing.
type queue struct{ profile []byte }

func (queue) Take([]batch.Datagram) (n, backlog int) { return 0, 0 }
func (queue) Repack(int)                             {}
func (q queue) Profile() []byte                      { return q.profile }

// pass runs a pass of a processor, which has already received what arrived.
func (w *world) pass(i int) {
	n := w.nodes[i]
	out, _ := n.Step(w.now, core.Input{Queue: queue{n.profile}})
	for k := range out.Trains {
		t := &out.Trains[k]
		for j := range t.Count {
			w.route(i, t.To, bytes.Join(out.Datagram(t, j, nil), nil))
		}
	}
	for c, _ := n.Next(); c != nil; c, _ = n.Next() {
		n.events = append(n.events, c)
		w.note(c)
	}
}

// note checks that a ConfigID always has the same members.
func (w *world) note(c *member.Change) {
	if c.Transitional {
		return
	}
	if old, ok := w.ids[c.ID]; ok && !slices.Equal(old, c.Members) {
		w.t.Fatalf("configuration %v has members %v and %v", c.ID, old, c.Members)
	}
	w.ids[c.ID] = c.Members
}

// route sends a datagram to an address, or to all if it is the zero AddrPort.
func (w *world) route(from int, to netip.AddrPort, b []byte) {
	if w.tape != nil {
		w.tape(from, wire.Kind(b[1]), b)
	}
	cast := batch.Unicast
	if w.mute {
		cast = batch.UnknownCast
	} else if !to.IsValid() && !w.unicast {
		cast = batch.Multicast
	}
	switch {
	case w.gateway == 0:
	case to == address(from):
		w.wire.Add(w.now+w.delay+1, flying{w.gateway, from, b, cast})
	case to == address(w.gateway):
		w.wire.Add(w.now+w.delay+1, flying{from, from, b, cast})
	}
	for i, n := range w.nodes {
		if n == nil || i == from || to.IsValid() && to != address(i) || w.cut[[2]int{from, i}] || w.rng.Float64() < w.loss {
			continue
		}
		if !to.IsValid() && w.unicast && !slices.Contains(w.nodes[from].MemberAddresses(), address(i)) {
			continue
		}
		if w.lost != nil && w.lost(from, i, !to.IsValid()) {
			continue
		}
		w.wire.Add(w.now+w.delay+1+w.rng.Int64N(100_000), flying{from, i, b, cast})
	}
}

// run runs the world until a condition is true, at most for limit ns.
func (w *world) run(limit int64, until func() bool) bool {
	for end := w.now + limit; w.now < end; {
		if until != nil && until() {
			return true
		}
		next := min(end, w.wire.Earliest())
		for _, n := range w.nodes {
			if n != nil && !n.asleep {
				next = min(next, n.Deadline())
				if len(n.unread) > 0 { // it has just woken
					next = w.now
				}
			}
		}
		w.now = max(next, w.now+20_000)
		w.deliver()
		for i, n := range w.nodes {
			if n != nil && !n.asleep {
				w.pass(i)
			}
		}
	}
	return until != nil && until()
}

// deliver gives the processors that are awake what has arrived for them.
func (w *world) deliver() {
	for _, f := range w.wire.TakeDue(w.now) {
		if n := w.nodes[f.to]; n != nil {
			n.unread = append(n.unread, f)
		}
	}
	for i, n := range w.nodes {
		if n == nil || n.asleep {
			continue
		}
		for _, f := range n.unread {
			r := batch.Received{Bytes: f.b, From: address(f.from), Cast: f.cast}
			if w.sealed {
				r.Bytes = bytes.Clone(f.b) // it is opened in its own memory
				n.Receive(w.now, []batch.Received{r})
			} else {
				w.receive(i, r)
			}
		}
		n.unread = n.unread[:0]
	}
}

// receive gives a processor a datagram, which must be valid.
func (w *world) receive(to int, r batch.Received) {
	valid := &w.nodes[to].Stats.Verdicts[wire.OK]
	before := *valid
	w.nodes[to].Receive(w.now, []batch.Received{r})
	if *valid == before {
		w.t.Helper()
		w.t.Fatalf("refused: %s", wire.Dump(r.Bytes))
	}
}

// together reports whether the given processors, and no others, are in one
// configuration.
func (w *world) together(is ...int) bool {
	first := w.nodes[is[0]].last()
	if len(first.Members) != len(is) {
		return false
	}
	for k, i := range is {
		n := w.nodes[i]
		if n.last().ID != first.ID || first.Members[k] != n.Self() || n.Phase() != "operational" {
			return false
		}
	}
	return true
}

// last returns the last event, which is always a regular one.
func (n *node) last() (c member.Change) {
	if len(n.events) > 0 {
		c = *n.events[len(n.events)-1]
	}
	return c
}

// meet runs the world until the given processors are in one configuration, or
// fails the test.
func (w *world) meet(is ...int) {
	w.t.Helper()
	if !w.run(30_000*ms, func() bool { return w.together(is...) }) {
		w.fatal(fmt.Sprintf("%v are not together after 30 s", is))
	}
}

func (w *world) fatal(what string) {
	w.t.Helper()
	for i, n := range w.nodes {
		if n == nil {
			continue
		}
		w.t.Logf("%d: %s", i+1, n.Describe(w.now))
		for _, e := range n.events {
			w.t.Logf("   %s", text(e))
		}
	}
	w.t.Fatal(what)
}

// text returns an event as one line.
func text(c *member.Change) string {
	kind := "RG"
	if c.Transitional {
		kind = "TR"
	}
	ids := func(members []wire.Member) string {
		var ids []string
		for _, m := range members {
			ids = append(ids, fmt.Sprint(m.ID))
		}
		return strings.Join(ids, ",")
	}
	return fmt.Sprintf("%s{%s}-{%s}+{%s}", kind, ids(c.Members), ids(c.Left), ids(c.Joined))
}

// want checks the events of the given processors since the last check.
func (w *world) want(events string, is ...int) {
	w.t.Helper()
	for _, i := range is {
		if got := w.newEvents(i); got != events {
			w.t.Errorf("processor %d: events %s, want %s", i+1, got, events)
		}
	}
}

// newEvents returns the events of a processor since the last check.
func (w *world) newEvents(i int) string {
	n := w.nodes[i]
	var got []string
	for _, e := range n.events[n.checked:] {
		got = append(got, text(e))
	}
	n.checked = len(n.events)
	return strings.Join(got, " ")
}

// skipEvents excludes the events so far from the next check.
func (w *world) skipEvents() {
	for _, n := range w.nodes {
		if n != nil {
			n.checked = len(n.events)
		}
	}
}

// split breaks or restores all links between two sides.
func (w *world) split(apart bool, a, b []int) {
	for _, x := range a {
		for _, y := range b {
			w.cut[[2]int{x, y}], w.cut[[2]int{y, x}] = apart, apart
		}
	}
}
