package order

import (
	"slices"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// lettered returns a Message frame for each letter, which is its payload and names its guarantee.
func lettered(letters string) (frames []byte) {
	guarantees := map[rune]wire.Guarantee{'u': wire.Unordered, 'f': wire.FIFO, 'a': wire.Agreed, 's': wire.Safe}
	for _, letter := range letters {
		frames = append(wire.AppendMessage(frames, guarantees[letter], 0, 1, 1), byte(letter))
	}
	return frames
}

// fragmentOf returns a frame with the bytes [from, to) of a message.
func fragmentOf(g wire.Guarantee, number uint64, message string, from, to int) []byte {
	f := wire.Fragment{Guarantee: g, Number: number, Offset: uint32(from), Total: uint32(len(message))}
	return append(wire.AppendFragment(nil, &f, to-from), message[from:to]...)
}

// receiver is the sequencer of two members. Datagram 1 of the other one has announced a group set.
type receiver struct {
	*walk
	dv      *delivery
	stamped uint64 // last datagram of the other member that has a stamp
}

func newReceiver() *receiver {
	w := newWalk(2)
	w.cfg.MaxMessage = 100
	r := &receiver{walk: w, dv: newDelivery(w)}
	r.arrive(1, wire.AppendGroupSet(nil, 0, 1, 0, []wire.Group{{1}}))
	return r
}

// arrive stores a datagram of the other member.
func (r *receiver) arrive(seq uint64, frames ...[]byte) {
	b := append(make([]byte, wire.HeaderBytes), slices.Concat(frames...)...)
	h := wire.Header{First: 1}
	h.Summarize(b[wire.HeaderBytes:])
	st := &r.streams[1]
	r.dv.readAhead(st, st.store(seq, &h, b, nil, nil))
}

// stamp gives positions to the other member's datagrams up to the first gap.
func (r *receiver) stamp() {
	prefix := r.streams[1].prefix
	r.hold(0, wire.AppendStamp(nil, r.ids[1], uint32(prefix-r.stamped), r.stamped+1))
	r.stamped = prefix
	r.advance()
}

// stabilize is stamp, and makes the positions stable.
func (r *receiver) stabilize() {
	r.stamp()
	r.stable = r.aru
}

// end begins the last deliveries, with both members going on together.
func (r *receiver) end() *ending {
	r.phase = endingRegular
	union := &Union{obliged: []bool{true, true}}
	return &ending{progress: r.progress, streams: r.streams, positions: &r.positions, walk: r.walk, delivery: r.dv, union: union}
}

// want checks one call of Deliver. Spaces separate its deliveries.
func (r *receiver) want(t *testing.T, deliveries string) {
	t.Helper()
	var got []string
	for _, d := range r.dv.deliver() {
		got = append(got, text([]Delivery{d}))
	}
	if got := strings.Join(got, " "); got != deliveries {
		t.Errorf("delivered %q, want %q", got, deliveries)
	}
	if n := len(r.dv.mixed); n > 0 {
		t.Errorf("%d datagrams are still listed", n)
	}
}

func TestMixedDatagramIsSplitOnlyIfSomeOfItMustWait(t *testing.T) {
	nothing := func(*receiver) {}
	for _, c := range []struct {
		name, letters string
		before        func(*receiver) // what happens between the arrival and the first call of Deliver
		first, later  string
	}{
		{name: "FIFO", letters: "fufu", before: nothing, first: "fufu"},
		{name: "stamped", letters: "auau", before: (*receiver).stamp, first: "auau"},
		{name: "stamped, UNORDERED first", letters: "uaua", before: (*receiver).stamp, first: "u aua"},
		{name: "stable", letters: "sufa", before: (*receiver).stabilize, first: "sufa"},
		{name: "no stamp", letters: "auauu", before: nothing, first: "u uu", later: "a a"},
		{name: "no stamp, FIFO first", letters: "fuafu", before: nothing, first: "fu u", later: "af"},
		{name: "not stable", letters: "ausau", before: (*receiver).stamp, first: "au u", later: "sa"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newReceiver()
			r.arrive(2, lettered(c.letters))
			c.before(r)
			r.want(t, c.first)
			r.arrive(3)
			r.stabilize()
			r.want(t, c.later)
		})
	}
}

func TestMixedDatagramDoesNotWaitForARepair(t *testing.T) {
	r := newReceiver()
	r.arrive(3, lettered("fufu"))
	r.want(t, "u u")
	r.arrive(2, lettered("uf"))
	r.want(t, "uf f f")
}

