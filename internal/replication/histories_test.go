package replication_test

import (
	"errors"
	"strings"
	"testing"

	"stampede/internal/replication"
)

// Site e is a member that never answers, and d starts again and again.
func TestFoundersListenForHalfASecond(t *testing.T) {
	w := newWorld(1, 5, a|b|c, false, false)
	w.still = e
	w.form(everyone)
	for ; w.now < 500e6; w.now += 100e6 {
		w.restart(3)
		w.run(nil)
		if w.hosts[0].Core.Ready() {
			t.Fatalf("the service is founded after %d ns", w.now)
		}
	}
	w.tick()
	w.run(nil)
	if core := w.hosts[0].Core; !core.Ready() || w.now != 500e6 {
		t.Errorf("after %d ns: %q", w.now, core.Status().Problem)
	}
}

// The founders a, b and c have lost their disks. d has the data, has just started, and would wait for the absent voter e.
func TestWaitForWitnessesHidesNoDataFromFounders(t *testing.T) {
	o := newOperator(0, new(outcomes))
	o.wipe(everyone, a|b|c)
	o.check()
	o.setVoters(everyone)
	o.check()
	o.stop(d | e)
	o.wipe(a|b|c, a|b|c)
	o.launch(d)
	o.connect()
	o.pass(0)
	if problem := o.hosts[0].Core.Status().Problem; strings.Contains(problem, "listens") || o.wrong != "" {
		t.Errorf("the founder has not heard of the data: %s %s", problem, o.wrong)
	}
}

// Only d has the list of founders, and is none itself.
func TestFoundersWithoutListListenToo(t *testing.T) {
	for seed := range uint64(20) {
		o := newOperator(3*seed, new(outcomes))
		o.wipe(everyone, 0)
		o.wipe(d, a|b|c)
		o.still = e
		o.pass(1)
		o.still = 0
		o.check()
		if o.confirming != everyone {
			t.Fatalf("seed %d: only %q have begun the service", seed, o.confirming)
		}
		o.wipe(a|b|c, 0)
		o.wipe(d, a|b|c)
		o.behind = e // its State comes last
		o.pass(0)
		o.behind = 0
		o.check()
		if o.wrong != "" || o.confirming != 0 {
			t.Fatalf("seed %d: %q confirm commands beside the data of e: %s", seed, o.confirming, o.wrong)
		}
	}
}

// Site e has the only data. It misses a whole wait of the founders a and b, and answers before c starts.
func TestFoundersWaitAgainForMemberThatAnswersLate(t *testing.T) {
	o := newOperator(0, new(outcomes))
	o.wipe(everyone, a|b|c)
	o.check()
	o.wipe(a|b|c|d, a|b|c)
	o.still = c | e
	o.pass(1)
	o.still = c
	o.pass(0)
	o.still = c | e
	o.strays = 0 // otherwise d would restart as the sole founder of another service
	o.restart(3)
	o.pass(0)
	if problem := o.hosts[0].Core.Status().Problem; !strings.Contains(problem, "listens") {
		t.Errorf("the founder does not wait for e: %s", problem)
	}
}

// Two replicas join at once, so each hears the answers to the other one's Call.
func TestNewReplicaDoesNotReportTheOnlyHistory(t *testing.T) {
	for seed := range uint64(10) {
		o := newOperator(3*seed, new(outcomes))
		o.wipe(everyone, a|b|c)
		o.check()
		o.wipe(d|e, 0)
		for !o.proceed(1) {
			for i := range (d | e).each {
				if others := o.hosts[i].Core.Status().OtherHistories; len(others) > 0 {
					t.Fatalf("seed %d: %s reports %v", seed, name(i), &others[0])
				}
			}
		}
	}
}

// pausedRivals returns a world in which the same data were imported at a and b.
func pausedRivals(t *testing.T) *operator {
	o := newOperator(1, new(outcomes))
	o.importData(a | b)
	o.pass(1)
	if !o.hosts[0].Core.Paused() {
		t.Fatal("the rivals do not pause")
	}
	return o
}

func TestStalledNetworkEndsNoPause(t *testing.T) {
	o := pausedRivals(t)
	o.behind = everyone
	o.pass(10)
	if !o.hosts[0].Core.Paused() {
		t.Error("the replica has forgotten a rival that could not answer")
	}
}

// Further voters would give a history precedence, and end the other one.
func TestPausedHistoryKeepsItsVoters(t *testing.T) {
	o := pausedRivals(t)
	i := o.having(o.lineage(2)).first()
	core := o.hosts[i].Core
	if err := core.SetVoters(o.now, []uint32{id(i), 3}); !errors.Is(err, replication.ErrNotReady) {
		t.Errorf("SetVoters: %v, want %v", err, replication.ErrNotReady)
	}
	change := core.ChangeVoters(o.now, []uint32{3}, nil)
	o.touched(i)
	o.pass(10)
	if change.Done {
		t.Fatalf("the change has ended during the pause, with the error %v", change.Err)
	}
}

func TestHistoryWithSeveralVotersAnswersWhileSoleVoterPausesAndEnds(t *testing.T) {
	o := newOperator(1, new(outcomes))
	o.importData(a | e)
	o.apart = e
	o.connect()
	o.check()
	o.setVoters(a | b | c)
	o.check()
	o.reunite()
	o.pass(1)
	o.write()
	if o.confirming != a|b|c|d || o.failed != 0 {
		t.Errorf("after a second, %q confirm commands, and %q have ended", o.confirming, o.failed)
	}
	o.pass(5)
	if o.failed != e {
		t.Errorf("%q have ended, want e", o.failed)
	}
}

// Site d has an abandoned history, whose voter e is gone.
func TestNewReplicaTurnsFromAbandonedHistory(t *testing.T) {
	o := newOperator(1, new(outcomes))
	o.importData(e)
	o.check()
	o.off = d | e
	o.stop(o.off)
	o.importData(a)
	o.check()
	o.launch(d)
	o.wipe(b, 0)
	o.still = a | c // so b hears d first
	o.pass(0)
	o.still = 0
	o.check()
	if o.confirming != a|b|c {
		t.Errorf("%q confirm commands: %s", o.confirming, o.wrong)
	}
}

// A restored voter sends no Durable, so only its Promise shows e that it should leave the old history of d.
func TestNewReplicaTurnsToARestoredHistory(t *testing.T) {
	o := newOperator(0, new(outcomes))
	o.wipe(everyone, a|b|c)
	o.check()
	backup := o.hosts[0].Disk
	o.off = b | c | d | e
	o.stop(o.off)
	o.restore(a, a, backup)
	o.check()
	o.off = b | c
	o.launch(d)
	o.wipe(e, 0)
	o.still = a // so e hears d first
	o.pass(0)
	o.still = 0
	o.check()
	if o.lineage(4) != o.lineage(0) || o.wrong != "" {
		t.Errorf("e has the history %x, and the restored one is %x: %s", o.lineage(4), o.lineage(0), o.wrong)
	}
}

// These sequences of TestOperators are rare.
func TestRulesHoldInRareSequences(t *testing.T) {
	for seed, story := range map[uint64]string{
		7005268:  "two new replicas interrupt each other's exchanges",
		8004112:  "the history that a new replica has chosen ends",
		9009552:  "the only founder with a list hears a poll of imported data before their State",
		10007042: "a new replica hears the digests of one history, and joins another",
		11017435: "a replica that waits for a Call meets another history",
	} {
		o := newOperator(seed, new(outcomes))
		o.play()
		if o.wrong != "" {
			t.Errorf("%s: %s", story, o.wrong)
		}
	}
}
