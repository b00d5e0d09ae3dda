package engine_test

import (
	"bytes"
	"context"
	"net/netip"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/evs/engine"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

// A processor on a socket of package sock needs no copies, and speaks the protocol of package evs.
// It does not deliver the control messages of that package.
func TestBatchesWithEvs(t *testing.T) {
	testenv.Real(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := sock.Open(sock.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	check(err)
	defer s.Close()
	other, err := evs.New(evs.Config{
		ID: 2, Peers: []netip.AddrPort{s.Local()}, Expect: evs.Expected{Count: 2}, StartTogether: true, FailureTimeout: time.Minute,
		Insecure: true, // The engine does not know the key of the user.
	})
	check(err)
	defer other.Close()
	h, err := other.Handle(evs.HandleOptions{})
	check(err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	long := bytes.Repeat([]byte("0123456789"), 50_000)
	sent := make(chan error, 1)
	go func() {
		err := other.Start(ctx)
		if err == nil {
			err = h.Join(ctx, evs.GroupNamed("news"))
		}
		if err == nil {
			err = h.McastJoined(ctx, evs.Safe, long)
		}
		sent <- err
	}()

	p, err := engine.New(engine.Config{
		ID: 1, Address: s.Local(), Peers: []netip.AddrPort{other.Info().Local}, Expect: 2, StartTogether: true, FailureTimeout: time.Minute,
	})
	check(err)
	_, err = p.Send(engine.Safe, long)
	check(err)
	arrivals, start := make([]batch.Received, 64), time.Now()
	for delivered := 0; delivered < 2; {
		n, err := s.Receive(arrivals)
		check(err)
		p.ReceiveBatch(time.Since(start), arrivals[:n])
		check(s.Send(p.StepBatch(time.Since(start))))
		for e := range p.Events() {
			if e.Kind != engine.Deliver {
				continue
			}
			if delivered++; !bytes.Equal(e.Payload, long) {
				t.Fatalf("%d bytes from %d", len(e.Payload), e.Sender.ID)
			}
		}
		check(s.Wait(max(p.Deadline()-time.Since(start), 0)))
		check(ctx.Err())
	}
	check(<-sent)
}
