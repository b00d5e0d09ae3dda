package fuzz

import (
	"math/rand/v2"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// FuzzLargeCluster is FuzzLiar with nine processors. From that size on, Acks go to the sequencer, which speaks for all,
// and an attempt repeats less. It is a target of its own because its inputs take many times as long.
func FuzzLargeCluster(f *testing.F) {
	largeClusters.addSeeds(f)
	f.Fuzz(func(t *testing.T, input []byte) {
		defer reportCoverage()
		largeClusters.run(t, input)
	})
}

var largeClusters = suite{scenarios: []scenario{
	{"messages of nine", wire.KindAck, settings{members: 9}, form, withAcks(talk)},
	{"loss among nine", wire.KindAck, settings{members: 9}, form, withAcks(loseData)},
	{"handoff among nine", wire.KindAck, settings{members: 9}, form, withAcks(handOff)},
	{"congestion among nine", wire.KindAck, settings{members: 9}, form, withAcks(fillWindow)},
	{"merge of nine", wire.KindState, settings{members: 9}, split, unite},
	{"leave of one in nine", wire.KindAnswer, settings{members: 9}, form, leave},
	{"crash of one in nine", wire.KindLeave, settings{members: 9}, prepareNotices, crash},
}}

// withAcks adds a Safe message to a conversation, which all members acknowledge at once.
func withAcks(play func(*network, *rand.Rand)) func(*network, *rand.Rand) {
	return func(w *network, r *rand.Rand) {
		oneOf(r, w.nodes...).send(batch.Message{Guarantee: wire.Safe, Origin: 1}, noise(r, 8))
		play(w, r)
		w.run(2 * ms)
	}
}

func TestLargeClustersSendAcksToTheSequencer(t *testing.T) {
	senders := map[uint16]bool{}
	for _, p := range largeClusters.fixture(t, 0).honest(t, 0).packets {
		if kindOf(p.Bytes) == wire.KindAck && p.To.IsValid() {
			senders[p.From.Port()] = true
		}
	}
	if len(senders) < maxMembers/2 {
		t.Errorf("only %d members send an Ack by unicast", len(senders))
	}
}
