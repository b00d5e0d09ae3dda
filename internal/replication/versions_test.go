package replication_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/replication/trial"
	"stampede/internal/testkit/testenv"
)

// TestVersionWorlds plays random worlds as TestWorlds does, in which programs are upgraded and downgraded, also in their revision, and one clock is wrong.
// Gateways keep commands in flight and move between replicas, followers read the output anywhere, and backups are restored.
func TestVersionWorlds(t *testing.T) {
	n := 100
	if os.Getenv(testenv.LongTests) == "1" {
		n = 4000
	}
	if *worldsFlag > 0 {
		n = *worldsFlag
	}
	var sum trial.Counts
	for seed := *seedFlag; seed < *seedFlag+uint64(n); seed++ {
		w := runVersions(seed, false)
		if w.wrong != "" {
			lines := runVersions(seed, true).lines
			t.Fatalf("seed %d: %s\n%s", seed, w.wrong, strings.Join(lines[max(0, len(lines)-60):], "\n"))
		}
		c := w.judge.Counts
		sum = trial.Counts{
			Pipelined: sum.Pipelined + c.Pipelined, Followed: sum.Followed + c.Followed, Alarms: sum.Alarms + c.Alarms,
			Switches: sum.Switches + c.Switches, Refusals: sum.Refusals + c.Refusals, Backups: sum.Backups + c.Backups, Ends: sum.Ends + c.Ends,
		}
	}
	t.Logf("%d worlds: %+v", n, sum)
	if n >= 100 && min(sum.Pipelined, sum.Followed, sum.Alarms, sum.Switches, sum.Backups, 4*sum.Refusals, 25*sum.Ends) < n { // the seeds decide this
		t.Errorf("the worlds have become too quiet to find anything: %+v", sum)
	}
}

// trueTime is the wall clock at the beginning of a world.
const trueTime = 1e18

// newVersionWorld returns a world with the voters A, B and C, whose programs have the versions up to those in tops.
func newVersionWorld(seed uint64, memory, verbose bool, tops ...int) *world {
	w := newWorld(seed, len(tops), a|b|c, memory, verbose)
	w.tight, w.judge.Time = 0, func() int64 { return trueTime + w.now }
	for i, top := range tops {
		w.hosts[i].MayEnd = func(err error) bool { return errors.Is(err, replication.ErrVersion) }
		w.install(i, replication.Versions{Max: top, Revision: replication.Revision})
	}
	return w
}

// install restarts a replica with another program.
func (w *world) install(i int, v replication.Versions) {
	w.say("%s gets the versions %v", name(i), v)
	if w.hosts[i].Versions = v; w.procs[i].up {
		w.restart(i)
	}
}

// pass lets some time pass, in which nothing is delivered.
func (w *world) pass(d int64) {
	w.now += d
	for i := range w.n {
		if w.procs[i].up {
			w.hosts[i].Core.Tick(w.now)
			w.touched(i)
		}
	}
}

// wait lets some time pass, in which everything happens at the replicas' deadlines.
func (w *world) wait(d int64) {
	w.run(nil)
	for end := w.now + d; w.now < end && w.wrong == "" && w.tick(); {
		w.run(nil)
	}
}

// sendAs lets a gateway send commands. It moves to a random replica if it has none.
func (w *world) sendAs(g *trial.Gateway, commands int) {
	if g.Host() == nil {
		g.Move(&w.hosts[w.r.upTo(w.n-1)], 0)
	}
	if h := g.Host(); h != nil {
		g.Send(commands, 1+w.r.upTo(2))
		w.touched(int(h.ID) - 1)
	}
}

func runVersions(seed uint64, verbose bool) *world {
	r := random(seed * 15485863)
	tops := make([]int, 3+r.upTo(1))
	for i := range tops {
		tops[i] = min(r.upTo(7), 1+r.upTo(1))
	}
	w := newVersionWorld(seed, r.one(5), verbose, tops...)
	if r.one(3) {
		w.install(r.upTo(w.n-1), replication.Versions{Max: 1})
	}
	w.changes = !w.memory && r.one(3)
	if skew := int64(r.upTo(2)-1) * 3600e9; !w.changes || skew < 0 { // a sole voter decides the time
		w.hosts[r.upTo(w.n-1)].Skew = skew
	}
	if w.form(w.up()); !r.one(4) {
		w.run(nil)
	}
	var gateways [2]trial.Gateway
	var followers [2]trial.Follower
	faults := []int{60, 150, 400}[r.upTo(2)]
	for steps := 500 + r.upTo(2000); w.step < steps && w.wrong == ""; w.step++ {
		i, g := r.upTo(w.n-1), &gateways[r.upTo(1)]
		switch h := &w.hosts[i]; {
		case r.one(faults):
			w.fault()
		case r.one(200):
			for i := range w.n {
				if !w.procs[i].up {
					w.boot(i)
				}
			}
			w.form(w.up())
			w.run(nil)
		case !r.one(6) || !w.procs[i].up:
			w.move()
		default:
			w.use(h, g, &followers[r.upTo(1)])
		}
	}
	for i := range w.n {
		w.hosts[i].Skew = 0
		w.install(i, trial.Latest)
	}
	w.settleVersions(gateways[:])
	return w
}

