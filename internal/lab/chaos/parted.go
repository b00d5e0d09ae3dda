package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"stampede/evs"
	"stampede/internal/verify/diagnosis"
)

// checkParted returns an error if two healthy hosts were parted before end: no fault has touched
// either of them or their link, and both have kept running. The machine itself can stop a process
// for a while, which its trace shows. It can also stop only the thread of the processor, while
// the program goes on queueing messages. Only the claims in the logs show that.
func checkParted(o *Options, done []Done, all []history, claims []logged, end int64) error {
	detect := cmp.Or(o.Detect, evs.DefaultFailureTimeout)
	tolerated := detect / 3
	for i := range all {
		for _, l := range all[i].lives {
			for at, host := range l.departures {
				w := window{at - int64(6*detect), at}
				a, b := &all[i], &all[host-1]
				separates := func(d Done) bool { return d.during(w) && d.separates(a.host, b.host, tolerated) }
				stopped := func(l logged) bool { return l.showsStop(a.host, w) || l.showsStop(b.host, w) }
				if at < end && a.runs(w, tolerated) && b.runs(w, tolerated) && !slices.ContainsFunc(done, separates) && !slices.ContainsFunc(claims, stopped) {
					return failure{fmt.Errorf("host %d has gone on without host %d at %s, although both were running and heard each other",
						a.host, b.host, time.Unix(0, at).Format("15:04:05.000"))}
				}
			}
		}
	}
	return nil
}

// departures yields the time and the host for each member that a regular configuration lacks, and
// the one before it had.
func (l *life) departures(yield func(at int64, host int) bool) {
	var before []uint32
	for _, c := range l.changes {
		if c.transitional {
			continue
		}
		for _, id := range before {
			if !slices.Contains(c.members, id) && !yield(c.at, int(id)) {
				return
			}
		}
		before = c.members
	}
}

// runs reports whether one life of a host has sent messages during a whole window, without a
// longer pause than tolerated.
func (p *history) runs(w window, tolerated time.Duration) bool {
	return slices.ContainsFunc(p.lives, func(l *life) bool {
		pause, _, _ := longest(l.sent, w)
		return l.last >= w.to && pause <= tolerated
	})
}

// showsStop reports whether a claim, made in a window, says that the processor of a host has sent nothing or did not run.
func (l *logged) showsStop(host int, w window) bool {
	return l.about == host && w.from <= l.at && l.at <= w.to &&
		(l.Kind == diagnosis.Silence || l.Kind == diagnosis.Stall || l.Kind == diagnosis.Starved)
}

// during reports whether a fault was present at some time of a window.
func (d *Done) during(w window) bool { return d.Began <= w.to && (d.Ended == 0 || d.Ended >= w.from) }

// separates reports whether a fault can be a reason to part two hosts.
func (f *Fault) separates(a, b int, tolerated time.Duration) bool {
	hasOne := func(hosts []int) bool { return slices.Contains(hosts, a) != slices.Contains(hosts, b) }
	if f.Kind.OfOneLink() {
		return false
	}
	switch f.Kind {
	case Partition:
		return slices.ContainsFunc(f.Groups, hasOne)
	case OneWay:
		return hasOne(f.Hosts)
	case Link, Loss, Multicast, Power, Clock: // a third host may lose only one of the two, or the times of a trace are wrong
		return true
	case Pause: // the client of a daemon goes on sending, so its trace does not show the pause
		return f.Last > tolerated && hasOne(f.Hosts)
	}
	return hasOne(f.Hosts)
}
