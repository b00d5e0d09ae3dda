package worker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// floodFromGoroutines sends a flood from many goroutines through the one handle, as a server with a goroutine for each
// connection does. The goroutines share no lock or counter while they send, so that only the handle makes them contend.
// The check of the deliveries needs no change, because it uses the numbers that the processor gives to the messages.
func (l *Load) floodFromGoroutines(ctx context.Context, t *Schedule) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		senders sync.WaitGroup
		over    atomic.Bool
		total   atomic.Uint64
	)
	for index := range uint64(l.plan.Goroutines) {
		senders.Go(func() {
			sent, err := l.floodShare(ctx, t, index, &over)
			if err != nil {
				cancel(err)
			}
			total.Add(sent)
		})
	}
	senders.Wait()
	l.sequence = total.Load()
	return context.Cause(ctx)
}

// floodShare sends the messages of one goroutine, whose sequence numbers equal index modulo the number of goroutines.
// A goroutine may send too seldom to read the clock in time, so the first that sees the end of the schedule sets over.
func (l *Load) floodShare(ctx context.Context, t *Schedule, index uint64, over *atomic.Bool) (sent uint64, err error) {
	goroutines := uint64(l.plan.Goroutines)
	enough := max(1, (t.Enough+goroutines-1)/goroutines)
	own := newComposer(l.contents, l.a)
	time.Sleep(time.Duration(t.Start - Now()))
	for ; ; sent++ {
		var slot int64
		if (sent+index)%l.timed == 0 { // Without index, all goroutines would time their first message.
			slot = Now()
			if slot >= t.End {
				over.Store(true)
			}
		}
		if sent >= enough && over.Load() {
			return sent, nil
		}
		if err := l.mcast(ctx, l.guarantee, l.groups, own.compose(sent*goroutines+index, slot)); err != nil {
			return sent, err
		}
	}
}
