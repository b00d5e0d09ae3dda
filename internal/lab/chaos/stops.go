package chaos

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"stampede/evs"
	"stampede/internal/verify/diagnosis"
)

// This file checks that an orderly stop loses no successful send. The traces alone cannot show that, because the
// client of a daemon that stops looks like one that has failed.

// A stop is a SIGTERM to one life of a processor.
type stop struct {
	host, life int   // life counts from 0
	at         int64 // wall clock, ns
}

// A send is a send event of a trace.
type send struct {
	number uint64
	at     int64
}

// lossWarning matches the warnings by which a daemon or a node says that its last messages may not have arrived.
var lossWarning = regexp.MustCompile(`level=WARN msg=(left |".*(may lack the last ones|may be lost))`)

// silentStops returns the stops before end after which the log has no warning of a loss.
func (c *cluster) silentStops(end int64) (all []stop, err error) {
	for _, h := range c.hosts[1:] {
		for _, s := range h.stops {
			log, err := os.ReadFile(c.logFile(h, s.life))
			if err != nil {
				return nil, err
			}
			if s.at < end && !lossWarning.Match(log) {
				all = append(all, s)
			}
		}
	}
	return all, nil
}

// checkStops returns an error if a host lacks the last successful send before a stop, although it was in touch with the
// stopping host. The checker of the traces finds gaps before that message. judged counts the stops that had such a host.
func checkStops(o *Options, stops []stop, done []Done, all []history, claims []logged) (judged int, err error) {
	if len(all) == 0 { // The traces could not be read.
		return 0, nil
	}
	for _, s := range stops {
		sender := all[s.host-1].lives[s.life]
		witnessed := false
		for _, h := range all {
			for _, l := range h.lives {
				with, ok := l.membership(s.host, s.at)
				got := l.highest[sender.self] // It is 0 if the member was an earlier life.
				if !ok || h.host == s.host || got == 0 || sender.succeeded.at <= with.from ||
					mayBeParted(o, s.host, h.host, window{s.at, with.to}, done, claims) {
					continue
				}
				witnessed = true
				if got < sender.succeeded.number {
					return judged, failure{fmt.Errorf("host %d has stopped at %s without a warning, and host %d has only %d of the %d messages whose sends had succeeded",
						s.host, time.Unix(0, s.at).Format("15:04:05.000"), h.host, got, sender.succeeded.number)}
				}
			}
		}
		if witnessed {
			judged++
		}
	}
	return judged, nil
}

// membership returns the time from the last change before at to the first regular configuration without a host. ok is
// false unless the host was a member of a regular configuration at that time, and the life has seen it go.
func (l *life) membership(host int, at int64) (w window, ok bool) {
	for _, c := range l.changes {
		isMember := slices.Contains(c.members, uint32(host))
		switch {
		case c.at <= at:
			w.from = c.at
			ok = isMember && !c.transitional
		case !isMember && !c.transitional:
			w.to = c.at
			return w, ok
		}
	}
	return w, false
}

// mayBeParted reports whether a fault or a busy machine may have parted a stopping host from another one during a window.
// The stopping one then leaves a configuration of its own, and rightly does not warn.
func mayBeParted(o *Options, stopping, other int, w window, done []Done, claims []logged) bool {
	// A disturbance can part hosts some time after its end.
	wide := window{w.from - int64(6*cmp.Or(o.Detect, evs.DefaultFailureTimeout)), w.to}
	parts := func(d Done) bool {
		switch d.Kind {
		case Leave:
			return d.during(w) && slices.Contains(d.Hosts, other)
		case Kill, Sequencer, Restarts, Forget:
			return d.during(w) && d.separates(stopping, other, 0)
		}
		return d.during(wide) && d.separates(stopping, other, 0)
	}
	silent := func(l logged) bool {
		return l.Kind != diagnosis.Starved && (l.showsStop(stopping, wide) || l.showsStop(other, wide))
	}
	return slices.ContainsFunc(done, parts) || slices.ContainsFunc(claims, silent)
}
