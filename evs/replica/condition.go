package replica

import (
	"context"
	"math"
	"sync"
)

// condition is like sync.Cond, but contexts can end a wait. The callers of its methods hold the lock.
type condition struct {
	mu      *sync.Mutex
	waiting int
	wake    chan struct{} // gets a value for each waiting goroutine
}

func newCondition(mu *sync.Mutex) condition {
	return condition{mu: mu, wake: make(chan struct{}, math.MaxInt32)} // empty values take no memory
}

// wait releases the lock until broadcast is called or a context ends. It may return earlier.
func (c *condition) wait(ctx, stopped context.Context) {
	c.waiting++
	c.mu.Unlock()
	select {
	case <-c.wake:
	case <-ctx.Done():
	case <-stopped.Done():
	}
	c.mu.Lock()
	c.waiting--
}

func (c *condition) broadcast() {
	for range c.waiting - len(c.wake) {
		c.wake <- struct{}{}
	}
}
