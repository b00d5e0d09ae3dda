package engine_test

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"stampede/evs/engine"
	"stampede/internal/sim/agenda"
	"stampede/internal/verify"
	"stampede/internal/verify/trace"
)

// world is a cluster in virtual time that uses only the exported API. It steps a processor only at
// its deadline, overwrites all memory that is its own, and gives all events to the checker.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	now     time.Duration
	config  engine.Config // of all, without what differs
	nodes   []*node       // nil = not running
	lives   uint64
	flying  agenda.Queue[flying]
	checker *verify.Checker
	sent    map[trace.Message][]byte

	loss, repeat, damage float64
	delay                time.Duration           // at most
	cut                  func(from, to int) bool // nil = no link is
	tap                  func(d engine.Datagram) // sees all datagrams
}

type flying struct {
	from, to int
	bytes    []byte
}

type node struct {
	*engine.Processor
	w         *world
	config    *engine.ConfigChange // the last regular one
	delivered []engine.Event
	warnings  []string
	asleep    bool // it takes no events
}

func address(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 1)
}

// newWorld returns a world for n processors, none of which runs.
func newWorld(t *testing.T, seed uint64, n int, c engine.Config) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), config: c, nodes: make([]*node, n), delay: time.Millisecond,
		checker: verify.New(verify.Options{}), sent: map[trace.Message][]byte{},
	}
	for i := 0; i < n && !c.Multicast; i++ {
		w.config.Peers = append(w.config.Peers, address(i))
	}
	return w
}

// form starts all processors, and waits until they are in one configuration.
func (w *world) form() *world {
	w.t.Helper()
	var all []int
	for i := range w.nodes {
		w.start(i, nil)
		all = append(all, i)
	}
	w.await(all...)
	return w
}

// start starts processor i. change may change its settings.
func (w *world) start(i int, change func(*engine.Config)) *node {
	w.t.Helper()
	w.lives++
	c := w.config
	c.ID, c.Address, c.Incarnation = engine.ID(i+1), address(i), w.lives
	if change != nil {
		change(&c)
	}
	c.Key, c.Peers = bytes.Clone(c.Key), slices.Clone(c.Peers)
	p, err := engine.New(c)
	if err != nil {
		w.t.Fatal(err)
	}
	clear(c.Key)
	clear(c.Peers)
	w.nodes[i] = &node{Processor: p, w: w}
	w.nodes[i].record(trace.Event{Kind: trace.Start})
	return w.nodes[i]
}

func who(m engine.Member) trace.Processor {
	return trace.Processor{ID: uint32(m.ID), Incarnation: m.Incarnation}
}

func configOf(c engine.ConfigID) trace.Config {
	return trace.Config{Epoch: c.Epoch, Rep: uint32(c.Rep)}
}

func numbers(members []engine.Member) []uint32 {
	list := []uint32{}
	for _, m := range members {
		list = append(list, uint32(m.ID))
	}
	return list
}

func (n *node) record(e trace.Event) {
	e.Who = who(n.Self())
	if err := n.w.checker.Add(&e); err != nil {
		n.w.t.Fatal(err)
	}
}

// send sends a random message of so many bytes. It returns false if the queue is full.
func (n *node) send(g engine.Guarantee, size int) bool {
	n.w.t.Helper()
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(n.w.rng.Uint32()), byte(n.w.rng.Uint32())}).Read(b)
	kept := bytes.Clone(b)
	number, err := n.Send(g, b)
	clear(b)
	if err == engine.ErrQueueFull {
		return false
	}
	if err != nil {
		n.w.t.Fatal(err)
	}
	m := trace.Message{Sender: who(n.Self()), Number: number}
	n.w.sent[m] = kept
	n.record(trace.Event{Kind: trace.Send, Message: m, Guarantee: trace.Guarantee(g)})
	return true
}

// takeEvents breaks out of the loop now and then.
func (n *node) takeEvents() {
	for more := !n.asleep; more; {
		more = false
		for e := range n.Events() {
			n.take(e)
			if more = n.w.rng.IntN(4) == 0; more {
				break
			}
		}
	}
}

func (n *node) take(e engine.Event) {
	switch e.Kind {
	case engine.Deliver:
		n.delivered = append(n.delivered, e)
		_ = append(e.Payload, "must not reach the next message"...)
		m := trace.Message{Sender: who(e.Sender), Number: e.Number}
		n.record(trace.Event{Kind: trace.Deliver, Message: m, Guarantee: trace.Guarantee(e.Guarantee), Config: configOf(n.config.ID)})
	case engine.Transitional, engine.Regular:
		c, view := e.Config, trace.Transitional
		if e.Kind == engine.Regular {
			view, n.config = trace.Regular, &engine.ConfigChange{ID: c.ID, Members: slices.Clone(c.Members)}
		}
		n.record(trace.Event{
			Kind: trace.Change, View: view, Config: configOf(c.ID), From: configOf(c.From),
			Members: numbers(c.Members), Left: numbers(c.Left), Joined: numbers(c.Joined),
		})
		clear(c.Members)
		clear(c.Left)
		clear(c.Joined)
	case engine.Warning:
		n.warnings = append(n.warnings, e.Text)
	}
}

