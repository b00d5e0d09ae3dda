package replica

import (
	"context"
	"sync/atomic"
	"time"
)

// views counts the functions that Freezer.Freeze and Access.Query have returned, and that have not ended yet. They
// may read from a database that Machine.Restore closes, so Restore waits for them.
type views struct {
	open    atomic.Int64
	awaited atomic.Pointer[time.Time] // since when a Restore has waited; nil if none does
}

func (v *views) add()      { v.open.Add(1) }
func (v *views) done()     { v.open.Add(-1) }
func (v *views) any() bool { return v.open.Load() > 0 }

// wait returns when no view is open, or ctx ends. It polls, so that a query needs no lock for this rare case.
func (v *views) wait(ctx context.Context) error {
	v.awaited.Store(new(time.Now()))
	defer v.awaited.Store(nil)
	return pollUntil(ctx, func(time.Duration) bool { return !v.any() })
}

// awaitedFor reports whether a Restore has waited for at least d.
func (v *views) awaitedFor(d time.Duration) bool {
	since := v.awaited.Load()
	return since != nil && time.Since(*since) >= d
}