// use does one thing that users and operators do.
func (w *world) use(h *trial.Host, g *trial.Gateway, f *trial.Follower) {
	i := int(h.ID) - 1
	switch k := w.r.upTo(39); {
	case k < 12 && g.Unanswered() < 12:
		w.sendAs(g, 1+w.r.upTo(4))
	case k < 16:
		g.Move(h, w.r.upTo(2))
		w.sendAs(g, 0)
	case k < 22:
		f.Follow(h)
	case k < 27:
		w.issue()
	case k < 31:
		w.pass(int64(w.r.upTo(300e6)))
	case k < 33:
		h.Backup()
	case k < 35:
		h.Snapshot()
	case k == 35 && w.r.one(3):
		g.Retire()
	case k == 36 && w.changes:
		w.changeVoters(i)
	case k == 37 && h.Versions.Max < trial.TopVersion:
		w.install(i, replication.Versions{Max: h.Versions.Max + 1, Revision: min(replication.Revision, w.r.upTo(3))})
	case k == 38 && !w.memory && w.r.one(2):
		top := w.r.upTo(trial.TopVersion)
		w.install(i, replication.Versions{Min: w.r.upTo(top), Max: top, Revision: w.r.upTo(replication.Revision)})
	}
}

// settleVersions ends all faults. The service must reach the top version, answer the gateways,
// and run the last alarm.
func (w *world) settleVersions(gateways []trial.Gateway) {
	if w.wrong == "" {
		w.settle(1<<w.n-1, "all")
	}
	for i := 0; i < w.n && w.wrong == "" && w.memory; i++ { // a majority had to keep running so far
		w.restart(i)
		w.run(nil)
	}
	for range 3 { // retire, open, resend
		for k := range gateways {
			w.sendAs(&gateways[k], 0)
			w.run(nil)
		}
	}
	w.wait(1e9)
	if w.wrong == "" {
		w.quiet("in the end")
	}
	for k := range gateways {
		if n := gateways[k].Unanswered(); n > 0 {
			w.fail("gateway %d lacks %d answers", k, n)
		}
	}
	if v, alarm := w.judge.Version(), w.hosts[0].Alarm(); v != trial.TopVersion || alarm != 0 {
		w.fail("in the end the version is %d, and the alarm is at %d", v, alarm)
	}
}

// playVersions is like play, for programs with the versions up to those in tops.
func playVersions(t *testing.T, tops []int, story func(w *world)) {
	for seed := range uint64(5) {
		w := newVersionWorld(seed, false, true, tops...)
		w.form(w.up())
		w.run(nil)
		if story(w); w.wrong != "" {
			t.Fatalf("seed %d: %s\n%s", seed, w.wrong, strings.Join(w.lines, "\n"))
		}
	}
}

func (w *world) expect(ok bool, f string, a ...any) {
	if !ok {
		w.fail(f, a...)
	}
}

// timeAt gives a command to a replica, and returns how far the agreed time is ahead of the true time then.
func (w *world) timeAt(i int) int64 {
	w.ask(1, i)
	return w.hosts[i].Core.Status().Time - w.judge.Time()
}

// A missing voter and a replica that does not vote both hold the switch back, and are named.
func TestSwitchWaitsForAll(t *testing.T) {
	playVersions(t, []int{2, 2, 0, 0}, func(w *world) {
		holds := func(version int, ids ...uint32) {
			w.wait(1e9)
			s := w.hosts[1].Core.Status()
			w.expect(s.Version == version && slices.Equal(s.HeldBackBy, ids), "version %d is held back by %v, want %d and %v", s.Version, s.HeldBackBy, version, ids)
		}
		holds(0, 3, 4)
		w.install(2, replication.Versions{Max: 2})
		holds(0, 4)
		w.crash(2, false)
		w.form(w.up())
		w.install(3, replication.Versions{Max: 1})
		holds(0, 3, 4)
		w.boot(2)
		w.form(w.up())
		holds(1, 4)
	})
}

func TestAddedVoterNeedsTheVersion(t *testing.T) {
	playVersions(t, []int{1, 1, 1, 1}, func(w *world) {
		w.hosts[3].Versions = replication.Versions{}
		w.hosts[3].Frozen = true // it stores the log, and has not come to the Switch yet
		w.restart(3)
		w.run(nil)
		change := w.hosts[0].Core.ChangeVoters(w.now, []uint32{4}, nil)
		w.touched(0)
		w.wait(5e9)
		w.expect(change.Err != nil && strings.Contains(change.Err.Error(), "processor 4 does not offer version 1"), "the change ends with %v", change.Err)
	})
}

// A replica that hears no clocks holds its callers. Its own monotonic clock advances an old reading by a second at most.
func TestReadingsExpire(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.unheard[0] = b | c
		w.wait(1200e6)
		s := w.hosts[0].Core.Status()
		w.expect(!w.hosts[0].Core.Ready() && strings.Contains(s.Problem, "arrive late or not at all"), "without readings, the problem is %q", s.Problem)
	})
}

// The batch of a minority is applied later, with the time of the majority.
func TestResentBatchDoesNotLowerTheTime(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.form(a)
		w.form(b | c)
		w.ask(1, 0)
		w.wait(3e9)
		w.ask(1, 1)
		w.form(a | b | c)
		w.quiet("after the partition")
		w.expect(w.hosts[0].Core.Status().Time == w.judge.Time(), "the time has gone back")
	})
}

// After a cold start the overdue alarm fires once. A replay repeats the step, and writes nothing for it.
func TestAlarmAfterRestarts(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.ask(3, 0) // the third command sets the alarm
		w.restartWith(a | b | c)
		w.now += 3600e9
		w.form(a | b | c)
		w.wait(1e9)
		w.expect(w.judge.Alarms == 1, "the alarm has fired %d times", w.judge.Alarms)
		entries := len(w.judge.Entries)
		w.restart(0)
		w.wait(1e9)
		w.expect(len(w.judge.Entries) == entries+1, "a replay has added %d entries, want only Open", len(w.judge.Entries)-entries)
	})
}
