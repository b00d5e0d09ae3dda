package chaos

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"stampede/evs"
	"stampede/internal/verify/diagnosis"
)

// This file has the faults of one link of several. They leave each pair of hosts a link that works,
// so they must cause no configuration event.

// OfOneLink reports whether the fault happens to one link, and so needs several.
func (k Kind) OfOneLink() bool { return k >= Cable }

// LinkKinds returns the kinds of faults of one link.
func LinkKinds() []Kind { return Kinds()[Cable:] }

// onAllLinks returns the kind that does to all links what k does to one, or else k.
func (k Kind) onAllLinks() Kind {
	switch k {
	case LinkLoss:
		return Loss
	case LinkOneWay:
		return OneWay
	case LinkMulticast:
		return Multicast
	}
	return k
}

// flapTime is how long a link that flaps is down, and then up.
const flapTime = 200 * time.Millisecond

// The time after its fault's end in which a link may not work yet. The kernel asks for a neighbor's
// address once a second, and a processor tries as often to open a link that is closed.
const arpTime, reopenTime = 1200 * time.Millisecond, 3 * time.Second

// chooseLink sets the link of a fault so that another link works. usable has, for each link, the time
// from which it works again.
func chooseLink(chance *rand.Rand, f *Fault, usable []time.Duration) {
	link := chance.IntN(len(usable))
	if !slices.ContainsFunc(slices.Delete(slices.Clone(usable), link, link+1), func(t time.Duration) bool { return t <= f.At }) {
		link = (link + 1) % len(usable) // it has a fault already
	}
	recovery := arpTime
	if f.Kind == IfDown {
		recovery = reopenTime
	}
	f.On, usable[link] = link+1, max(usable[link], f.end()+recovery)
}

// applyToLink makes the cable, interface or switch of a fault what the present faults make of it together.
func (c *cluster) applyToLink(ctx context.Context, f *Fault) error {
	broken := func(kinds ...Kind) bool {
		return slices.ContainsFunc(c.present, func(o *Fault) bool {
			return slices.Contains(kinds, o.Kind) && o.On == f.On && slices.Equal(o.Hosts, f.Hosts)
		})
	}
	switch {
	case f.Kind == Switch && broken(Switch):
		return c.lab.StopSwitch(ctx, f.On)
	case f.Kind == Switch:
		return c.lab.StartSwitch(ctx, f.On)
	}
	h := c.hosts[f.Hosts[0]]
	switch k := &h.labHost.Links[f.On-1]; {
	case f.Kind == IfDown && (broken(IfDown) || h.downs > 0):
		return k.Down(ctx)
	case f.Kind == IfDown:
		return k.Up(ctx)
	case broken(Cable, Flap):
		return k.Unplug(ctx)
	default:
		return k.Plug(ctx)
	}
}

// checkSteady returns an error if a host has entered a configuration before end while there had been only faults of one link. The machine
// itself can stop a process for a while; excused is the number of events that follow such a stop.
func checkSteady(o *Options, done []Done, all []history, claims []logged, end int64) (excused int, err error) {
	if len(done) == 0 {
		return 0, nil
	}
	if i := slices.IndexFunc(done, func(d Done) bool { return !d.Kind.OfOneLink() }); i >= 0 {
		end = done[i].Began // from then on checkParted judges
	}
	detect := cmp.Or(o.Detect, evs.DefaultFailureTimeout)
	for i := range all {
		for _, c := range all[i].lives[0].changes {
			if c.transitional || c.at < done[0].Began || c.at >= end {
				continue
			}
			w := window{c.at - int64(10*detect), c.at} // long enough to part and to merge again
			stopped := slices.ContainsFunc(claims, func(l logged) bool {
				return (l.Kind == diagnosis.Stall || l.Kind == diagnosis.Starved) && w.from <= l.at && l.at <= w.to+int64(detect)
			}) || slices.ContainsFunc(all, func(p history) bool {
				pause, _, _ := longest(p.lives[0].sent, window{max(w.from, done[0].Began), w.to})
				return pause > detect/3+time.Duration(4*float64(time.Second)/o.Rate) // four guarantees may take turns
			})
			if !stopped {
				return excused, failure{fmt.Errorf("host %d has entered a configuration of %v at %s, although each pair of hosts had a link that worked",
					all[i].host, c.members, time.Unix(0, c.at).Format("15:04:05.000"))}
			}
			excused++
		}
	}
	return excused, nil
}
