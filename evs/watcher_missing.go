package evs

import (
	"fmt"
	"time"
)

// A host that is wrongly set up, or cut off, goes on alone. So the log has a warning when
// processors are missing, with the likely cause and what to do.

// These are the times for warnings about missing processors.
const (
	settleTime   = 2 * time.Second  // time for which the same processors must be missing before a warning
	warnInterval = 10 * time.Second // shortest interval between two warnings about missing processors
)

// settleBeacons is the number of beacon intervals for which a problem must last before a warning. Who hears whom
// spreads only with Beacons, so until then a sound contact can seem broken.
const settleBeacons = 4

// settleJoins is the number of join intervals that are added to settleBeacons. On a network
// that loses datagrams, two processors can need many Joins to confirm each other.
const settleJoins = 20

// absence decides when to warn of missing processors: once for each cause, when it has lasted for
// a while.
type absence struct {
	beacon, join time.Duration // the protocol's intervals between Beacon and between Join datagrams; longer ones delay a warning

	cause  string // text that identifies the present problem, such as why processors are missing; empty if there is none
	since  time.Time
	looked time.Time
	warned string // problem that the last warning was about; empty if there was no warning, or the problem is over
	at     time.Time
}

// look takes the present cause, and returns whether to warn of it, or whether the last one is over.
func (a *absence) look(now time.Time, cause string) (warn, over bool) {
	// After a pause of this host, the cause is stale, and nobody knows whether it has lasted.
	if cause != a.cause || now.Sub(a.looked) > watchInterval+settleTime {
		a.cause, a.since = cause, now
	}
	a.looked = now
	switch {
	case cause == a.warned || now.Sub(a.since) < max(settleTime, settleBeacons*a.beacon+settleJoins*a.join):
		return false, false
	case cause == "":
		a.warned = ""
		return false, true
	case now.Sub(a.at) < warnInterval:
		return false, false
	}
	a.warned, a.at = cause, now
	return true, false
}

// checkMissing warns of missing processors.
func (w *watcher) checkMissing(now time.Time) {
	s, c := w.stats.stats(), w.links.config.Load()
	// A program without a logger wants no warning if its settings name no way to other processors.
	meantAlone := c.Logger == nil && s.Expected == 0 && !c.Multicast.IsValid() && len(c.Peers)+len(c.PeerNames) == 0
	cause := ""
	if !s.isComplete() && !meantAlone {
		cause = s.Advice
	}
	for _, o := range s.Missing() {
		cause += fmt.Sprint(o.ID, o.Trouble)
	}
	what := "processors are missing"
	if s.Expected == 0 {
		what = "this processor is alone"
	}
	switch warn, over := w.missing.look(now, cause); {
	case warn:
		w.log.warn(what, "status", s.Summary(), "advice", s.Advice)
	case over:
		w.log.resolved("no processor is missing now", "status", s.Summary())
	}
}
