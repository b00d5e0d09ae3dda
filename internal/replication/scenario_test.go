package replication_test

import (
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/replication/trial"
)

// Random worlds seldom find these stories, so they are played here. Chance still decides about details, and
// some of them spoil a story: so each is played many times.

const a, b, c, d, e = sites(1), sites(2), sites(4), sites(8), sites(16)

func play(t *testing.T, n int, founders sites, story func(w *world)) {
	for seed := range uint64(60) {
		w := newWorld(seed, n, founders, false, true)
		w.form(1<<n - 1)
		w.quiet("at first")
		story(w)
		w.still, w.dry, w.behind, w.unheard = 0, 0, 0, [maxSites]sites{}
		if w.wrong == "" {
			w.settle(1<<n-1, "in the end")
		}
		if w.wrong != "" {
			for _, l := range w.lines {
				t.Log(l)
			}
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
	}
}

// run lets things happen until done, or until nothing is left to do.
func (w *world) run(done func() bool) {
	for (done == nil || !done()) && w.wrong == "" && w.move() {
		w.step++
	}
}

// ask gives some commands to the replica at a site, one after the other.
func (w *world) ask(times, at int) {
	for range times {
		w.submit(w.judge.NewOp(nil, 1), at)
		w.run(nil)
	}
}

// restartWith ends the program of a site with what is on its disk now, and starts it.
func (w *world) restartWith(set sites) {
	for i := range w.n {
		if set.has(i) {
			w.say("%s crashes with what it has not synced", name(i))
			w.hosts[i].End(0)
			w.procs[i] = processor{}
			w.boot(i)
		}
	}
}

// promised is true when the disks of a set have promised an epoch.
func (w *world) promised(set sites, epoch uint64) func() bool {
	return func() bool {
		for i := range w.n {
			if set.has(i) && w.hosts[i].Disk.Promised < epoch {
				return false
			}
		}
		return true
	}
}

// TestOldEntryOnAMajority: epoch 1 leaves an entry on the disk of a alone, and epoch 2 begins on the disk of b
// alone. Then a and c open epoch 3, and c copies the entry. It is on two of three disks, but b has a newer
// log: the entry may not be answered before the first one of epoch 3 is on two disks, too.
func TestOldEntryOnAMajority(t *testing.T) {
	play(t, 3, a|b|c, func(w *world) {
		w.still = b | c
		w.ask(1, 0)

		w.still = a
		w.form(b | c)
		w.run(w.promised(b|c, 2))
		w.dry = c
		w.run(nil)

		w.restartWith(c)
		w.dry, w.still = 0, b
		w.form(a | c)
		w.run(w.promised(a|c, 3))
		w.dry = a
		w.run(nil)

		w.restartWith(a)
		w.dry, w.still = 0, c
		w.form(a | b)
		w.run(nil)
	})
}

// TestReadAcrossVoters: the voters change from a, b and c to d and e, who commit a command. Then a reads,
// which does not know yet that the change is committed, and hears b and c first.
func TestReadAcrossVoters(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		w.unheard[0] = a | b | c | d | e
		if err := w.hosts[3].Core.SetVoters(w.now, (d | e).ids()); err != nil {
			t.Fatal(err)
		}
		w.touched(3)
		w.run(nil)

		w.still = a | b | c
		w.ask(1, 3)
		if w.judge.Answered == 0 {
			t.Fatal("the new voters do not answer")
		}

		w.still, w.behind = d|e, a|b|c
		w.unheard[0] = d | e
		w.readAt(0)
		w.run(nil)
	})
}

// TestFoundersThatPromised: all founders have promised an epoch, and have written nothing else. Then one stays
// away. The others are a majority that has forgotten nothing.
func TestFoundersThatPromised(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(seed, 3, a|b|c, false, true)
		w.form(a | b | c)
		w.run(w.promised(a|b|c, 1))
		w.restartWith(a | b | c)
		w.settle(a|b, "without c")
		if w.wrong != "" {
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
	}
}

