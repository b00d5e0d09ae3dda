package replication_test

import (
	"slices"
	"testing"

	"stampede/internal/replication"
)

// add lets the replica at a site add voters.
func (w *world) add(at int, voters sites) *replication.Change {
	w.say("%s adds the voters %s", name(at), voters)
	change := w.hosts[at].Core.ChangeVoters(w.now, voters.ids(), nil)
	w.touched(at)
	return change
}

// runSome lets a random number of things happen, up to most.
func (w *world) runSome(most int) {
	n := w.r.upTo(most)
	w.run(func() bool { n--; return n < 0 })
}

// finish lets time pass until the changes are done, and checks the voters at site a.
func (w *world) finish(want sites, changes ...*replication.Change) {
	for _, change := range changes {
		w.run(nil)
		for tries := 0; !change.Done && tries < 20 && w.tick(); tries++ {
			w.run(nil)
		}
		if !change.Done || change.Err != nil {
			w.fail("a change is done: %v, with the error %v", change.Done, change.Err)
		}
	}
	if got := w.hosts[0].Core.Status().Voters; !slices.Equal(got, want.ids()) {
		w.fail("the voters are %v, not %s", got, want)
	}
}

// Two replicas add a voter each, and the epoch ends at any moment, or not at all.
func TestTwoChangesAtOnce(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		first, second := w.add(0, d), w.add(1, e)
		if w.runSome(200); w.r.one(2) {
			w.form(a | b | c | d | e)
		}
		w.finish(a|b|c|d|e, first, second)
	})
}

// A replica stops at any moment of its change, perhaps in its turn, and its processor stays in the configuration.
func TestChangeOfAReplicaThatStops(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		w.add(3, a) // changes nothing, but takes a turn
		w.runSome(100)
		w.still = d
		w.finish(a|b|c|e, w.add(0, e))
	})
}

// A change that is canceled at any moment does not delay those of others.
func TestCanceledChange(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		change := w.add(1, a)
		w.runSome(100)
		w.hosts[1].Core.CancelChange(change)
		change = w.add(0, e)
		if w.run(nil); !change.Done && w.tight == 0 {
			w.fail("the change waits for a timeout")
		}
		w.finish(a|b|c|e, change)
	})
}

// A replica that has caught up and then stopped gets no vote.
func TestAddedReplicaMustRun(t *testing.T) {
	play(t, 4, a|b|c, func(w *world) {
		w.still = d
		change := w.add(0, d)
		w.run(nil)
		for tries := 0; !change.Done && tries < 20 && w.tick(); tries++ {
			w.run(nil)
		}
		if !change.Done || change.Err == nil {
			w.fail("the change is done: %v, with the error %v", change.Done, change.Err)
		}
		w.finish(a | b | c)
	})
}

// The old voters vanish as soon as the change is done, and the power fails. Any majority of the new voters goes on,
// also if it was slow to write, or to hear that the change is committed.
func TestDoneChangeSurvivesAPowerCut(t *testing.T) {
	play(t, 5, a|b, func(w *world) {
		change := w.hosts[0].Core.ChangeVoters(w.now, (c | d | e).ids(), (a | b).ids())
		w.touched(0)
		w.unheard[3], w.unheard[4] = a|b, a|b
		done := func() bool { return change.Done }
		w.run(done)
		w.unheard = [maxSites]sites{}
		w.run(done)
		for tries := 0; !done() && tries < 20 && w.tick(); tries++ {
			w.run(done)
		}
		w.expect(change.Done && change.Err == nil, "the change is done: %v, with the error %v", change.Done, change.Err)
		w.restartWith(a | b | c | d | e)
		w.settle(d|e, "without the old voters")
	})
}

// Only d has a change that makes it the sole voter. It meets e, which has committed another entry at that index, but has an
// older log. They must not take the change for committed.
func TestAbandonedChangeDoesNotComeIntoForce(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		// The first epoch leaves entries at a alone.
		w.still = b | c | d | e
		w.ask(12, 0)
		w.restartWith(b | c | d | e)

		// The second leaves the change at d alone.
		w.still = a | e
		w.form(b | c | d)
		w.run(func() bool { return w.hosts[1].Core.OpenEpoch()+w.hosts[2].Core.OpenEpoch() != 0 })
		w.dry = b | c
		w.run(nil)
		w.hosts[3].Core.ChangeVoters(w.now, d.ids(), (a | b | c).ids())
		w.touched(3)
		w.run(nil)
		change := w.hosts[3].Core.Status().Last
		w.ask(8, 3)
		w.restartWith(b | c)

		// The third commits the entries of a, and e fetches some of them.
		w.dry, w.still = 0, d|e
		w.form(a | b | c)
		w.run(nil)
		w.still = d
		w.form(a | b | c | e)
		w.run(func() bool { return w.hosts[4].Core.Head().Committed >= change })

		w.still = a | b | c
		w.form(d | e)
		w.run(nil)
		w.expect(w.hosts[3].Core.OpenEpoch() == 0, "two replicas without a vote open an epoch")
	})
}
