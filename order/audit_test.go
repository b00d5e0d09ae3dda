package order

import (
	"testing"

	"stampede/wire"
)

// newAudit returns the audit of member 0 of n, which holds the datagrams 1 and 3 of member 1.
func newAudit(n int) *audit {
	a := &audit{
		setup: &setup{timers: Timers{}.withDefaults()}, progress: new(progress), counters: new(Counters), positions: new(positionLog),
		members: make([]member, n), streams: make([]stream, n), digests: make([]digestCheck, n), conflictReported: -reportInterval,
	}
	a.positions.init(n, 8)
	for i := range n {
		a.ids = append(a.ids, wire.ProcessorID(10*(i+1)))
		a.streams[i].init(i, 8)
	}
	for _, seq := range []uint64{1, 3} {
		a.streams[1].store(seq, new(wire.Header), []byte{1}, nil, nil)
	}
	return a
}

// TestSenderDecidesConflicts gives an audit another version of a datagram that it holds. Its sender
// then repeats the one that is held, repeats the other one, or says nothing.
func TestSenderDecidesConflicts(t *testing.T) {
	for _, c := range []struct {
		name     string
		answer   byte // 0 = none
		isolated bool
	}{{"held", 1, false}, {"other", 2, true}, {"none", 0, true}} {
		t.Run(c.name, func(t *testing.T) {
			a := newAudit(3)
			st := &a.streams[1]
			if !a.noteCopy(5, st, st.held(1), false) || !a.conflictDue(5) {
				t.Fatal("the sender is not asked")
			}
			if a.isolated || a.alarm == nil || !a.alarm.Forged {
				t.Errorf("isolated %v before the answer, alarm %+v", a.isolated, a.alarm)
			}
			a.conflict.asked = 1
			if c.answer != 0 {
				a.noteCopy(6, st, st.held(1), c.answer == 1)
			}
			a.end()
			if a.isolated != c.isolated {
				t.Errorf("isolated: %v", a.isolated)
			}
		})
	}
}

// TestMajorityOfDigestsCounts lets some members tell twice that they have received other datagrams.
// The audit can compare the first time only when it has freed as much itself.
func TestMajorityOfDigestsCounts(t *testing.T) {
	for _, c := range []struct {
		members, differ int
		isolated        bool
	}{{5, 2, false}, {5, 3, true}, {4, 2, true}, {2, 1, true}} {
		a := newAudit(c.members)
		tell := func() {
			for i := 1; i <= c.differ; i++ {
				a.checkDigest(i, reportedDigest{position: 4, digest: 7})
			}
		}
		tell()
		if a.isolated {
			t.Errorf("%+v: isolated before it has freed as much", c)
		}
		a.aru, a.freed = 4, 4
		a.positions.at(4).digest = 8
		tell()
		if a.isolated != c.isolated {
			t.Errorf("%+v: isolated %v", c, a.isolated)
		}
	}
}

// TestStandstill gives signs at intervals, and lets the aru grow or not.
func TestStandstill(t *testing.T) {
	const silence = 20_000_000
	for _, c := range []struct {
		name     string
		interval int64
		grows    uint64
		stuck    bool
	}{{"stands", silence, 0, true}, {"moves", silence, 1, false}, {"rare signs", silence + signDelay + 1, 0, false}} {
		var x standstill
		stuck := false
		for now := int64(1_000_000_000); now < 3_000_000_000; now += c.interval {
			stuck = x.sign(now, 5+c.grows*uint64(now), silence) || stuck
		}
		if stuck != c.stuck {
			t.Errorf("%s: stuck %v", c.name, stuck)
		}
	}
}

// A processor's clock begins near 0, and the heartbeats of members at rest are seconds apart.
func TestFirstSignIsNoStandstill(t *testing.T) {
	const silence = 5 * stuckAfter
	var x standstill
	if x.sign(2*stuckAfter, 0, silence) {
		t.Error("one sign counts as a standstill")
	}
	if !x.sign(3*stuckAfter, 0, silence) {
		t.Error("two signs that are stuckAfter apart do not")
	}
}

func TestDigestsOfMembersThatAreAheadAreComparedLater(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	w.run(50_000_000, nil)
	a := &w.nodes[0].s.audit
	other := reportedDigest{a.freed, a.positions.at(a.freed).digest + 1}
	for _, member := range []int{1, 2, 1, 2} {
		a.freed--
		a.checkDigest(member, other)
		a.freed++
		a.comparePending()
	}
	if !a.isolated {
		t.Error("a processor stays although both others have reported another digest twice")
	}
}