// TestSnapshotAfterTheBase: c has lost its disk, and asks for what it lacks when the others have snapshots of
// the present epoch only.
func TestSnapshotAfterTheBase(t *testing.T) {
	play(t, 3, a|b|c, func(w *world) {
		w.crash(2, true)
		w.boot(2)
		w.unheard[2] = a | b
		w.form(a | b | c)
		w.run(nil)
		for range 20 {
			w.submit(w.judge.NewOp(nil, 3), 0)
			w.run(nil)
		}
		w.hosts[0].Snapshot()
		w.hosts[1].Snapshot()
		w.run(nil)
		before := w.judge.Restored
		w.unheard[2] = 0
		w.run(nil)
		if w.judge.Restored == before {
			t.Fatal("c has not taken the snapshot")
		}
	})
}

// TestWeakGroupIsNoticed: the protocol needs more than the literature promises. If members may stop at
// different messages, both log them under one index.
func TestWeakGroupIsNoticed(t *testing.T) {
	for seed := range uint64(2000) {
		if run(seed, false, true).wrong != "" {
			return
		}
	}
	t.Error("2000 worlds are right though the group keeps less than it promises")
}

// ends plays a story in which a replica must end with an error.
func ends(t *testing.T, want error, story func(w *world)) {
	t.Helper()
	w := newWorld(1, 4, a|b|c, false, true)
	w.form(a | b | c | d)
	w.quiet("at first")
	story(w)
	w.run(nil)
	if !strings.Contains(w.wrong, " ends: "+want.Error()) {
		t.Errorf("it ends with %q, want %q", w.wrong, want)
	}
}

func TestOtherFoundersEnd(t *testing.T) {
	w := newWorld(1, 3, a|b|c, false, true)
	w.founders = a | b
	w.restartWith(c)
	w.form(a | b | c)
	w.run(nil)
	if p := w.hosts[0].Core.Status().Problem; !strings.Contains(p, "[1 2 3]") || !strings.Contains(p, "[1 2]") {
		t.Errorf("the status does not show both lists: %q", p)
	}
	w.now += 2e9
	w.hosts[0].Core.Tick(w.now)
	w.take(0)
	if !strings.Contains(w.wrong, replication.ErrFounders.Error()) {
		t.Errorf("a replica ends with %q", w.wrong)
	}
}

// oneEnds checks that the replica at c ends if its machine is spoiled.
func oneEnds(t *testing.T, want error, spoil func(h *trial.Host)) {
	t.Helper()
	ends(t, want, func(w *world) {
		spoil(&w.hosts[2])
		w.ask(70, 0)
		if !strings.HasPrefix(w.wrong, "replica 3 ") {
			t.Error(w.wrong)
		}
	})
}

func TestMachineWithOtherResultsEnds(t *testing.T) {
	oneEnds(t, replication.ErrDiverged, func(h *trial.Host) { h.Random = true })
}

// TestWrongStateEnds: a machine gives the right results, and has another state.
func TestWrongStateEnds(t *testing.T) {
	oneEnds(t, replication.ErrOtherState, func(h *trial.Host) { h.Wrong = true })
}

// a and b differ, and c, which can tell which one is right, is away at first.
func TestTwoThatDifferWaitForTheThird(t *testing.T) {
	for _, want := range []error{replication.ErrDiverged, replication.ErrOtherState} {
		ends(t, want, func(w *world) {
			w.crash(2, false)
			w.form(a | b | d)
			w.run(nil)
			w.hosts[1].Random, w.hosts[1].Wrong = want == replication.ErrDiverged, want == replication.ErrOtherState
			w.ask(70, 0)
			for _, i := range []int{0, 1, 3} {
				core := w.hosts[i].Core
				if p := core.Status().Problem; core.Ready() || !strings.Contains(p, "no majority of the voters agrees") {
					t.Errorf("%s is ready: %v, with the problem %q", name(i), core.Ready(), p)
				}
			}
			w.boot(2)
			w.form(a | b | c | d)
			if w.run(nil); !strings.HasPrefix(w.wrong, "replica 2 ") {
				t.Errorf("want the end of replica 2, got %q", w.wrong)
			}
		})
	}
}

// TestWrongStateAtStart: a replica with a wrong state never says that it may answer.
func TestWrongStateAtStart(t *testing.T) {
	ends(t, replication.ErrOtherState, func(w *world) {
		w.hosts[2].Wrong = true
		w.restart(2)
		w.run(func() bool { return w.hosts[2].Core.Ready() })
		if w.wrong == "" {
			t.Error("it may answer")
		}
	})
}

