package evs_test

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
)

// yieldCounter starts a goroutine after each long send, and counts how often that has run when the pass ends.
type yieldCounter struct {
	*costlyNetwork
	ran           *atomic.Bool // whether the goroutine of the present pass has run; nil if the pass has started none
	passes, turns int
}

func (n *yieldCounter) Send(b *batch.SendBatch) error {
	before := n.sent
	err := n.costlyNetwork.Send(b)
	if n.sent-before >= 64 {
		n.ran = new(atomic.Bool)
		go n.ran.Store(true)
	}
	return err
}

func (n *yieldCounter) Wait(d time.Duration) error {
	if n.ran != nil {
		n.passes++
		if n.ran.Load() {
			n.turns++
		}
		n.ran = nil
	}
	return n.costlyNetwork.Wait(d)
}

func TestOtherGoroutinesRunBetweenLimitedStepsOnOneThread(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var n yieldCounter
	runCostly(t, 50*time.Millisecond, func(c *evs.Config) {
		if c.ID == 1 {
			n.costlyNetwork = c.Network.(*costlyNetwork)
			c.Network = &n
		}
	}, slowSender(1350), slowSender(0))
	if n.passes < 20 || n.turns < n.passes/2 {
		t.Errorf("another goroutine has run in %d of %d passes with a long send", n.turns, n.passes)
	}
}
