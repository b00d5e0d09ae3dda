package member_test

import (
	"testing"

	"stampede/order"
	"stampede/wire"
)

// together returns a world in which n processors with the default timers are in one configuration.
func together(t *testing.T, n int) (_ *world, all []int) {
	w := newWorld(t, 1, n)
	for i := range n {
		w.start(i)
		c := w.nodes[i].config
		c.Timers = order.Timers{Heartbeat: 20 * ms}
		w.startWith(i, c)
		all = append(all, i)
	}
	w.meet(all...)
	w.run(500*ms, nil)
	return w, all
}

// count returns how many datagrams of each kind processor i sends in a time.
func (w *world) count(i int, time int64) (sent [wire.NumKinds]int) {
	w.tape = func(from int, kind wire.Kind, _ []byte) {
		if from == i {
			sent[kind]++
		}
	}
	w.run(time, nil)
	w.tape = nil
	return sent
}

// TestHeartbeats counts what an idle member sends in three seconds. In a large configuration, that
// is a Beacon or an Ack every 75 ms.
func TestHeartbeats(t *testing.T) {
	for n, acks := range map[int]int{8: 150, 9: 20} {
		w, _ := together(t, n)
		sent := w.count(3, 3000*ms)
		if got := sent[wire.KindAck]; got < acks-1 || got > acks+1 || sent[wire.KindBeacon] != 20 || sent[wire.KindChallenge] > 0 {
			t.Errorf("%d members: sent %v, want %d Acks and 20 Beacons", n, sent, acks)
		}
	}
}

// TestJoinsWithoutNewsAreRare: 29 members wait for the proposal of a sleeping one. Their Joins are their only heartbeats.
func TestJoinsWithoutNewsAreRare(t *testing.T) {
	w, _ := together(t, 31)
	w.nodes[30] = nil
	w.run(1000*ms, func() bool { return w.nodes[3].Phase() == "gather" })
	w.nodes[0].asleep = true
	w.run(50*ms, nil)
	if sent := w.count(3, 6*29*ms); sent[wire.KindJoin] != 6 || sent[wire.KindAck] > 1 {
		t.Errorf("sent %v, want 6 Joins, and at most the Ack with the digest", sent)
	}
}

// TestSurvivorsThatAgreeDoNotWait: the proposal follows the last survivor's Join at once.
func TestSurvivorsThatAgreeDoNotWait(t *testing.T) {
	for _, n := range []int{3, 12} {
		w, _ := together(t, n)
		w.nodes[n-1] = nil
		w.run(1000*ms, func() bool { return w.nodes[0].Phase() == "gather" })
		if sent := w.count(0, 15*ms); sent[wire.KindPropose] == 0 {
			t.Errorf("%d members: sent %v within the join interval", n, sent)
		}
	}
}

// TestSilentMembersAreChallenged: in a large configuration, a member gets Challenges when two of its
// heartbeats are missing, and not before.
func TestSilentMembersAreChallenged(t *testing.T) {
	w, _ := together(t, 9)
	spoke := false
	w.tape = func(from int, _ wire.Kind, _ []byte) { spoke = spoke || from == 8 }
	w.run(100*ms, func() bool { return spoke })
	w.nodes[8] = nil
	if early, late := w.count(0, 145*ms), w.count(0, 145*ms); early[wire.KindChallenge] > 0 || late[wire.KindChallenge] < 6 {
		t.Errorf("%d Challenges in the first half of the failure timeout, %d in the second", early[wire.KindChallenge], late[wire.KindChallenge])
	}
}

// TestAnswersAreRepeatedOnce: while a large attempt waits for one member, the others repeat their
// answers once in each join interval, and not again for each repeated proposal.
func TestAnswersAreRepeatedOnce(t *testing.T) {
	w, _ := together(t, 10)
	w.nodes[9] = nil
	w.run(1000*ms, func() bool { return w.nodes[0].Phase() == "commit" })
	w.nodes[8].asleep = true
	if got := w.count(3, 110*ms)[wire.KindAnswer]; got != 6 {
		t.Errorf("%d answers in five and a half join intervals", got)
	}
}

// TestLateProcessorsSendFewerJoins: nine processors wait for a tenth, and one of them always runs
// 30 ms after it should.
func TestLateProcessorsSendFewerJoins(t *testing.T) {
	w := newWorld(t, 1, 9)
	w.initial = []wire.ProcessorID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	w.start(0, 1, 2, 3, 4, 5, 6, 7, 8)
	w.run(100*ms, nil)
	late, joins := w.nodes[4], 0
	late.asleep = true
	for end := w.now + 6000*ms; w.now < end; {
		joins += w.count(4, late.Deadline()+30*ms-w.now)[wire.KindJoin]
		late.asleep = false
		joins += w.count(4, 1)[wire.KindJoin]
		late.asleep = true
	}
	if joins == 0 || joins > 50 {
		t.Errorf("%d Joins in 6 s, want one in about 150 ms", joins)
	}
}
