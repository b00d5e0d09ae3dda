package slowreader

import "slices"

// Senders also wait for a fast reader in a healthy flood. So a gate counts against its reader only in a period in which it
// has had a line for most of the time, and has passed less than the debt.

// Period is the time, in ns, between two calls of Gates.EndPeriod.
const Period = 1_000_000_000

// lastingPeriods keeps operators from being told of each short pause.
const lastingPeriods = 3

// waitTime measures how much a gate holds its senders back.
type waitTime struct {
	since int64 // time (ns) from which the present line counts
	total int64 // ns of this period in which the gate has had earlier lines
	sent  int   // bytes that have passed in this period
	score int   // periods that have counted against the reader, less the others; 0 to lastingPeriods
}

// EndPeriod returns a wait for each reader against which the period counts, sorted.
func (g *Gates) EndPeriod(now int64) (waits []Wait) {
	length := now - g.periodAt
	g.now, g.periodAt = now, now
	nearlyShut := g.nearlyShut()
	for _, t := range g.byReader {
		w := &t.waits
		if len(t.line) > 0 {
			w.total += g.now - w.since
		}
		score := max(w.score-1, 0)
		if (w.total > length/2 || nearlyShut[t]) && w.sent < t.debt {
			score = min(w.score+1, lastingPeriods)
			waits = append(waits, Wait{Reader: t.reader, Lasts: score == lastingPeriods})
		}
		*w = waitTime{since: g.now, score: score}
	}
	slices.SortFunc(waits, func(a, b Wait) int { return compareIDs(a.Reader, b.Reader) })
	return waits
}

// nearlyShut returns the gates that a waiting message has passed with less than a quarter of the window to spare. If two
// readers of a group have stopped, the messages wait only at the gate that has shut first. Operators must learn of both.
func (g *Gates) nearlyShut() map[*gate]bool {
	waiting := map[*Turn]bool{}
	for _, t := range g.byReader {
		for _, p := range t.line {
			waiting[p.turn] = true
		}
	}
	gates := map[*gate]bool{}
	for u := range waiting {
		for _, p := range u.places {
			if p.isNeeded && p.state == granted && p.gate.credit < p.gate.debt/3 {
				gates[p.gate] = true
			}
		}
	}
	return gates
}

// Awaited returns the readers for which some message waits now, sorted.
func (g *Gates) Awaited() (readers []ID) {
	for _, t := range g.byReader {
		if len(t.line) > 0 {
			readers = append(readers, t.reader)
		}
	}
	return Distinct(readers)
}
