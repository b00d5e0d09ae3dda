package member

import (
	"fmt"

	"stampede/wire"
)

// The tests in package member_test drive package engine, which imports this one.
// The following is what they need to see of a processor beside its datagrams and
// events.

const (
	MaxPeers    = maxPeers
	MaxProblems = maxProblems
)

func (m *Machine) Phase() string                     { return m.phase.String() }
func (m *Machine) Seen() *wire.ConfigID              { return &m.current.seen }
func (m *Machine) RowVersion() uint32                { return m.hearing.row.version }
func (m *Machine) LoseTrains(now int64) (isNew bool) { return m.pathSizes.avoidTrains(now) }
func (m *Machine) NumPeers() int                     { return len(m.neighbours.list) }

// LongestRow returns the number of processors in the longest row that is kept.
func (m *Machine) LongestRow() (n int) {
	for _, p := range m.neighbours.list {
		n = max(n, len(p.row.hears))
	}
	return n
}

// Knows reports whether this processor hears another one, and knows that the
// other hears it.
func (m *Machine) Knows(now int64, id wire.ProcessorID) bool {
	p := m.neighbours.find(id)
	return p != nil && m.neighbours.isHeard(p, now) && listed(p.row.hears, m.cfg.Self.ID)
}

// Describe returns what a failed test shows of a processor.
func (m *Machine) Describe(now int64) string {
	return fmt.Sprintf("%v since %d ms, attempt %v %v, row %v, %+v",
		m.phase, (now-m.since)/1_000_000, m.formation.attempt.id, m.formation.attempt.members, m.hearing.row.hears, m.Counters)
}

// Copies returns the processors that get unicast copies.
func (m *Machine) Copies(now int64) (ids []wire.ProcessorID) {
	for _, p := range m.neighbours.list {
		if p.confirmed && p.paths.GetsCopies(now) {
			ids = append(ids, p.id)
		}
	}
	return ids
}

// Salt returns the salt of the last attempt.
func (m *Machine) Salt() [wire.SaltBytes]byte { return m.formation.attempt.salt }

// Oblige gives this processor an obligation, as if an attempt had failed after its Hold.
func (m *Machine) Oblige(id wire.ProcessorID) {
	m.current.obligations = append(m.current.obligations, id)
}

var SplitSummaries = splitSummaries
