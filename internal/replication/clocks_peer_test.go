package replication_test

import (
	"testing"
	"time"
)

// backlog queues the unordered messages for site A.
type backlog struct {
	*world
	queue []queued
	slack time.Duration // how much older than usual a time may be
}

type queued struct {
	*message
	since int64
}

const backlogStep = 50e6

// step lets some time pass, and delivers the messages that have waited for a delay.
func (l *backlog) step(delay int64) {
	l.unheard[0] = b | c
	l.pass(backlogStep)
	l.run(nil)
	bag := &l.procs[0].in.bag[0]
	for _, m := range *bag {
		l.queue = append(l.queue, queued{m, l.now})
	}
	*bag = nil
	for len(l.queue) > 0 && l.now-l.queue[0].since >= delay {
		l.give(0, l.queue[0].message)
		l.queue = l.queue[1:]
		l.expectTimelyStamp(l.slack)
	}
	l.run(nil)
}

// expectTimelyStamp checks the time that A would give to a batch.
func (w *world) expectTimelyStamp(slack time.Duration) {
	if stamp := w.hosts[0].Core.Stamp(); stamp != 0 {
		early := time.Duration(w.judge.Time() - stamp)
		w.expect(early >= 0 && early <= 500*time.Millisecond+slack, "a command gets a time %v before its call", early)
	}
}

func TestBatchWaitsForATimestamp(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.now += 30e9
		w.expect(w.hosts[0].Core.Ready(), "the replica already knows that its readings have expired")
		entries := len(w.judge.Entries)
		w.unheard[0] = b | c
		w.ask(2, 0)
		w.expect(w.hosts[1].Core.Status().Last == uint64(entries), "a batch is sent without a timestamp")
		w.restart(2)
		w.run(nil)
		w.expect(w.hosts[1].Core.Status().Last == uint64(entries+1), "a new epoch has more than its Open")
		w.unheard[0] = 0
		w.quiet("with new readings")
		w.expect(w.hosts[0].Core.Status().Time == w.judge.Time(), "the commands have an old time")
	})
}

func TestBatchHasATimestampBeforeItsReplicaAppliesTheSwitch(t *testing.T) {
	playVersions(t, []int{1, 1, 0}, func(w *world) {
		w.stuck = b
		w.install(2, w.hosts[0].Versions)
		w.wait(3e9)
		w.expect(w.hosts[0].Core.Status().Version == 1 && w.hosts[1].Core.Status().Version == 0, "B is not behind the Switch")
		w.ask(1, 1)
		w.expect(w.hosts[0].Core.Status().Time == w.judge.Time(), "the command has an old time")
	})
}

func TestLateHellosGiveNoOldTime(t *testing.T) {
	// Each function returns the delay at a time. While the delay grows as fast as the time, nothing arrives.
	delays := map[string]func(at int64) int64{
		"a pause":                   func(at int64) int64 { return min(at, max(0, 100*(3e9-at))) },
		"a backlog that drains":     func(at int64) int64 { return min(at, max(0, 6e9-at)) },
		"a backlog that lasts":      func(at int64) int64 { return min(at, 2e9) },
		"a backlog that grows":      func(at int64) int64 { return at / 5 },
		"a backlog that comes back": func(at int64) int64 { return at % 3e9 / 2 },
	}
	for name, delay := range delays {
		t.Run(name, func(t *testing.T) {
			playVersions(t, []int{1, 1, 1}, func(w *world) {
				l := backlog{world: w}
				for at := int64(0); at < 9500e6; at += backlogStep {
					l.step(delay(at))
				}
				w.expect(w.hosts[0].Core.Ready(), "the replica does not serve: %s", w.hosts[0].Core.Status().Problem)
			})
		})
	}
}

// A replica that has just started knows no timely Hello, so only its own clock and a round trip tell the delay.
func TestStartInABacklogGivesNoOldTime(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.unheard[0] = b | c
		w.restart(0)
		l := backlog{world: w}
		for at := int64(0); at < 9500e6; at += backlogStep {
			l.step(2e9)
		}
		w.expect(w.hosts[0].Core.Stamp() != 0, "the replica has no time: %s", w.hosts[0].Core.Status().Problem)
	})
}

// The round trip exceeds the delay, so a replica that added all of it would fire the running timers early.
func TestStartInABacklogWithAWrongClockGivesNoFutureTime(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.hosts[0].Skew = hour
		w.unheard[0] = b | c
		w.restart(0)
		l := backlog{world: w, slack: 2 * time.Second}
		for at := int64(0); at < 9500e6; at += backlogStep {
			l.step(2e9)
		}
		w.expect(w.hosts[0].Core.Stamp() != 0, "the replica has no time: %s", w.hosts[0].Core.Status().Problem)
	})
}

// After a pause, replies overtake the old Hellos. The replica's own clock may be wrong, or it may have just started.
func TestRetransmittedHellosGiveNoOldTime(t *testing.T) {
	for _, start := range []struct{ skew, heard int64 }{{0, 0}, {0, 1e9}, {hour, 1e9}, {-hour, 1e9}} {
		playVersions(t, []int{1, 1, 1}, func(w *world) {
			w.hosts[0].Skew = start.skew
			w.restart(0)
			if start.heard > 0 {
				w.wait(start.heard)
			}
			l := backlog{world: w}
			for range 60 {
				l.step(hour)
			}
			w.unheard[0] = 0
			for _, m := range l.queue {
				w.pass(20e6)
				w.give(0, m.message)
				w.run(nil)
				w.expectTimelyStamp(0)
			}
			w.expect(w.hosts[0].Core.Ready(), "the replica does not serve: %s", w.hosts[0].Core.Status().Problem)
		})
	}
}

func TestClocksThatAreSetBackCountWithoutAnOutage(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.hosts[1].Skew = -hour
		w.hosts[2].Skew = -hour
		for range 40 {
			w.pass(backlogStep)
			w.run(nil)
			w.expect(w.hosts[0].Core.Ready(), "the replica does not serve")
		}
		w.expectClocks(0, time.Hour, "processors 1 differ", 1)
	})
}

func TestShortWaitOfHellosGivesNoOldTime(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		l := backlog{world: w}
		for range 10 {
			l.step(0)
		}
		for range 8 {
			l.step(hour)
		}
		for _, m := range l.queue {
			w.give(0, m.message)
			w.run(nil)
			early := time.Duration(w.judge.Time() - w.hosts[0].Core.Stamp())
			w.expect(early >= 0 && early <= 2*time.Millisecond, "a command gets a time %v before its call", early)
		}
		w.expect(len(l.queue) > 0, "no Hello has waited")
	})
}
