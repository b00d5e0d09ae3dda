package main

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func TestServerAnswersABurstInOrder(t *testing.T) {
	const count, size = 1000, 10_000 // more than the send queue and the credit together
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		server, client := c.Handle(1, requests), c.Handle(2, replies)
		time.Sleep(time.Second) // The joins must be ordered before the first request.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		served := make(chan error)
		go func() { served <- serve(ctx, server) }()
		go func() {
			request := make([]byte, size)
			for i := range uint32(count) {
				binary.BigEndian.PutUint32(request, i)
				if err := client.McastGroups(ctx, evs.Agreed, []evs.Group{requests}, request); err != nil {
					t.Errorf("request %d: %v", i, err)
					cancel()
					return
				}
			}
		}()
		next := uint32(0)
		for e, err := range client.Events(ctx) {
			testenv.Must(t, err)
			if e.Kind != evs.Deliver {
				continue
			}
			if got := binary.BigEndian.Uint32(e.Payload); got != next {
				t.Fatalf("got reply %d, want %d", got, next)
			}
			next++
			if next == count {
				break
			}
		}
		cancel()
		if err := <-served; !errors.Is(err, context.Canceled) {
			t.Errorf("serve: %v", err)
		}
	})
}

func TestServerEndsWhileNobodyReadsItsReplies(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		server, client := c.Handle(1, requests), c.Handle(2)
		p, err := evs.New(c.Config(3))
		testenv.Must(t, err)
		defer p.Close()
		testenv.Must(t, p.Start(t.Context()))
		paused, err := p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
		testenv.Must(t, err)
		testenv.Must(t, paused.Join(t.Context(), replies))
		time.Sleep(time.Second) // The joins must be ordered before the first request.
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		go func() {
			request := make([]byte, 10_000)
			for client.McastGroups(ctx, evs.Agreed, []evs.Group{requests}, request) == nil {
				time.Sleep(100 * time.Microsecond)
			}
		}()
		served := make(chan error, 1)
		go func() { served <- serve(ctx, server) }()
		select {
		case <-served:
		case <-time.After(time.Minute):
			t.Error("the server still waits to send a reply")
		}
	})
}
