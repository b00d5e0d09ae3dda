package order

import (
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// handOff makes the sequencer pass its role to a member, and waits until all
// members know it.
func (w *world) handOff(to wire.ProcessorID) {
	w.t.Helper()
	for _, n := range w.nodes {
		n.s.HandOff(to)
	}
	if !w.run(5_000_000_000, func() bool {
		for _, n := range w.nodes {
			if n.s.Sequencer() != to || n.s.walk.awaitingAccept {
				return false
			}
		}
		return true
	}) {
		w.stuck()
	}
	for _, n := range w.nodes {
		n.s.stamper.handoffTo = -1 // those that were not the sequencer keep no wish
	}
}

// TestHandOffsWithLoss passes the role of the sequencer on several times while
// members send. One member loses the first ACCEPT, another the first HANDOFF.
func TestHandOffsWithLoss(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed, shape{members: 4})
		lost := 0
		w.fault.cut = loseFirst(func(from, to int, h *wire.Header) bool {
			accept, handoff := h.FrameTypes>>wire.FrameAccept&1 != 0, h.FrameTypes>>wire.FrameHandoff&1 != 0
			match := accept && from == 1 && to == 2 || handoff && from == 0 && to == 3
			if match {
				lost++
			}
			return match
		})
		for _, to := range []wire.ProcessorID{20, 10, 20, 40} {
			for _, n := range w.nodes {
				for range 20 {
					n.send(wire.Guarantee(w.rng.IntN(4)), make([]byte, w.rng.IntN(900)))
				}
			}
			w.handOff(to)
		}
		if !w.run(5_000_000_000, w.everything) {
			w.stuck()
		}
		if lost != 2 {
			t.Fatalf("%d datagrams were lost, want 2", lost)
		}
		w.judge()
	}
}

// TestFormerSequencerWaitsForAccept checks that between its HANDOFF and the
// ACCEPT the former sequencer does not deliver its own agreed messages, but
// does deliver unordered ones.
func TestFormerSequencerWaitsForAccept(t *testing.T) {
	w := newWorld(t, 3, shape{members: 3})
	w.fault.cut = func(from, to int, h *wire.Header) bool { return from == 1 } // the target is mute
	w.nodes[0].s.HandOff(20)
	w.run(10_000_000, nil)
	agreed := w.nodes[0].send(wire.Agreed, []byte("a"))
	unordered := w.nodes[0].send(wire.Unordered, []byte("u"))
	w.run(50_000_000, nil)
	if n := w.nodes[0]; n.seen[name{0, agreed}] || !n.seen[name{0, unordered}] {
		t.Errorf("agreed delivered %v, unordered delivered %v", n.seen[name{0, agreed}], n.seen[name{0, unordered}])
	}
	w.fault.cut = nil
	w.within(5_000_000_000)
}

// TestBusiestMemberBecomesSequencer checks that the member that sends most
// becomes the sequencer, unless that is switched off.
func TestBusiestMemberBecomesSequencer(t *testing.T) {
	for _, fixed := range []bool{false, true} {
		w := newWorld(t, 5, shape{members: 3, window: 300})
		for _, n := range w.nodes {
			n.s.cfg.FixedSequencer = fixed
		}
		for range 100 {
			for range 100 {
				w.nodes[2].send(wire.Agreed, make([]byte, 300))
			}
			w.run(5_000_000, nil)
		}
		w.within(5_000_000_000)
		want := wire.ProcessorID(30)
		if fixed {
			want = 10
		}
		for _, n := range w.nodes {
			if got := n.s.Sequencer(); got != want {
				t.Errorf("fixed %v: member %d reads the order of %d, want %d", fixed, n.i, got, want)
			}
		}
	}
}

// TestLateMemberSendsMost checks that the role of the sequencer does not move to and fro because
// one member sends most, but is late. When it is in time again, it gets the role.
func TestLateMemberSendsMost(t *testing.T) {
	for _, atOnce := range []int{1, 100} { // with 1, the member need not acknowledge anything
		w := newWorld(t, 5, shape{members: 3, window: 300})
		send := func(late uint32) {
			for range 4 {
				w.nodes[2].s.SetLate(late)
				for range 500_000_000 / (700_000 + 40_000*atOnce) {
					for range atOnce {
						w.nodes[2].send(wire.Agreed, make([]byte, 300))
					}
					w.run(int64(700_000+40_000*atOnce), nil)
				}
			}
		}
		send(40)
		handOffs := uint64(0)
		for _, n := range w.nodes {
			handOffs += n.s.Counters.HandOffs
		}
		if handOffs > 0 {
			t.Errorf("%d at once: %d hand-offs", atOnce, handOffs)
		}
		send(0)
		w.within(5_000_000_000)
		if got := w.nodes[0].s.Sequencer(); got != 30 {
			t.Errorf("%d at once: in the end, %d is the sequencer", atOnce, got)
		}
	}
}

// A sequencer that has no memory for its HANDOFF does not ask for a step that could do nothing. It
// hands over when there is memory again.
func TestHandOffWithoutMemorySleeps(t *testing.T) {
	w := quietWorld(t, shape{members: 2})
	n := w.nodes[0]
	var taken []*batch.Chunk
	for _, size := range []int{1 << 15, 1 << 10, 8} {
		for {
			_, chunk := n.s.sender.control.Copy(make([]byte, size))
			if chunk == nil {
				break
			}
			taken = append(taken, chunk)
		}
	}
	if !n.s.HandOff(20) {
		t.Fatal("the first member is not the sequencer")
	}
	if n.pass(); n.s.Counters.NoControl == 0 || n.s.Deadline() <= w.now {
		t.Fatalf("memory was lacking %d times, and the next step is due in %d ns", n.s.Counters.NoControl, n.s.Deadline()-w.now)
	}
	for _, chunk := range taken {
		chunk.Release()
	}
	if n.s.Deadline() > w.now {
		t.Error("there is memory again, but no step is due")
	}
	if n.pass(); n.s.Counters.HandOffs != 1 {
		t.Errorf("%d hand-offs, want 1", n.s.Counters.HandOffs)
	}
}
