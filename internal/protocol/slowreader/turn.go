package slowreader

import (
	"slices"

	"stampede/wire"
)

// A Turn has the places of a sender in the lines of some gates. It serves one call at a time. A call that gives up leaves
// its turn to the sender's next one, because a program that tries again would otherwise never pass a flood. The zero
// value has no places.
//
// A granted place that nobody uses needs no timeout. It holds the credit of one message, as that message would have done,
// and it ends with its gate when the reader has caught up.
type Turn struct {
	places   []*place
	waiting  int  // number of places that the present message needs, and that are in line
	hasMoved bool // whether a place has ceased to wait since the last call of TakeMoved
}

// A place is that of a turn at one gate.
type place struct {
	gate     *gate
	turn     *Turn
	size     int // bytes that it reserves when it is granted
	state    placeState
	isTry    bool // whether a call that cannot wait has taken it
	isNeeded bool // whether the turn's present message must pass this gate
}

type placeState uint8

const (
	inLine  placeState = iota
	granted            // The gate has reserved credit for it.
	void               // It was used or given up, or the gate has dismissed it.
)

// IsReady reports whether the last message that was given to Ask may ask again.
func (u *Turn) IsReady() bool { return u.waiting == 0 }

// IsEmpty reports whether the turn has no places.
func (u *Turn) IsEmpty() bool { return len(u.places) == 0 }

// IsInLine reports whether some place waits, even if only an earlier message has needed it.
func (u *Turn) IsInLine() bool {
	return slices.ContainsFunc(u.places, func(p *place) bool { return p.state == inLine })
}

// TakeMoved reports whether some place has ceased to wait since the last call.
func (u *Turn) TakeMoved() (hasMoved bool) {
	hasMoved = u.hasMoved
	u.hasMoved = false
	return hasMoved
}

// AppendAwaited appends the readers for which the present message waits.
func (u *Turn) AppendAwaited(readers []ID) []ID {
	for _, p := range u.places {
		if p.isNeeded && p.state == inLine {
			readers = append(readers, p.gate.reader)
		}
	}
	return readers
}

// Distinct sorts readers, and removes repetitions.
func Distinct(readers []ID) []ID {
	slices.SortFunc(readers, compareIDs)
	return slices.Compact(readers)
}

// A Message is what the gates need to know of one.
type Message struct {
	Groups []wire.Group
	Size   int
	IsTry  bool // whether its call cannot wait
}

func (m *Message) cost() int { return m.Size + wire.MessageOverhead }

// admits reports whether a message needs no place at the gate.
func (t *gate) admits(m *Message) bool { return t.credit > 0 || m.IsTry && m.cost() <= t.allowance }

// Admits reports whether a message may be sent without a turn.
func (g *Gates) Admits(m *Message) bool {
	return !slices.ContainsFunc(g.lookUp(m.Groups), func(t *gate) bool { return !t.admits(m) })
}

// Ask reports whether a message may be sent with a turn. If not, the turn gets a place at each of the message's gates, so that
// the message does not lose one reader's credit while it waits for that of another.
func (g *Gates) Ask(m *Message, u *Turn) bool {
	gates := g.find(m.Groups)
	u.places = slices.DeleteFunc(u.places, func(p *place) bool { return p.state == void || p.gate.isGone })
	for _, p := range u.places {
		p.isNeeded = p.gate.found == g.searches
		if p.isNeeded {
			p.gate.place = p
		}
	}
	mustWait := slices.ContainsFunc(gates, func(t *gate) bool {
		return !t.admits(m) && (t.place == nil || t.place.state == inLine)
	})
	u.waiting = 0
	for _, t := range gates {
		p := t.place
		t.place = nil
		switch {
		case p == nil && mustWait:
			g.enqueue(&place{gate: t, turn: u, size: m.cost(), isTry: m.IsTry, isNeeded: true})
		case p != nil && p.state == inLine:
			u.waiting++
		}
	}
	return !mustWait
}

// enqueue gives a turn a new place, at the end of a line.
func (g *Gates) enqueue(p *place) {
	t, u := p.gate, p.turn
	u.places = append(u.places, p)
	if t.credit > 0 {
		t.reserve(p)
		return
	}
	if len(t.line) == 0 {
		t.waits.since = g.now
	}
	t.line = append(t.line, p)
	u.waiting++
}

// reserve grants a place.
func (t *gate) reserve(p *place) {
	p.state = granted
	t.credit -= p.size
	t.reserved += p.size
}

// grant gives a gate's credit to its line, oldest first.
func (g *Gates) grant(t *gate) {
	for t.credit > 0 && len(t.line) > 0 {
		p := t.line[0]
		g.dequeue(p)
		t.reserve(p)
		if !p.isTry {
			t.allowance = min(t.allowance+p.size, maxAllowance)
		}
	}
}

// dismiss empties the line of a gate.
func (g *Gates) dismiss(t *gate) {
	for len(t.line) > 0 {
		g.dequeue(t.line[0])
	}
}

// dequeue takes a place out of its line, and leaves it void.
func (g *Gates) dequeue(p *place) {
	t, u := p.gate, p.turn
	if t.line[0] == p { // Moving the others would make a long line take quadratic time.
		t.line[0] = nil
		t.line = t.line[1:]
	} else {
		t.line = without(t.line, p)
	}
	if len(t.line) == 0 {
		t.waits.total += g.now - t.waits.since
	}
	p.state = void
	if p.isNeeded {
		u.waiting--
	}
	u.hasMoved = true
	g.hasMoved = true
}

// Spend notes a message that the send queue has accepted. If it has a turn, that loses its places at the message's gates.
func (g *Gates) Spend(m *Message, number uint64, u *Turn) {
	for _, t := range g.lookUp(m.Groups) {
		if m.IsTry && t.credit <= 0 {
			t.allowance = max(t.allowance-m.cost(), 0)
		}
		t.spend(number, m.cost())
	}
	if u != nil {
		g.giveUp(u, func(p *place) bool { return p.isNeeded })
	}
}

// End gives up all places of a turn.
func (g *Gates) End(u *Turn) { g.giveUp(u, func(*place) bool { return true }) }

// giveUp removes those places of a turn for which a function is true, and passes their credit on.
func (g *Gates) giveUp(u *Turn, isOver func(*place) bool) {
	u.places = slices.DeleteFunc(u.places, func(p *place) bool {
		if !isOver(p) {
			return false
		}
		switch t := p.gate; p.state {
		case inLine:
			g.dequeue(p)
		case granted:
			t.credit += p.size
			t.reserved -= p.size
			g.grant(t)
		}
		return true
	})
}
