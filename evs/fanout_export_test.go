//go:build !exported

package evs

import "context"

// InLoop calls f within a pass, so that the next pass sends all its messages.
func (p *Processor) InLoop(f func()) {
	p.turn.call(context.Background(), func(*loop) { f() })
}

// FanoutCounts returns the number of active handles, of indexed groups, and of steps in the last search.
func (p *Processor) FanoutCounts() (active, groups, steps int) {
	f := p.fanout
	p.InLoop(func() { active, groups, steps = len(f.active), len(f.index.byGroup), f.index.steps })
	return active, groups, steps
}
