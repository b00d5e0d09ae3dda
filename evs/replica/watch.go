package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// warnAfterSeconds is how long the service may answer nothing before the log says so.
const warnAfterSeconds = 3

// watch looks at the replica once a second. It logs why the service answers no commands, when it answers again, that the disk hangs or clocks are wrong,
// why the replica does not catch up, which other histories there are, and why it has ended.
func (r *Replica) watch() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	log, hangs, clocks, plan := r.log, false, clockLog{}, switchSnapshot{}
	spoolWarned := false
	var catchUp catchUpLog
	var histories historyLog
	var problems problemLog
	var archive archiveLog
	for {
		select {
		case <-tick.C:
		case <-r.stopped.Done():
			if err := r.Wait(r.stopped); errors.Is(err, ErrStopped) {
				log.Info("the replica has ended", "why", err)
			} else if err != ErrClosed { // not by the program
				log.Error("the replica has ended", "why", err)
			}
			return
		}
		sample, ready := r.driver.sample(r.disk.busySeconds())
		r.machine.snapshotAfterSwitch(&plan, &sample, ready)
		s := r.Status()
		r.machine.tickKeeper(&s)
		if !isSoleVoter(&s) {
			r.store.overridden.clear() // If this fails, it is repeated in a second.
		}
		if hung := s.DiskSeconds >= diskHangSeconds; hung != hangs {
			if hangs = hung; hung {
				log.Warn("the disk does not finish a write; the service goes on as long as a majority of the voters has disks that write", "seconds", s.DiskSeconds)
			} else {
				log.Info("the disk writes again")
			}
		}
		if sample.SpoolLimit > 0 && !spoolWarned {
			log.Warn("the log that waits for the state machine has reached its limit, so the replica may have to restore "+
				"another snapshot; raise Options.LogBytes, or lower the load", "limit_bytes", sample.SpoolLimit)
		}
		spoolWarned = sample.SpoolLimit > 0 || spoolWarned && s.CatchingUp
		histories.note(log, &s, sample.OtherHistories)
		clocks.note(log, &s)
		archive.note(log, s.ArchiveProblem)
		catchUp.note(log, &sample, s.Applied)
		problems.note(log, s.Problem, r.driver.currentOutage() != "")
	}
}

// problemLog logs each Status.Problem once, when it has lasted for some seconds, and logs its end.
type problemLog struct {
	last, logged string
	seconds      int  // for how long the problem has been last
	outage       bool // whether the log says that the service answers no commands
}

// note is called once a second. outage is false if the replica is only behind.
func (l *problemLog) note(log *slog.Logger, problem string, outage bool) {
	l.seconds++
	if problem != l.last {
		l.last = problem
		l.seconds = 0
	}
	if problem == l.logged || problem != "" && l.seconds < warnAfterSeconds {
		return
	}
	l.logged = problem
	switch {
	case problem == "" && l.outage:
		log.Info("the service answers again")
		l.outage = false
	case problem == "":
		log.Info("the replica is ready again")
	case outage:
		log.Warn("the service answers no commands", "why", problem)
		l.outage = true
	default:
		log.Warn("the replica is not ready", "why", problem)
	}
}

// clockLog logs each problem of the clocks once, when it has lasted for some seconds, and logs its end.
type clockLog struct {
	last, logged string // what is wrong, without the figures, which change all the time
	seconds      int
}

// note is called once a second.
func (l *clockLog) note(log *slog.Logger, s *Status) {
	var what string
	if s.Problem != "" && s.ClockProblem == "" {
		what = l.logged // the replica may hear too few clocks to tell
	} else if s.ClockProblem != "" {
		what = fmt.Sprint(s.WrongClocks, s.TimeAhead > 0)
	}
	if l.seconds++; what != l.last {
		l.last, l.seconds = what, 1
	}
	if what == l.logged || l.seconds < warnAfterSeconds {
		return
	}
	switch l.logged = what; {
	case what == "":
		log.Info("the clocks and the agreed time are within a second again")
	case len(s.WrongClocks) == 0:
		log.Warn("the agreed time is ahead of the clocks; timers take longer, and calendar deadlines come early",
			"why", s.ClockProblem)
	default:
		log.Warn("some clocks differ by more than a second; synchronize the clocks of the voters",
			"processors", s.WrongClocks, "why", s.ClockProblem)
	}
}
