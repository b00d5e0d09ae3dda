package worker

import (
	"context"
	"fmt"

	"stampede/evs/replica"
	"stampede/internal/spin"
)

// This file has the callers that wait for the answer to each call. A run has either a fixed number of them, or, with
// Workload.OpenLoop, as many as it takes to make each call when it is due.

// caller is the state of one such goroutine.
type caller struct {
	*callers
	id      int // from 0
	t       *Schedule
	buffer  []byte
	samples []sample // those that are not recorded yet
}

// samplesPerBatch is the number of samples that a caller collects before it locks the shared histogram. A histogram for
// each of a thousand callers would not stay in the CPU's caches.
const samplesPerBatch = 32

// newCaller returns a caller, the parent of the contexts of its calls, and a function that must be called at its end.
func (c *callers) newCaller(ctx context.Context, id int, t *Schedule) (_ *caller, _ context.Context, end func()) {
	k := &caller{callers: c, id: id, t: t, buffer: c.newBuffer(), samples: make([]sample, 0, samplesPerBatch)}
	cancel := func() {}
	if c.a.Plan.CallTimeout > 0 { // As in net/http, the parent of a call's context belongs to one connection.
		ctx, cancel = context.WithCancel(ctx)
	}
	return k, ctx, func() {
		cancel()
		k.recordSamples()
	}
}

// callInTurn is one of a fixed number of callers. It makes each call when it is due and the one before is answered.
func (c *callers) callInTurn(ctx context.Context, id int, t *Schedule) error {
	alarm, err := newAlarm()
	if err != nil {
		return err
	}
	defer alarm.Close()
	t = t.Of(id, c.a.Plan.Clients)
	if id > 0 && t.isEmpty() {
		return nil
	}
	k, ctx, end := c.newCaller(ctx, id, t)
	defer end()
	if err := alarm.await(t.First); err != nil {
		return err
	}
	await := alarm.await
	if s := &c.a.Plan; s.Spins && s.Clients == 1 { // like the sender of an echo
		var spinner spin.Spinner
		defer spinner.Close()
		await = func(t int64) error {
			for Now() < t {
				spinner.Yield()
			}
			return nil
		}
	}
	begin := Now()
	for n := uint64(0); ; n++ {
		slot := begin
		if t.Interval > 0 {
			if slot = t.slot(n); slot > begin && slot < t.End {
				if err := await(slot); err != nil {
					return err
				}
			}
		}
		if t.over(slot, begin) && c.given.Load() > 0 { // a host gives at least one command, even if it begins after the end
			return nil
		}
		// The offset keeps the callers from all writing at once.
		if begin, err = k.call(ctx, n+uint64(id), slot); err != nil {
			return err
		}
	}
}

// callerBytes limits the buffers of the callers that dispatch starts.
const callerBytes = 256 << 20

// dispatch hands each call to an idle caller when it is due, and starts a further caller if all are waiting for answers.
// Their number is limited like the commands of a stream, so that an overload cannot use up the memory.
func (c *callers) dispatch(ctx context.Context, t *Schedule, start func(task func() error)) error {
	alarm, err := newAlarm()
	if err != nil {
		return err
	}
	defer alarm.Close()
	due := make(chan uint64)
	defer close(due)
	serve := func(id int, first uint64) error {
		k, ctx, end := c.newCaller(ctx, id, t)
		defer end()
		for n, more := first, true; more; n, more = <-due {
			if _, err := k.call(ctx, n, t.slot(n)); err != nil {
				return err
			}
		}
		return nil
	}
	started := 0
	limit := min(replica.Window, callerBytes/c.a.Plan.Largest())
	for n := uint64(0); ctx.Err() == nil; n++ {
		slot, present := t.slot(n), Now()
		if t.over(slot, present) && n > 0 { // A host gives at least one command, even if it begins after the end.
			break
		}
		if slot > present {
			if err := alarm.await(slot); err != nil {
				return err
			}
		}
		select {
		case due <- n:
			continue
		default:
		}
		if id := started; id < limit {
			started++
			start(func() error { return serve(id, n) })
			continue
		}
		select {
		case due <- n:
		case <-ctx.Done():
		}
	}
	return nil
}

// call makes call n, which was due at slot, and returns the time of its answer.
func (k *caller) call(ctx context.Context, n uint64, slot int64) (answeredAt int64, err error) {
	s := sample{slot: slot}
	if timeout := k.a.Plan.CallTimeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if k.a.Plan.isRead(n) {
		err = k.read(ctx)
	} else {
		s.command, err = k.write(ctx, slot)
	}
	if err != nil && ctx.Err() == context.DeadlineExceeded {
		return 0, fmt.Errorf("a call took longer than %v: raise --call-timeout: %w", k.a.Plan.CallTimeout, err)
	}
	if err != nil {
		return 0, err
	}
	answeredAt = Now()
	s.latency = answeredAt - slot
	k.samples = append(k.samples, s)
	if len(k.samples) == samplesPerBatch {
		k.recordSamples()
	}
	if k.a.Plan.MeasuresGap {
		k.measureGap(answeredAt, k.t)
	}
	return answeredAt, nil
}

// write gives the host's next command, and waits for its answer.
func (k *caller) write(ctx context.Context, slot int64) (number uint64, err error) {
	number = k.given.Add(1)
	if err := k.Do(ctx, k.id, k.command(k.buffer, number, slot)); err != nil {
		return 0, err
	}
	k.answered.Add(1)
	return number, nil
}

func (k *caller) recordSamples() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.samples {
		k.record(k.t, s)
	}
	k.samples = k.samples[:0]
}
