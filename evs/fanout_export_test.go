package evs

import "context"

// InLoop calls f within a pass, so that the next pass sends all its messages.
func (p *Processor) InLoop(f func()) {
	p.turn.call(context.Background(), func(*loop) { f() })
}

// FanoutCounts returns the number of active handles, of indexed groups, and of steps in a search for a group.
func (p *Processor) FanoutCounts(g Group) (active, groups, steps int) {
	f := p.fanout
	p.InLoop(func() {
		f.groupIndex.search([]Group{g}, f.list())
		active, groups, steps = len(f.active), len(f.groupIndex.byGroup), f.groupIndex.takeSteps()
	})
	return active, groups, steps
}

// BusyHandles returns the number of handles that each periodic check visits.
func (p *Processor) BusyHandles() (n int) {
	p.InLoop(func() { n = len(p.fanout.busy) })
	return n
}