func (w *world) route(from int, d engine.Datagram) {
	if w.tap != nil {
		w.tap(d)
	}
	if !d.To.IsValid() && !w.config.Multicast {
		w.t.Fatal("a datagram without a receiver")
	}
	for to := range w.nodes {
		if d.To.IsValid() && d.To != address(to) || w.cut != nil && w.cut(from, to) || w.rng.Float64() < w.loss {
			continue
		}
		for again := true; again; again = w.rng.Float64() < w.repeat {
			at, f := int64(w.now)+w.rng.Int64N(int64(w.delay)+1), flying{from, to, bytes.Clone(d.Bytes)}
			if w.rng.Float64() < w.damage {
				f.bytes[w.rng.IntN(len(f.bytes))] ^= 1 << w.rng.IntN(8)
			}
			w.flying.Add(at, f)
		}
	}
	clear(d.Bytes)
}

// run runs the world until done returns true, at most for limit. It reports whether done has.
func (w *world) run(limit time.Duration, done func() bool) bool {
	w.t.Helper()
	for end, turns := w.now+limit, 0; done == nil || !done(); turns++ {
		next := time.Duration(w.flying.Earliest())
		for _, n := range w.nodes {
			if n != nil {
				next = min(next, n.Deadline())
			}
		}
		switch {
		case next > end:
			w.now = end
			return false
		case next > w.now:
			w.now, turns = next, 0
		case turns > 10_000:
			w.t.Fatalf("time stands still at %v", w.now)
		}
		w.turn()
	}
	return true
}

// turn does what is due now.
func (w *world) turn() {
	for _, f := range w.flying.TakeDue(int64(w.now)) {
		if w.nodes[f.to] != nil {
			before := bytes.Clone(f.bytes)
			if w.nodes[f.to].Receive(w.now, address(f.from), f.bytes); !bytes.Equal(before, f.bytes) {
				w.t.Fatal("Receive has changed a datagram")
			}
			clear(f.bytes)
		}
	}
	for i, n := range w.nodes {
		if n != nil && n.Deadline() <= w.now {
			for _, d := range n.Step(w.now) {
				w.route(i, d)
			}
			n.takeEvents()
		}
	}
}

func (w *world) must(what string, limit time.Duration, done func() bool) {
	w.t.Helper()
	if !w.run(limit, done) {
		w.t.Fatalf("not within %v: %s", limit, what)
	}
}

// await runs the world until these processors, and no others, are in one configuration.
func (w *world) await(is ...int) {
	w.t.Helper()
	var want []engine.Member
	for _, i := range is {
		want = append(want, w.nodes[i].Self())
	}
	w.must("a configuration", 20*time.Second, func() bool {
		return !slices.ContainsFunc(is, func(i int) bool {
			c := w.nodes[i].config
			return c == nil || c.ID != w.nodes[is[0]].config.ID || !slices.Equal(c.Members, want)
		})
	})
}

// chat lets all processors send messages of all guarantees and many sizes for some time.
func (w *world) chat(d time.Duration) {
	for end := w.now + d; w.now < end; w.run(5*time.Millisecond, nil) {
		for _, n := range w.nodes {
			if n != nil {
				n.send(engine.Guarantee(w.rng.IntN(4)), w.rng.IntN(1<<w.rng.IntN(15)))
			}
		}
	}
}

// finish ends all faults, and checks the promises and all payloads.
func (w *world) finish() {
	w.t.Helper()
	w.loss, w.repeat, w.damage, w.cut = 0, 0, 0, nil
	w.run(3*time.Second, nil)
	for _, n := range w.nodes {
		if n == nil {
			continue
		}
		for _, e := range n.delivered {
			if want, ok := w.sent[trace.Message{Sender: who(e.Sender), Number: e.Number}]; !ok || !bytes.Equal(e.Payload, want) {
				w.t.Fatalf("message %d of %v has changed: %d bytes, sent %d", e.Number, e.Sender, len(e.Payload), len(want))
			}
		}
		if n.Err() == nil {
			if err := w.checker.SetRunning(who(n.Self())); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	for _, v := range w.checker.Finish() {
		w.t.Error(v)
	}
}
