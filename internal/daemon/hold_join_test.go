package daemon

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
)

// floodUntilStuck starts a sender that goes on until the test ends. It returns the number of messages when the sender
// makes no progress any more.
func floodUntilStuck(t *testing.T, sender *evs.Handle, size int) int {
	var sent atomic.Int64
	go func() {
		for m := make([]byte, size); sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{group}, m) == nil; {
			sent.Add(1)
		}
	}()
	before := int64(-1)
	for before != sent.Load() {
		before = sent.Load()
		time.Sleep(time.Second)
	}
	return int(before)
}

// A program that the senders wait for can join and leave groups before it receives again, as in a function of Serve,
// although those senders have filled the send queue.
func TestHoldingProgramJoinsAtAFullSendQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{})
		slow := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock})
		sender, err := r.p.Handle(evs.HandleOptions{})
		must(t, err)
		sent := floodUntilStuck(t, sender, 1000)
		for i := range 100 {
			topic := evs.GroupNamed(fmt.Sprint("topic", i))
			must(t, slow.Join(testContext(t), topic))
			must(t, slow.Leave(testContext(t), topic))
		}
		receive(t, slow, sent+1)
	})
}

// Calls wait behind a sender of the same handle, which waits for the handle's receiver. A deadline ends them.
func TestDeadlineEndsTheCallsOfAHoldingProgram(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		h := newRig(t, ServerOptions{}).dial(evs.HandleOptions{WhenFull: evs.OverflowBlock})
		sent := floodUntilStuck(t, h, 10_000)
		topic := evs.GroupNamed("topic")
		for name, call := range map[string]func(context.Context) error{
			"Join": func(ctx context.Context) error { return h.Join(ctx, topic) },
			"McastGroups": func(ctx context.Context) error {
				return h.McastGroups(ctx, evs.Agreed, []evs.Group{topic}, make([]byte, 10_000))
			},
			"Quorum": func(ctx context.Context) error {
				_, err := h.Quorum(ctx)
				return err
			},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", name, err)
			}
			cancel()
		}
		receive(t, h, sent+1)
	})
}
