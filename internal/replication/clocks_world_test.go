package replication_test

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	hour = 3600e9
	day  = 24 * hour
)

// skew sets how far the clocks of some sites are ahead, and lets the Hellos tell it.
func (w *world) skew(set sites, ahead int64) {
	for i := range w.n {
		if set.has(i) {
			w.hosts[i].Skew = ahead
		}
	}
	w.wait(1e9)
}

// expectClocks checks what a replica says about the clocks.
func (w *world) expectClocks(at int, ahead time.Duration, text string, wrong ...uint32) {
	s := w.hosts[at].Core.Status()
	ok := s.TimeAhead.Round(time.Minute) == ahead && slices.Equal(s.WrongClocks, wrong) && s.Problem == ""
	w.expect(ok && strings.Contains(s.ClockProblem, text) && (text == "") == (s.ClockProblem == ""),
		"%s has %+v and the problem %q, want %v, %v and %q", name(at), s.ClockStatus, s.Problem, ahead, wrong, text)
}

// expectAlarm sets an alarm of at most 0.4 s, which must fire without any further command, and at most 11% late.
func (w *world) expectAlarm(at int) {
	w.wait(1e9)
	for w.hosts[at].Alarm() == 0 && w.wrong == "" {
		w.ask(1, at)
	}
	due := w.now + (w.hosts[at].Alarm()-w.hosts[at].Core.Status().Time)*10/9 + 2
	for w.hosts[at].Alarm() != 0 && w.now <= due && w.tick() {
		w.run(nil)
	}
	w.expect(w.now <= due, "the alarm at %s is %d ns late, or has not fired", name(at), w.now-due)
}

// lead brings the agreed time a day ahead of the clocks. Programs that have just started cannot know of a jump.
func (w *world) lead() {
	w.judge.MayRunAhead, w.hosts[0].Skew, w.hosts[1].Skew = true, day, day
	w.restart(0)
	w.restart(1)
	w.wait(2e9)
	w.expect(w.timeAt(2) == day, "the time does not follow a majority of the clocks")
	w.skew(a|b, 0)
}

func TestOneWrongClockIsNamedAndIgnored(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.hosts[0].Skew = hour
		w.restart(0)
		for skew, text := range map[int64]string{hour: "1h0m0s at 1, 0s at 2", -hour: "-1h0m0s at 1, 0s at 2"} {
			w.skew(a, skew)
			w.expect(w.timeAt(0) == 0, "a clock that is off by %d moves the time", skew)
			w.expectClocks(1, 0, text, 1)
		}
	})
}

func TestShortJumpOfAMajorityIsWithheld(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.skew(a|b, day)
		w.expectAlarm(0)
		w.expect(w.timeAt(0) == 0, "the time follows the jump")
		w.expectClocks(0, 0, "processor 1 has jumped 24h0m0s ahead, which counts if it lasts for another 4m5", 1)
		w.skew(a|b, 0)
		w.expectClocks(0, 0, "")
	})
}

func TestLastingJumpCountsAfterFiveMinutes(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.skew(a|b|c, hour)
		w.wait(298e9)
		w.expect(w.timeAt(0) == 0, "the jump counts too early")
		w.judge.MayRunAhead = true
		w.wait(2e9)
		w.expect(w.timeAt(0) == hour, "the jump does not count")
		w.expectClocks(0, 0, "")
	})
}

func TestCorrectedClockCountsAtOnce(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.hosts[0].Skew = -hour
		w.restart(0)
		w.wait(1e9)
		w.skew(a, 0)
		w.expectClocks(0, 0, "")

		w.skew(a|b|c, -hour)
		w.wait(60e9)
		w.skew(a|b|c, 0)
		w.expect(w.timeAt(0) == 0, "the clocks are where they were, and the time is not")
	})
}

func TestTimersGoOnWhileTheTimeIsAhead(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.lead()
		for i := range w.n {
			w.expectAlarm(i)
			w.expectClocks(i, 24*time.Hour, "runs 10% slower")
		}
		before := w.timeAt(0)
		w.wait(20e9)
		lost := before - w.timeAt(1)
		w.expect(lost > 1.5e9 && lost < 2.5e9, "the lead shrinks by %d ns in 20 s", lost)
	})
}

func TestTimeContinuesWhenAllRestartDuringALead(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.lead()
		last := w.timeAt(0) + w.judge.Time()
		w.restartWith(a | b | c)
		w.now += hour
		w.form(a | b | c)
		w.wait(1e9)
		gain := w.timeAt(0) + w.judge.Time() - last
		w.expect(gain > 0 && gain < 2e9, "the time has gained %d ns", gain)
		w.expectAlarm(2)
	})
}

func TestSlowClockAndDeadVoterStopNoTimer(t *testing.T) {
	playVersions(t, []int{1, 1, 1}, func(w *world) {
		w.skew(a, -hour)
		w.ask(1, 0)
		w.crash(1, false)
		w.form(w.up())
		w.expectAlarm(0)
		w.expectAlarm(2)
		w.expectClocks(2, time.Hour, "unknown which clock is right", 1, 3)

		w.wait(30e9)
		w.boot(1)
		w.form(w.up())
		w.wait(1e9)
		w.expect(w.timeAt(2) == 0, "the time does not rejoin the clocks") // the judge notices if it is ahead
		w.expectClocks(2, 0, "processors 1 differ", 1)
	})
}
