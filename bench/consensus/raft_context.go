package main

import "context"

// The library's futures take no context. So a call that must return when its context ends, as those of package replica do,
// leaves the future to another goroutine. Only calls with a deadline pay for that. The others share the context of the
// run, and would contend for its channel.

func hasDeadline(ctx context.Context) bool {
	_, ok := ctx.Deadline()
	return ok
}

// outcome is the result of work for which one or more calls wait.
type outcome struct {
	done chan struct{}
	err  error // valid once done is closed
}

func newOutcome() outcome { return outcome{done: make(chan struct{})} }

// produce sets the outcome to the result of work. If ctx has a deadline, it does so in the background.
func (o *outcome) produce(ctx context.Context, work func() error) {
	if hasDeadline(ctx) {
		go func() { o.set(work()) }()
	} else {
		o.set(work())
	}
}

func (o *outcome) set(err error) {
	o.err = err
	close(o.done)
}

// wait returns the result of the work, or the error of a context with a deadline that ends first.
func (o *outcome) wait(ctx context.Context) error {
	if !hasDeadline(ctx) {
		<-o.done
		return o.err
	}
	select {
	case <-o.done:
		return o.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// await does work for a single call, and returns as outcome.wait does.
func await(ctx context.Context, work func() error) error {
	o := newOutcome()
	o.produce(ctx, work)
	return o.wait(ctx)
}