func TestMixedDatagramDoesNotWaitForTheMemoryOfOthers(t *testing.T) {
	r := newReceiver()
	pool := r.dv.buffers.pool
	r.dv.buffers.pool = batch.NewPool(nil, 4096)
	r.arrive(2, fragmentOf(wire.FIFO, 1, "long", 0, 2))
	r.arrive(3, fragmentOf(wire.FIFO, 1, "long", 2, 4), lettered("ufu"))
	r.want(t, "u u")
	r.dv.buffers.pool = pool
	r.want(t, "long f")
}

// A message in one fragment, such as a compressed one, waits for the fragmented message before it in its datagram.
func TestRepairOfMixedDatagramFreesMessagesBeyondTheCursor(t *testing.T) {
	r := newReceiver()
	r.arrive(3, fragmentOf(wire.Unordered, 3, "long", 2, 4), lettered("a"), fragmentOf(wire.Unordered, 5, "short", 0, 5))
	r.want(t, "")
	r.arrive(2, lettered("fu"), fragmentOf(wire.Unordered, 3, "long", 0, 2))
	r.want(t, "fu long short")
	r.stamp()
	r.want(t, "a")
}

// Members that go on together deliver the same, whether or not they have called Deliver before the end.
func TestListedDatagramIsDeliveredInTheRegularConfiguration(t *testing.T) {
	r := newReceiver()
	r.arrive(2, lettered("auau"))
	r.arrive(4, lettered("ufu"))
	en := r.end()
	if out, done := en.deliverRegular(); text(out) != "uuuu" || !done {
		t.Errorf("regular configuration: %q, done: %v", text(out), done)
	}
	if out, done := en.deliverTransitional(); text(out) != "aa" || !done {
		t.Errorf("transitional configuration: %q, done: %v", text(out), done)
	}
}

// The cursor has passed the first fragment, so only it can complete the message. It lacks the memory to decompress that.
func TestListedDatagramLosesNoMessageThatWaitsForMemoryAtTheEnd(t *testing.T) {
	r := newReceiver()
	r.dv.mem.Decoder = new(wire.Decoder)
	body := new(wire.Encoder).Encode(nil, []byte("long"), wire.CodecS2)
	f := wire.Fragment{Guarantee: wire.Unordered, Codec: wire.CodecS2, Number: 1, Total: uint32(len(body))}
	r.arrive(2, wire.AppendFragment(nil, &f, 1), body[:1])
	r.want(t, "")
	f.Offset = 1
	r.arrive(3, wire.AppendFragment(nil, &f, len(body)-1), body[1:], lettered("f"))
	en := r.end()
	pool := r.dv.buffers.pool
	r.dv.buffers.pool = batch.NewPool(nil, 4096)
	if out, done := en.deliverRegular(); len(out) > 0 || done {
		t.Errorf("without memory: %q, done: %v", text(out), done)
	}
	r.dv.buffers.pool = pool
	if out, done := en.deliverRegular(); text(out) != "longf" || !done {
		t.Errorf("with memory: %q, done: %v", text(out), done)
	}
}

// barrierQueue is a queue in which each message is a barrier.
type barrierQueue struct{ queue }

func (barrierQueue) TookBarrier() bool { return true }

// The sequencer gets none of the mixed datagrams until the end.
func TestMixedDatagramNeedsNoStampAfterAPauseOrABarrier(t *testing.T) {
	const pairs, wait = 3, 5_000_000
	for _, barrier := range []bool{false, true} {
		w := newWorld(t, 1, shape{})
		w.run(1_000_000_000, nil)
		sender, n := w.nodes[1], w.nodes[2]
		held := true
		w.fault.cut = func(from, to int, h *wire.Header) bool {
			return to == 0 && h.Sender == sender.s.ids[sender.i] || held && to == n.i && h.Sender == n.s.ids[0]
		}
		want := pairs
		if barrier {
			n.source = barrierQueue{queue{n.packer}}
			n.send(wire.Agreed, nil)
			want++
		} else {
			n.s.PauseUnordered()
		}
		for range pairs {
			sender.send(wire.Agreed, nil)
			sender.send(wire.Unordered, nil)
		}
		w.run(wait, nil)
		if len(n.got) > 0 || len(n.s.delivery.mixed) > 0 {
			t.Errorf("barrier %v: %d messages have not waited, and %d datagrams are still listed", barrier, len(n.got), len(n.s.delivery.mixed))
		}
		held = false
		if !barrier {
			n.s.ResumeUnordered()
		}
		if !w.run(1_000_000_000, func() bool { return len(n.got) == want }) {
			t.Errorf("barrier %v: %d messages have come, want %d", barrier, len(n.got), want)
		}
		w.fault.cut = nil
		w.within(1_000_000_000)
	}
}
