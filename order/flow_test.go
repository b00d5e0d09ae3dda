package order

import (
	"bytes"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// TestOverrunsReduceShares checks that shares become smaller when the kernel of
// a member drops datagrams, and larger again afterwards.
func TestOverrunsReduceShares(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.run(50_000_000, nil)
	full := w.nodes[1].share()
	if full != 200 {
		t.Fatalf("share %d of a window of 600 for three", full)
	}
	lost := uint64(0)
	for range 10 {
		lost++
		w.nodes[2].s.ReportOverruns(w.now, lost)
		w.run(3_000_000, nil)
	}
	low := w.nodes[1].share()
	if low >= full*2/3 || low < 1 {
		t.Errorf("share %d after ten overruns, %d before", low, full)
	}
	w.run(1_000_000_000, nil)
	if again := w.nodes[1].share(); again != full {
		t.Errorf("share %d a second later, %d before", again, full)
	}
}

// TestOverrunsReduceSharesInLargeGroups checks the same for a group in which a packet train of each
// member would fill the whole window.
func TestOverrunsReduceSharesInLargeGroups(t *testing.T) {
	w := newWorld(t, 1, shape{members: 20, window: 1000, arena: 1 << 20, maxMessage: 1000})
	for lost := range uint64(10) {
		w.nodes[2].s.ReportOverruns(w.now, lost+1)
		w.run(3_000_000, nil)
	}
	if low := w.nodes[1].share(); low > 25 {
		t.Errorf("share %d of a window of 1000 for twenty, after ten overruns", low)
	}
}

// TestIdleMembersHaveSmallShares checks that a member that sends nothing has a
// small share, and gets a larger one when it begins to send.
func TestIdleMembersHaveSmallShares(t *testing.T) {
	w := newWorld(t, 1, shape{members: 4, window: 800, history: 800})
	busy := w.nodes[2]
	for range 40 {
		for range 300 {
			busy.send(wire.Agreed, make([]byte, 500))
		}
		w.run(2_000_000, nil)
	}
	if got := busy.share(); got != 500 {
		t.Errorf("the only sender's share is %d, want 500: an eighth of 800, and the half", got)
	}
	if got := w.nodes[1].share(); got != 100 {
		t.Errorf("an idle member's share is %d, want 100: an eighth of 800", got)
	}
}

// TestSharesAreWholeTrains checks that a few datagrams more than whole trains are left out of a
// share.
func TestSharesAreWholeTrains(t *testing.T) {
	const trains = 5 * batch.SafeSegments
	for window, want := range map[int]int{3 * trains: trains, 3 * (trains + 4): trains, 3 * (trains + 60): trains + 60, 3 * 68: 68} {
		w := newWorld(t, 1, shape{members: 3, window: window, history: 800})
		if got := w.nodes[1].share(); got != want {
			t.Errorf("a third of a window of %d is %d, want %d", window, got, want)
		}
	}
}

// TestLongestDatagrams checks that datagrams work that are longer than a train may be.
func TestLongestDatagrams(t *testing.T) {
	w := newWorld(t, 1, shape{datagram: wire.MaxDatagramBytes})
	for i := range w.nodes {
		w.nodes[i].send(wire.Safe, make([]byte, 60_000))
	}
	w.within(2_000_000_000)
}

// TestAllMembersLearnTheirShares checks that all members are told their shares,
// if one acknowledgement has no room for all.
func TestAllMembersLearnTheirShares(t *testing.T) {
	w := newWorld(t, 1, shape{members: 60, datagram: 300, history: 8, arena: 1 << 20, maxMessage: 1000})
	n := w.nodes[0]
	told := map[wire.ProcessorID]bool{}
	for range 6 {
		var out batch.SendBatch
		n.s.acks.send(w.now, 0, -1, 0, &out)
		var a wire.Ack
		if v := a.Parse(bytes.Join(out.Datagram(&out.Trains[0], 0, nil), nil)[wire.HeaderBytes:]); v != wire.OK {
			t.Fatal(v)
		}
		for _, sh := range a.Shares {
			told[sh.Member] = true
		}
	}
	if len(told) != 60 {
		t.Errorf("%d of 60 members were told their share", len(told))
	}
}

// TestHandOffKeepsWindow checks that a new sequencer does not make the window
// smaller because of overloads that are long over: neither one that has only
// heard of them, nor one that was the sequencer then. With the full window of
// 600, no share of three is below 100.
func TestHandOffKeepsWindow(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	overload := func(times uint64) {
		for range times {
			w.nodes[2].s.ReportOverruns(w.now, w.nodes[2].s.Overruns()+1)
			w.run(3_000_000, nil)
		}
	}
	leastShareAfter := func(to wire.ProcessorID) int {
		w.handOff(to)
		least := 600
		w.run(50_000_000, func() bool {
			least = min(least, w.nodes[1].share())
			return false
		})
		return least
	}
	overload(10)
	w.run(1_000_000_000, nil)
	if got := leastShareAfter(20); got < 100 {
		t.Errorf("share %d after a hand-off to a member that has heard of old overloads, want 100 or more", got)
	}
	overload(10)
	leastShareAfter(10)
	w.run(1_000_000_000, nil)
	if got := leastShareAfter(20); got < 100 {
		t.Errorf("share %d after the role has come back to a member that has seen overloads, want 100 or more", got)
	}
}

// TestSendersThatWaitAreQuiet: the application of one of eight members has stopped, and four others
// have data that waits for it. They must not answer each other's acknowledgements without end.
func TestSendersThatWaitAreQuiet(t *testing.T) {
	w := newWorld(t, 1, shape{members: 8, history: 4, window: 30})
	w.fault.reorder = 0.3 // then there is always one more to answer
	w.nodes[7].asleep = true
	for i := range 4 {
		for range 50 {
			w.nodes[i].send(wire.Agreed, make([]byte, 500))
		}
	}
	w.run(500_000_000, nil)
	before := w.nodes[0].s.Counters.SentAcks
	w.run(1_000_000_000, nil)
	if n := w.nodes[0].s.Counters.SentAcks - before; n > 300 || w.nodes[0].packer.Backlog() == 0 {
		t.Errorf("member 0 has sent %d acknowledgements in a second, and %d datagrams wait", n, w.nodes[0].packer.Backlog())
	}
	w.nodes[7].asleep = false
	w.within(3_000_000_000)
}

// limitMemory is how long, in ns, the network's limit lasts without load.
const limitMemory = 5_000_000_000

func (n *node) share() int { return n.s.flow.State(n.s.now).Share }

// limitWindow makes a member believe that a sequencer has limited the window.
func (n *node) limitWindow(datagrams uint32) {
	n.s.flow.NoteAck(n.s.now, 0, 1, 1, &wire.Ack{Shares: []wire.Share{{}}, Congestion: wire.Congestion{Window: datagrams}})
}
