package ledger

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheTimeoutOfFinishBeginsAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Clients{finish: make(chan struct{}), working: 1}
		c.ctx, c.fail = context.WithCancelCause(t.Context())
		c.restoring.Store(true)
		time.AfterFunc(time.Minute, func() { c.restoring.Store(false) })
		began := time.Now()
		c.Finish(0, 20*time.Second)
		if _, err := c.Stop(); err == nil || time.Since(began).Round(time.Second) != 80*time.Second {
			t.Errorf("error %v after %v, want one after 80 s", err, time.Since(began))
		}
	})
}
