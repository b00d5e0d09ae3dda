package replica

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// lifetime is what all parts of a replica share: its clock, its log, its goroutines and its end.
type lifetime struct {
	began   time.Time
	log     *slog.Logger
	running sync.WaitGroup
	stopped context.Context
	stop    context.CancelFunc
}

// now returns the time in ns since the replica was opened. It is never 0.
func (l *lifetime) now() int64 { return int64(time.Since(l.began)) + 1 }

// pollUntil calls done at growing intervals until it reports true, or ctx ends. done gets the time since its last call.
func pollUntil(ctx context.Context, done func(pause time.Duration) bool) error {
	for pause := time.Duration(0); !done(pause); {
		pause = min(2*pause+time.Millisecond, 100*time.Millisecond)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