// The others do not tell whether they have the same state.
func TestStartAmongStuckReplicasWaitsOnlyForAWhile(t *testing.T) {
	play(t, 3, a|b|c, func(w *world) {
		w.hosts[0].Frozen, w.hosts[1].Frozen = true, true
		w.restart(2)
		w.run(nil)
		if w.hosts[2].Core.Ready() {
			t.Error("it may answer at once")
		}
		for w.tick() {
			w.run(nil)
		}
		if !w.hosts[2].Core.Ready() || w.now > 4e9 {
			t.Errorf("after %d s: %s", w.now/1e9, w.hosts[2].Core.Status().Problem)
		}
		w.hosts[0].Frozen, w.hosts[1].Frozen = false, false
		w.restart(0)
		w.restart(1)
	})
}

func TestSecondReplicaEnds(t *testing.T) {
	ends(t, replication.ErrSecond, func(w *world) {
		w.crash(3, true)
		w.hosts[3].ID = 1
		w.boot(3)
		w.form(a | b | c | d)
	})
}

// TestAnotherServiceEnds: d is the only founder of another service with the same name. It must not join this one, and give its
// commands to it.
func TestAnotherServiceEnds(t *testing.T) {
	ends(t, replication.ErrFounders, func(w *world) {
		w.ask(1, 0)
		w.crash(3, false)
		w.hosts[3].Disk = trial.Disk{}
		w.founders = d
		w.boot(3)
		w.form(a | b | c | d)
		w.still = d // it hears of the others before it founds its service
		w.run(nil)
		w.still = 0
		for range 2 { // the first time, the others time out
			w.run(nil)
			w.tick()
		}
	})
}

// TestOverride: a majority is lost for good. The operator makes what is left the beginning of a new history,
// and adds voters. A replica of the old history ends when it comes back.
func TestOverride(t *testing.T) {
	ends(t, replication.ErrLineage, func(w *world) {
		w.ask(1, 0)
		for i := range 4 {
			w.crash(i, false)
		}
		disk := &w.hosts[0].Disk
		v, err := replication.Override(&disk.Stored, []uint32{1}, 12345)
		if err != nil {
			t.Fatal(err)
		}
		if err := disk.Apply(&v); err != nil {
			t.Fatal(err)
		}
		w.hosts[3].Disk = trial.Disk{}
		w.boot(0)
		w.boot(3)
		w.form(a | d)
		w.submit(w.judge.NewOp(nil, 1), 3)
		w.quiet("with a new history")
		if err := w.hosts[0].Core.SetVoters(w.now, []uint32{1, 4}); err != nil {
			t.Fatal(err)
		}
		w.touched(0)
		w.quiet("with two voters")
		if s := w.hosts[3].Core.Status(); w.wrong != "" || len(s.Voters) != 2 {
			t.Fatal(w.wrong, s)
		}
		w.hosts[1].MayPause = true
		w.boot(1)
		w.form(a | b | d)
		for end := w.now + 10e9; w.now < end && w.wrong == ""; w.now += 250e6 {
			w.tick()
			w.run(nil)
		}
	})
}

// TestChangeOfVotersInOneStep: the voters change from a, b and c to d and e. All know that but a, to which b
// and c then say at once that they have the change and the command after it. Only d and e can commit the
// command, and they have never seen it.
func TestChangeOfVotersInOneStep(t *testing.T) {
	play(t, 5, a|b|c, func(w *world) {
		w.unheard[0] = b | c | d | e
		if err := w.hosts[1].Core.SetVoters(w.now, (d | e).ids()); err != nil {
			t.Fatal(err)
		}
		w.touched(1)
		w.run(nil)

		w.behind = d | e
		w.ask(1, 0)
		w.unheard[0] = 0
		w.run(nil)

		w.behind, w.still = 0, a|b|c
		w.form(d | e)
		w.run(nil)
	})
}

