package member

import (
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/links"
	"stampede/wire"
)

// TestLeavingWaitsForTheOthers: a processor that leaves hands over the role of the sequencer, and
// sends Leave only when the other member holds all that it has sent.
func TestLeavingWaitsForTheOthers(t *testing.T) {
	b := &base{table: links.New(nil, false, nil), phase: operating, cfg: Config{Self: wire.Member{ID: 1, Incarnation: 5}, Datagram: 1000}.withDefaults()}
	current := configurationOfTwo(8, newMemory())
	l := &leaving{
		base: b, current: &current, outbox: &outbox{base: b, current: &current}, neighbours: &neighbours{base: b, current: &current},
		application: &application{current: &current},
	}
	l.neighbours.add(2, true)
	now, q := int64(ms), queueOf(message(wire.Agreed, "last"))
	run := func() (leaves int) { // for less than leaveLimit
		for end := now + 500*ms; now < end; now += ms {
			out := new(batch.SendBatch)
			if l.step(now, q, out) {
				leaves += len(out.Trains)
			}
			current.session.Step(now, q, out)
		}
		return leaves
	}
	l.Leave(now)
	if n := run(); n > 0 || len(*q) > 0 || current.session.Sequencer() == 1 {
		t.Errorf("without an acknowledgement of 2, %d Leaves are sent, %d datagrams are not, and the sequencer is %d", n, len(*q), current.session.Sequencer())
	}
	ack := (&wire.Ack{Sent: now}).AppendTo(make([]byte, wire.HeaderBytes))
	current.session.Receive(now, &wire.Header{Kind: wire.KindAck, Sender: 2, Aru: 2, Stable: 2}, ack, there, nil)
	if n := run(); n != leaveTimes || !l.Left() {
		t.Errorf("%d Leaves were sent, want %d", n, leaveTimes)
	}
}
