package replica

import (
	"context"
	"sync/atomic"
)

// A cohort is the callers of one batch who wait together. To wake a thousand callers through a channel each would take
// long, and would happen under the driver's lock. Instead, the answer to the batch closes one channel.
//
// A cohort ends once, under the driver's lock: it is answered, or it is dissolved because its batch is split or withdrawn.
type cohort struct {
	ended    chan struct{} // closed soon after the end
	answered atomic.Bool
	err      error        // error of the answer; valid once answered is set
	readers  atomic.Int64 // number of waiting reads that have joined without a call: see driver.awaitRead

	// Callers often share a context, and a select would make them contend for its channel. So those whose context has
	// the channel sharedDone wait only for endedOrDone, which is closed with it or with ended.
	sharedDone  <-chan struct{}
	endedOrDone <-chan struct{}
	cancel      context.CancelFunc
}

// The first calls of a batch wait on their own channels, so that short batches allocate nothing. For reads, a cohort
// pays sooner, because it also spares them the lock.
const (
	soloCommands = 8
	soloReads    = 1
)

// newCohort returns a cohort whose first member has the context ctx.
func newCohort(ctx context.Context) *cohort {
	either, cancel := context.WithCancel(ctx)
	return &cohort{ended: make(chan struct{}), sharedDone: ctx.Done(), endedOrDone: either.Done(), cancel: cancel}
}

// wait blocks until the cohort or ctx ends, and reports whether the cohort is answered.
func (g *cohort) wait(ctx context.Context) bool {
	if done := ctx.Done(); done == g.sharedDone {
		<-g.endedOrDone
	} else {
		select {
		case <-g.ended:
		case <-done:
		}
	}
	return g.answered.Load()
}

// answer lets the members return. Their calls must have their results, and are reused from now on.
func (g *cohort) answer(err error) {
	g.err = err
	g.answered.Store(true)
	g.wake()
}

// wake wakes the members from another goroutine, because they soon need the lock that the present one holds.
func (g *cohort) wake() {
	go func() {
		g.cancel()
		close(g.ended)
	}()
}

// enlist adds a call that was just accepted to the cohort of its batch, and returns that. It returns nil if the call is to
// wait on its own channel.
func (l *callers) enlist(ctx context.Context, c *call) *cohort {
	solo := soloCommands
	if c.kind == read {
		solo = soloReads
	}
	b := c.batch
	if b == nil || b.Count() <= solo {
		return nil
	}
	if b.Data.cohort == nil {
		b.Data.cohort = newCohort(ctx)
		if c.kind == read && l.waiter == nil { // With Options.Spin, each caller needs the lock for driver.wakeSpinner.
			l.openReads.Store(b.Data.cohort)
		}
	}
	c.cohort = b.Data.cohort
	return c.cohort
}

// dissolve ends the cohort of a batch that is not submitted, if it has one. Its calls then wait on their own channels.
func (l *callers) dissolve(b *content) {
	if b.cohort == nil {
		return
	}
	for _, c := range b.calls {
		c.cohort = nil
	}
	l.openReads.CompareAndSwap(b.cohort, nil)
	b.cohort.wake()
	b.cohort = nil
}