// TestOnlyOldVoterIsGone: the only voter a makes all others voters, and is lost. Then some of these restart: all at once, or c before its
// disk has heard that the change is committed. Nobody but a could commit it again.
func TestOnlyOldVoterIsGone(t *testing.T) {
	for seed := range uint64(60) {
		w := newWorld(seed, 3, a, false, true)
		w.form(a | b | c)
		w.quiet("with one voter")
		if err := w.hosts[0].Core.SetVoters(w.now, (a | b | c).ids()); err != nil {
			t.Fatal(err)
		}
		w.touched(0)
		again := b | c
		if seed%2 == 0 {
			again = c
			w.run(func() bool { return len(w.hosts[2].Disk.Log) == 2 })
			w.dry = c
		}
		w.run(nil)
		w.dry = 0
		w.crash(0, false)
		w.restartWith(again)
		w.form(b | c)
		w.submit(w.judge.NewOp(nil, 1), 2)
		if w.quiet("without a"); w.wrong != "" {
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
	}
}

// TestVotersInMemory: replicas without disks change their voters, and write nothing.
func TestVotersInMemory(t *testing.T) {
	w := newWorld(1, 3, a, true, true)
	w.addFounders(a | b | c)
	if w.wrong != "" {
		t.Error(w.wrong)
	}
}

// TestFounderMeetsOneOther: a has founded the service alone, has lost its disk and has founded it again. It ends as soon as it meets one of the
// others, although that one finds no majority. It may be the voter b, or d, which does not vote.
func TestFounderMeetsOneOther(t *testing.T) {
	for seed := range uint64(60) {
		w := newWorld(seed, 4, a, false, true)
		w.addFounders(a | b | c)
		w.stray(0)
		for _, site := range []int{1 + 2*int(seed%2), 2} {
			w.crash(site, false)
		}
		w.form(w.up())
		w.run(nil)
		if !strings.Contains(w.wrong, "replica 1 ends: "+replication.ErrLineage.Error()) {
			t.Errorf("seed %d: it ends with %q", seed, w.wrong)
		}
	}
}

// TestPromiseThatWasNeverOpened: c has promised epoch 10, which was never opened. While it is slow, a and b
// open a lower one. Then one Call of c must be enough.
func TestPromiseThatWasNeverOpened(t *testing.T) {
	play(t, 3, a|b|c, func(w *world) {
		w.hosts[2].Core.SetPromised(10)
		w.hosts[2].Disk.Promised = 10
		w.still = c
		w.form(a | b | c)
		w.run(nil)
		w.still, w.slow = 0, c
		for range 5000 {
			w.move()
		}
		for number := range w.epochs {
			if number > 2 && number < 10 {
				t.Errorf("epoch %d was opened, though c had promised 10 and said so", number)
			}
		}
	})
}

// TestFetchedBeforeDelivered: c has lost its disk, and fetches entries that the group delivers to it later.
func TestFetchedBeforeDelivered(t *testing.T) {
	play(t, 3, a|b|c, func(w *world) {
		w.crash(2, true)
		w.boot(2)
		w.unheard = [maxSites]sites{c, c, a | b} // so the first answer to c has the new entries, too
		w.form(a | b | c)
		w.run(func() bool { return w.hosts[2].Core.OpenEpoch() != 0 })
		w.behind = c
		w.ask(3, 0)
		w.unheard = [maxSites]sites{}
		w.run(nil)
		w.behind = 0
		w.run(nil)
	})
}

// TestAllAreSlow: all disks are slow, and no replica has the entries that all of them had no room for. Then a
// new epoch must begin, in which they are given again.
func TestAllAreSlow(t *testing.T) {
	w := newWorld(1, 3, a|b|c, false, true)
	w.tight = a | b | c
	w.restartWith(a | b | c)
	w.form(a | b | c)
	w.quiet("at first")
	w.dry = a | b | c
	w.ask(30, 0)
	w.dry = 0
	w.quiet("in the end")
	if w.wrong != "" || w.judge.Answered < 30 {
		t.Errorf("%d of 30 are answered: %s", w.judge.Answered, w.wrong)
	}
}

// TestHalfACopy: a was away when b and c accepted a command. Then c loses its disk, and has fetched a part of
// the log when it crashes again. It must not make a majority with a, which lacks the command, too.
func TestHalfACopy(t *testing.T) {
	play(t, 3, a|b|c, func(w *world) {
		w.ask(10, 1)
		w.still = a
		w.form(b | c)
		w.ask(1, 1)

		w.crash(2, true)
		w.boot(2)
		w.still = 0
		w.unheard[0] = b | c
		w.form(a | b | c)
		w.run(func() bool { return len(w.hosts[2].Disk.Log) > 0 })
		w.still = a | b
		w.unheard[2] = a | b
		w.run(nil)

		w.restartWith(c)
		w.unheard = [maxSites]sites{}
		w.still = b
		w.form(a | c)
		w.run(nil)
	})
}

// TestStrayService: d is a service of its own with the same name, which began while d was alone. It has an epoch again before the others,
// whose disks are slower. That ends none of them.
func TestStrayService(t *testing.T) {
	w := newWorld(1, 4, a|b|c, false, true)
	w.form(a | b | c | d)
	w.quiet("at first")
	w.stray(3)
	w.form(d)
	w.run(nil)
	w.dry = a | b | c
	w.form(a | b | c | d)
	w.run(nil)
	w.dry = 0
	w.ask(1, 0)
	if w.wrong != "" || w.judge.Answered != 1 {
		t.Errorf("%d answered, %s", w.judge.Answered, w.wrong)
	}
}

// TestNewcomerBetweenServices: c and d are a service of their own with the same name, and have epochs with the same numbers. A new replica
// without a list of voters joins one of the two services, and takes nothing from the other.
func TestNewcomerBetweenServices(t *testing.T) {
	for seed := range uint64(60) {
		w := newWorld(seed, 5, a|b, false, true)
		for i := 2; i < 4; i++ {
			w.crash(i, false)
			w.hosts[i].Disk, w.hosts[i].Judge = trial.Disk{}, &w.other
			w.founders = c | d
			w.boot(i)
		}
		w.strays = c | d
		w.crash(4, false)
		w.form(a | b)
		w.form(c | d)
		w.run(nil)
		w.founders = 0
		w.boot(4)
		w.strays |= e // it may join the other service, whose epochs are not compared with those here
		w.form(a | b | c | d | e)
		for steps := 0; w.wrong == ""; steps++ {
			if steps < 600 && steps%20 == 0 {
				w.submit(w.judge.NewOp(nil, 1), 0)
				w.submit(w.other.NewOp(nil, 1), 2)
			}
			if !w.move() && steps > 600 {
				break
			}
			if w.hosts[4].Core.Head().Lineage == w.hosts[2].Core.Head().Lineage { // it has chosen, and has applied nothing yet
				w.hosts[4].Judge = &w.other
			}
		}
		if w.wrong != "" || w.judge.Answered != 30 || w.other.Answered != 30 {
			for _, l := range w.lines {
				t.Log(l)
			}
			t.Fatalf("seed %d: %d and %d answered, %s", seed, w.judge.Answered, w.other.Answered, w.wrong)
		}
	}
}

// When an epoch opens, a sends more commands again than any replica has room for. So b can never close the gap to the
// newest entries, and must accept those that a has. Otherwise nothing is committed, and each epoch repeats the burst.
func TestVoterBehindABurstAcceptsWhatItHasFetched(t *testing.T) {
	for seed := range uint64(10) {
		w := newWorld(seed, 3, a|b, false, false)
		w.tight = a | b | c
		w.restartWith(a | b | c)
		w.form(a | b)
		w.run(nil)
		w.still = b
		w.ask(60, 0)
		w.restartWith(b)
		before := w.hosts[0].Core.Head().Committed

		w.still = 0
		w.unheard[1] = a
		w.form(a | b)
		epoch := w.hosts[0].Core.OpenEpoch()
		w.run(func() bool { return w.hosts[0].Core.OpenEpoch() > epoch })
		w.dry = a
		w.run(nil)
		w.dry = 0
		w.unheard[1] = 0
		w.run(nil)
		w.expect(w.hosts[0].Core.Head().Committed > before, "the epoch commits nothing")
		w.settle(a|b|c, "in the end")
		if w.wrong != "" {
			t.Fatalf("seed %d: %s", seed, w.wrong)
		}
	}
}
