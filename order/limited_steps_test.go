package order

import (
	"testing"

	"stampede/internal/protocol/flow"
	"stampede/wire"
)

// limitedQueue is a queue whose driver sends a flood in limited steps.
type limitedQueue struct{ queue }

func (limitedQueue) ResumesFlood() bool { return true }

// beforeLimitedStep returns the sequencer of a world. A message of each other member has just arrived there, and its next step
// resumes a flood.
func beforeLimitedStep(t *testing.T, members int) *node {
	w := quietWorld(t, shape{members: members})
	w.run(200_000_000, nil) // Stamps keep no gap just after the clock has begun.
	for _, n := range w.nodes[1:] {
		n.send(wire.Agreed, payload(20, uint64(n.i)))
		n.pass()
	}
	w.now += w.fault.delay
	w.arrivals()
	sequencer := w.nodes[0]
	sequencer.source = limitedQueue{queue{sequencer.packer}}
	sequencer.send(wire.Agreed, payload(2000, 0))
	return sequencer
}

func TestStampsGoBeforeALimitedStep(t *testing.T) {
	n := beforeLimitedStep(t, 3)
	first := n.s.sender.next
	n.pass()
	for d := first; d < n.s.sender.next; d++ {
		if got, want := n.s.sender.self.slot(d).has(wire.FrameStamp), d == first; got != want {
			t.Errorf("datagram %d of the step has stamps: %v, want %v", d-first+1, got, want)
		}
	}
	n.w.within(hour)
}

// A member that is left out could be left out by each further step of the flood, too.
func TestLimitedStepStampsAllMembers(t *testing.T) {
	for name, c := range map[string]struct{ members, stampsUnderWay int }{
		"a gap between stamps":           {members: 3, stampsUnderWay: 20},
		"more members than early stamps": {members: maxEarlyStamps + 3},
	} {
		n := beforeLimitedStep(t, c.members)
		n.s.flow.NoteUnderWay(n.w.now, flow.Amount{}, c.stampsUnderWay)
		if gap := n.s.flow.StampGap(); (gap > 0) != (c.stampsUnderWay > 0) {
			t.Fatalf("%s: the gap is %d ns", name, gap)
		}
		n.pass()
		for i := 1; i < c.members; i++ {
			if st := &n.s.streams[i]; st.placed != st.prefix {
				t.Errorf("%s: the message of member %d has no stamp", name, i)
			}
		}
		n.w.within(hour)
	}
}
