package replication

import (
	"fmt"
	"slices"
	"strings"

	"stampede/internal/replication/model"
)

const (
	// The explorer goes on only from states with logs and paths up to these lengths.
	maxExploredEntries = 20
	maxExploredMoves   = 60
	// Each state that it goes on from must be replayed first, so several walks share that cost.
	walksPerState = 12
	movesPerWalk  = 4
	// A change of the voters adds as much to the cost of an example as this many moves, because few are allowed.
	changeCost = 4
	// Going on from an example makes its shape as common as seeing it this often.
	visitWeight = 4
)

// A path leads to a state: it has the last move, and the path to the state before it. nil is the empty path.
type path struct {
	before *path
	move   move
	length int
}

func (p *path) then(m move) *path {
	if p == nil {
		return &path{move: m, length: 1}
	}
	return &path{before: p, move: m, length: p.length + 1}
}

func (p *path) moves() []move {
	if p == nil {
		return nil
	}
	return append(p.before.moves(), p.move)
}

// An example is a state of some shape.
type example struct {
	path *path
	cost int // grows with the moves, entries and changes that the path has used
	seen int // how often the shape has occurred
}

type explorer struct {
	*setup
	dice          dice
	examples      map[shape]*example
	byScope       [scopes][]*example
	moves, states int
}

// A finding is a path that ends in a violation.
type finding struct {
	moves []move
	*violation
}

func newExplorer(s *setup, seed uint64) *explorer {
	return &explorer{setup: s, dice: newDice(seed), examples: map[shape]*example{}}
}

// run makes about this many moves. It returns the first finding, or nil.
func (x *explorer) run(moves int) (found *finding) {
	for x.moves < moves && found == nil {
		found = x.expand(x.choose())
	}
	return found
}

// choose returns the path to a rare or cheap example, or to a new service.
func (x *explorer) choose() *path {
	d := x.dice
	weighted := []scope{hostScope, pairScope, pairScope, clusterScope, clusterScope}
	list := x.byScope[weighted[d.IntN(len(weighted))]]
	if len(list) == 0 || d.oneIn(50) {
		voters := x.minVoters + d.IntN(x.size-x.minVoters+1)
		m := move{act: actFound, hosts: model.FirstHosts(voters), events: untilQuiet}
		if d.oneIn(4) { // Faults may also disturb the bootstrap.
			m.events = 0
		}
		return &path{move: m, length: 1}
	}
	score := func(e *example) int { return e.seen }
	if d.oneIn(4) {
		score = func(e *example) int { return e.cost }
	}
	best := list[d.IntN(len(list))]
	for range 1 << d.IntN(6) {
		if other := list[d.IntN(len(list))]; score(other) < score(best) {
			best = other
		}
	}
	best.seen += visitWeight
	return best.path
}

// expand checks that a state can heal, and makes some short walks from it.
func (x *explorer) expand(from *path) *finding {
	start, v := x.replay(from.moves())
	if v != nil {
		return &finding{from.moves(), v}
	}
	found := x.heal(start.fork(), from)
	for walks := 0; walks < walksPerState && found == nil; walks++ {
		found = x.walk(start.fork(), from)
	}
	return found
}

// replay makes moves in a new cluster.
func (x *explorer) replay(moves []move) (*cluster, *violation) {
	c := newCluster(x.setup)
	return c, violationOf(func() {
		for k := range moves {
			c.play(&moves[k], nil)
		}
		c.checkDrift()
	})
}

// heal checks the progress of some hosts that should suffice.
func (x *explorer) heal(c *cluster, from *path) *finding {
	m := move{act: actHeal, hosts: c.all(), events: untilQuiet, seed: x.dice.Uint64()}
	for range x.dice.IntN(3) * x.size {
		if fewer := m.hosts.Without(model.Host(x.dice.IntN(x.size))); c.suffice(fewer) {
			m.hosts = fewer
		}
	}
	v := violationOf(func() {
		c.play(&m, nil)
		c.checkDrift()
	})
	if v != nil {
		return &finding{from.then(m).moves(), v}
	}
	return nil
}

// walk makes random moves, and collects examples on the way.
func (x *explorer) walk(c *cluster, p *path) *finding {
	tracker := newShapeTracker(c)
	observe := func(events int, i model.Host) {
		x.states++
		tracker.update(c, i, func(s shape) { x.collect(s, c, p, events) })
	}
	v := violationOf(func() {
		for range movesPerWalk {
			x.moves++
			p = p.then(c.drawMove(x.dice, p.move.holds))
			c.play(&p.move, observe)
		}
		c.checkDrift()
	})
	if v != nil {
		return &finding{p.moves(), v}
	}
	return nil
}

// collect keeps the state after some events of a path's last move, if it is the first or cheapest example of its shape.
// Sometimes it keeps another one, because states of one shape can have different futures.
func (x *explorer) collect(s shape, c *cluster, p *path, events int) {
	entries := 0
	for i := range c.size {
		entries = max(entries, int(c.hosts[i].core.ledger.log.last().index))
	}
	if entries > maxExploredEntries || p.length > maxExploredMoves {
		return
	}
	cost := p.length + entries + changeCost*c.changes
	e := x.examples[s]
	if e != nil {
		e.seen++
		if cost >= e.cost && !x.dice.oneIn(2*e.seen) {
			return
		}
	}
	if !c.suffice(c.all()) {
		return
	}
	if e == nil {
		e = new(example)
		x.examples[s] = e
		x.byScope[s.scope] = append(x.byScope[s.scope], e)
	}
	e.cost = cost
	e.path = p.before.then(p.move)
	e.path.move.events = events
}

// shorten drops moves and holds as long as the same kind of violation remains.
func (x *explorer) shorten(f *finding) {
	d := x.dice
	for tries := 60 * len(f.moves); tries > 0 && len(f.moves) > 1; tries-- {
		moves := slices.Clone(f.moves)
		k := 1 + d.IntN(len(moves)-1)
		switch m := &moves[k]; d.IntN(6) {
		case 0, 1:
			moves = slices.Delete(moves, k, min(len(moves), k+1+d.IntN(3)))
		case 2:
			m.holds = holds{holdAll: m.holds[holdAll]}
		case 3:
			m.holds[d.IntN(holdSenders)] = 0
		case 4:
			m.events = untilQuiet
		case 5:
			m.seed = d.Uint64()
		}
		if _, v := x.replay(moves); v != nil && v.kind == f.kind {
			*f = finding{moves, v}
		}
	}
}

// report shortens a finding, and tells its moves in words, each with the hosts that it has changed.
func (x *explorer) report(f *finding) string {
	if _, v := x.replay(f.moves); v == nil {
		return fmt.Sprintf("%s\nA replay passes, so cloneCore is wrong, or a Core is not deterministic.", f.details)
	}
	x.shorten(f)
	var text strings.Builder
	fmt.Fprintf(&text, "%s: %s\n", f.kind, f.details)
	var told [model.MaxHosts]string
	for k, m := range f.moves {
		fmt.Fprintf(&text, "%2d. %v.\n", k+1, m)
		c, _ := x.replay(f.moves[:k+1])
		for i := range c.all().All {
			if now := c.hosts[i].String(); now != told[i] {
				told[i] = now
				fmt.Fprintf(&text, "      %v %s.\n", i, now)
			}
		}
	}
	return text.String()
}
