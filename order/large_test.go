package order

import (
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// newLargeAcks returns the acks of one of 20 members, at the time 0. Member 0 is the sequencer.
// Each share is 40, and the history 100.
func newLargeAcks(self int) *acks {
	a := newAcks(20)
	a.cfg.Self = self
	return a
}

// sentAck is an acknowledgement that was sent.
type sentAck struct {
	at    int64
	toAll bool
}

// runAcks calls acknowledge at its deadlines, from the time from until before end.
func runAcks(a *acks, from, end int64) (list []sentAck) {
	for now := from; now < end; now = max(a.deadline(), now+1) {
		var out batch.SendBatch
		a.acknowledge(now, 0, &out)
		for _, t := range out.Trains {
			list = append(list, sentAck{now, !t.To.IsValid()})
		}
	}
	return list
}

func TestWhenToAcknowledgeInLargeGroups(t *testing.T) {
	const now, later = 10, 10 + 2_000_000
	send := func(a *acks, backlog int, members ...int) {
		for _, i := range members {
			a.flow.NoteData(1, i)
			a.flow.NoteBacklog(1, i, backlog)
		}
	}
	for _, c := range []struct {
		name   string
		self   int
		change func(a *acks)
		want   sentAck
	}{
		{"less than a quarter of all shares", 1, func(a *acks) { a.aru, a.released = 199, 199 }, sentAck{later, false}},
		{"a quarter of all shares", 1, func(a *acks) { a.aru = 200 }, sentAck{now, false}},
		{"as much released", 1, func(a *acks) { a.aru, a.acked.aru, a.released = 200, 200, 200 }, sentAck{now, false}},
		{"less than a quarter of the senders' shares", 1, func(a *acks) { send(a, 0, 2, 3); a.aru = 19 }, sentAck{later, false}},
		{"a quarter of the senders' shares", 1, func(a *acks) { send(a, 0, 2, 3); a.aru = 20 }, sentAck{now, false}},
		{"a quarter of the share of the one that waits", 1, func(a *acks) { send(a, 0, 2, 3); send(a, 9, 4); a.aru = 10 }, sentAck{now, false}},
		{"little is stable", 0, func(a *acks) { a.aru, a.stable = 199, 199 }, sentAck{later, true}},
		{"much is stable", 0, func(a *acks) { a.aru, a.stable = 200, 200 }, sentAck{now, true}},
		{"all have released a quarter of the history", 0, func(a *acks) { a.leastReleased = 25 }, sentAck{now, true}},
	} {
		a := newLargeAcks(c.self)
		c.change(a)
		if got := runAcks(a, now, 10_000_000); !slices.Equal(got, []sentAck{c.want}) {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// A SAFE message arrives in each microsecond. The first few are acknowledged at once, the others at
// the pace, and the last one although nothing follows it.
func TestAcknowledgementsKeepTheirPace(t *testing.T) {
	const begin, end, interval = 1_000_000, 1_500_000, 20 * ackSpacing
	a := newLargeAcks(1)
	var got []sentAck
	for now := int64(begin); now < end; now += 1000 {
		a.aru++
		a.lastSafe = a.aru
		got = append(got, runAcks(a, now, now+1)...)
	}
	got = append(got, runAcks(a, a.deadline(), end+interval)...)
	var want []sentAck
	for i := range int64(ackBurst) {
		want = append(want, sentAck{at: begin + i*1000}, sentAck{at: begin + (i+1)*interval})
	}
	slices.SortFunc(want, func(a, b sentAck) int { return int(a.at - b.at) })
	if !slices.Equal(got, want) || a.acked.aru != a.aru {
		t.Errorf("%+v, want %+v; told %d of %d", got, want, a.acked.aru, a.aru)
	}

	a.requested = true // by Session.Acknowledge
	if now := want[len(want)-1].at + 1; len(runAcks(a, now, now+1)) != 1 {
		t.Error("an acknowledgement that the driver wants has waited for the pace")
	}
}

func TestRepeatsGoToTheSequencerFirst(t *testing.T) {
	toAll := func(list []sentAck) (all []bool) {
		for _, t := range list {
			all = append(all, t.toAll)
		}
		return all
	}
	a := newLargeAcks(1)
	a.timers.Heartbeat = hour
	a.sender.needsCredit = true
	got := runAcks(a, 0, 40_000_000)
	if !slices.Equal(toAll(got), []bool{false, false, true, true}) {
		t.Fatalf("a sender that waits for credit: %+v", got)
	}
	a.stable++
	if again := runAcks(a, 40_000_000, 45_000_000); !slices.Equal(again, []sentAck{{40_000_000 + got[0].at, false}}) {
		t.Errorf("after progress: %+v", again)
	}

	a = newLargeAcks(1)
	a.stamper.lastHandoff = 1
	if got := runAcks(a, 0, 5_000_000); !slices.Equal(toAll(got), []bool{true}) {
		t.Errorf("a former sequencer: %+v", got)
	}
}

// A sender waits for credit, and says so to all again and again.
func TestWhoAnswersASenderThatWaits(t *testing.T) {
	answers := func(a *acks, from, end int64) (list []sentAck) {
		for now := from; now < end; now += 1000 {
			a.answer(now, &a.members[2], &wire.Header{Backlog: 1}, 0)
			list = append(list, runAcks(a, now, now+1)...)
		}
		return list
	}
	const begin = 5_000_000
	var again []int64
	for _, self := range []int{1, 19} {
		a := newLargeAcks(self)
		a.aru = 1
		first := a.firstRepeat()
		got := answers(a, begin, begin+3*first)
		if len(got) != 2 || got[0].at != begin || got[1].at < begin+first {
			t.Fatalf("member %d, with news at first: %+v", self, got)
		}
		again = append(again, answers(a, 15_000_000, 16_000_000)[0].at)
	}
	if again[1]-again[0] != 18*ackSpacing {
		t.Errorf("without news, members 1 and 19 answer at %v", again)
	}

	a := newLargeAcks(0)
	a.aru, a.acked.aru = 1, 1
	if got := answers(a, begin, 2*begin); len(got) > 0 {
		t.Errorf("the sequencer knows no more than the sender, and answers: %+v", got)
	}
}

// Member 3 hears from the repeats of the others that a SAFE message is stable. The sequencer has not
// heard from 3.
func TestLostAcksOfAMemberThatKnowsMoreThanTheSequencer(t *testing.T) {
	w := newLargeWorld(t, 1, shape{members: smallGroup + 1})
	w.nodes[3].due = true // it announces its group set before the cut
	w.run(10_000_000, nil)
	w.fault.cut = func(from, to int, _ *wire.Header) bool { return from == 3 }
	w.nodes[1].send(wire.Safe, []byte("safe"))
	if !w.run(1_000_000_000, func() bool { return len(w.nodes[3].got) == 1 }) {
		w.stuck()
	}
	w.run(10_000_000, nil) // until it has told what it has released, in vain
	w.fault.cut = nil
	w.within(200_000_000)
}

func TestHeartbeatsOfLargeGroupsAreShort(t *testing.T) {
	a := newAcks(40)
	for i := range a.members {
		a.members[i].echo.time = 1
	}
	var echoes []int
	for range 4 {
		a.send(5, 0, -1, 0, new(batch.SendBatch))
		echoes = append(echoes, len(a.body.ack.Echoes))
	}
	if !slices.Equal(echoes, []int{12, 12, 12, 4}) {
		t.Errorf("four acknowledgements echo %v of 40 members", echoes)
	}
}

// Membership waits for the longest round trip to a member, so that must not be out of date.
func TestRoundTripsRecoverFromABusyMoment(t *testing.T) {
	w := newWorld(t, 1, shape{members: 2 * maxEchoes, arena: 1 << 20, maxMessage: 1000})
	longest := func() (d int64) {
		for i := range w.nodes {
			d = max(d, w.nodes[0].s.Measured(i).RoundTrip)
		}
		return d
	}
	w.fault.delay = 10_000_000
	w.run(100_000_000, nil)
	busy := longest()
	w.fault.delay = 100_000
	w.run(100_000_000, nil)
	if busy < 10_000_000 || longest() > 200_000 {
		t.Errorf("%d ns while the network was slow, %d ns five heartbeats later", busy, longest())
	}
}

// newLargeWorld returns a world without heartbeats, which would hide that something waits for ever.
func newLargeWorld(t *testing.T, seed uint64, sh shape) *world {
	sh.heartbeat, sh.arena, sh.maxMessage = hour, 2<<20, 1000
	return newWorld(t, seed, sh)
}

// fill lets a node send so many full datagrams.
func (n *node) fill(g wire.Guarantee, datagrams int) {
	for range datagrams {
		n.send(g, make([]byte, 450))
	}
}

// Without multicast, a datagram to all is one for each member.
func TestOnlyTheSequencerAcknowledgesToAll(t *testing.T) {
	w := newLargeWorld(t, 1, shape{members: 16, window: 320})
	var toSequencer, toOthers int
	w.fault.cut = func(from, to int, h *wire.Header) bool {
		switch {
		case h.Kind != wire.KindAck || from == 0:
		case to == 0:
			toSequencer++
		default:
			toOthers++
		}
		return false
	}
	for _, n := range w.nodes[1:5] {
		n.fill(wire.Agreed, 200)
	}
	w.within(10_000_000)
	if most := 15 * 8 * 800 / 160; toOthers > 0 || toSequencer > most { // the senders have half of the window
		t.Errorf("%d acknowledgements to the sequencer, want at most %d; %d to others", toSequencer, most, toOthers)
	}
}

// All members acknowledge the same datagram at once, and the switch has room for a few at a time.
func TestAcknowledgementsPassASmallSwitch(t *testing.T) {
	for _, g := range []wire.Guarantee{wire.Agreed, wire.Safe} {
		w := newLargeWorld(t, 1, shape{members: 24, window: 96})
		var busyUntil int64
		dropped := 0
		w.fault.cut = func(from, to int, h *wire.Header) bool {
			const each, room = 8_000, 4
			if to != 0 || h.Kind != wire.KindAck {
				return false
			}
			if busyUntil >= w.now+room*each {
				dropped++
				return true
			}
			busyUntil = max(busyUntil, w.now) + each
			return false
		}
		w.nodes[1].fill(g, 100)
		w.within(100_000_000)
		if dropped == 0 {
			t.Errorf("%v: nothing was dropped", g)
		}
	}
}

// Nothing waits for a heartbeat, whatever is lost, and although the sequencer changes. Some members
// acknowledge in each pass, as those of version 0.1 do in a flood.
func TestLargeGroupsDoNotStall(t *testing.T) {
	randomWorlds(t, 2, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 4))
		w := newLargeWorld(t, seed, shape{members: smallGroup + 1 + r.IntN(8), window: 10 + r.IntN(200), history: 2 + r.IntN(40)})
		w.fault = fault{loss: float64(r.IntN(3)) * 0.05, duplicate: 0.02, reorder: 0.1, delay: 20_000 + r.Int64N(500_000)}
		lostAcks := float64(r.IntN(3)) * 0.25
		w.fault.cut = func(_, _ int, h *wire.Header) bool { return h.Kind == wire.KindAck && r.Float64() < lostAcks }
		some := func() *node { return w.nodes[r.IntN(len(w.nodes))] }
		for range r.IntN(4) {
			n := some()
			n.source = eager{n}
		}
		for range 1 + r.IntN(4) {
			for range 1 + r.IntN(4) {
				some().fill(wire.Guarantee(r.IntN(4)), r.IntN(40))
			}
			slow := some()
			slow.asleep = r.IntN(3) == 0
			if to := some().s; r.IntN(2) == 0 {
				for _, n := range w.nodes {
					n.s.HandOff(to.ids[to.cfg.Self])
				}
			}
			w.run(r.Int64N(30_000_000), nil)
			slow.asleep, slow.due = false, true
		}
		w.within(20_000_000_000)
	})
}

// eager is the source of a node that acknowledges all news at once.
type eager struct{ *node }

func (e eager) Take(dst []batch.Datagram) (n, backlog int) {
	if e.s.acks.hasUnacked() {
		e.s.Acknowledge()
	}
	return queue{e.packer}.Take(dst)
}
