package replication_test

import (
	"slices"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/replication/trial"
)

func (w *world) expectRules(at, version, revision int) {
	w.wait(1e9)
	s := w.hosts[at].Core.Status()
	w.expect(s.Version == version && s.Revision == revision, "%s has version %d and revision %d, want %d and %d", name(at), s.Version, s.Revision, version, revision)
}

func (w *world) installAll(set sites, v replication.Versions) {
	for i := range w.n {
		if set.has(i) {
			w.install(i, v)
		}
	}
}

func TestHelloThatOvertakesItsStateLosesNoRevision(t *testing.T) {
	playVersions(t, []int{1, 1, 0}, func(w *world) {
		w.install(2, trial.Latest)
		var held []*message
		p, called := &w.procs[2], false
		w.run(func() bool {
			p.out = slices.DeleteFunc(p.out, func(m *message) bool {
				if called && m.order == replication.Agreed {
					held = append(held, m)
				}
				return slices.Contains(held, m)
			})
			called = called || len(p.in.flight[2]) > 0
			return false
		})
		w.expect(w.hosts[0].Core.Ready() && len(w.hosts[0].Core.Status().HeldBackBy) == 0, "the Hello has not arrived")
		p.out = held
		w.expectRules(0, 1, replication.Revision)
	})
}

func TestOldReplicaKeepsTheRevisionUntilALaterSwitch(t *testing.T) {
	for _, old := range []int{0, 2, 3} { // the proposer, another voter, and a replica that does not vote
		playVersions(t, []int{0, 0, 0, 0}, func(w *world) {
			w.install(old, replication.Versions{Max: 1})
			w.installAll((a|b|c|d)&^(1<<old), trial.Latest)
			w.expectRules(1, 1, 0)
			w.install(old, replication.Versions{Max: 1, Revision: 1})
			w.expectRules(1, 1, 0)
			w.install(old, trial.Latest)
			w.expectRules(1, 2, replication.Revision)
		})
	}
}

func TestOldReplicaEndsAtARevisedSwitchOrSnapshot(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		playVersions(t, []int{0, 0, 0, 0}, func(w *world) {
			w.crash(3, false)
			w.installAll(a|b|c, trial.Latest)
			w.form(w.up())
			w.expectRules(0, 2, replication.Revision)
			if w.ask(20, 0); snapshot {
				for i := range 3 {
					w.hosts[i].Snapshot()
				}
				w.run(nil)
			}
			w.hosts[3].Versions = replication.Versions{Max: 2}
			w.boot(3)
			w.form(w.up())
			w.expectRules(3, 2, replication.Revision) // the next program has resumed the directory
			where := map[bool]string{false: "the switch at entry", true: "the snapshot of entry"}[snapshot]
			w.expect(slices.ContainsFunc(w.lines, func(l string) bool {
				return strings.Contains(l, "d ends") && strings.Contains(l, where) && strings.Contains(l, "needs revision 2")
			}), "the old replica has not ended at %s", where)
		})
	}
}

// The Switch is submitted for three new programs, and the epoch ends before it is ordered.
func TestSwitchOfAnEndedEpochIsNotResent(t *testing.T) {
	playVersions(t, []int{1, 1, 1, 1}, func(w *world) {
		w.crash(3, false)
		w.installAll(a|b|c, trial.Latest)
		w.form(w.up())
		w.run(func() bool {
			for _, m := range w.procs[0].out {
				if replication.CarriesSwitch(m.data) {
					return true
				}
			}
			return false
		})
		w.expect(w.judge.Version() == 1, "the Switch was not held up")
		w.hosts[3].Versions = replication.Versions{Max: 1, Revision: replication.Revision}
		w.boot(3)
		w.form(w.up())
		w.expectRules(0, 1, replication.Revision)
	})
}

func TestAddedVoterNeedsTheRevision(t *testing.T) {
	playVersions(t, []int{1, 1, 1, 1}, func(w *world) {
		w.hosts[3].Versions = replication.Versions{Max: 1}
		w.hosts[3].Frozen = true // it stores the log, and has not come to the Switch yet
		w.restart(3)
		w.run(nil)
		change := w.hosts[0].Core.ChangeVoters(w.now, []uint32{4}, nil)
		w.touched(0)
		w.wait(5e9)
		w.expect(change.Err != nil && strings.Contains(change.Err.Error(), "processor 4 lacks revision 2"), "the change ends with %v", change.Err)
	})
}
