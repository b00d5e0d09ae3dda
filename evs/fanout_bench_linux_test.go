package evs_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/bubble"
)

// BenchmarkInTurn floods among three processors with messages of 64 bytes. These go in turn to clients of daemons with a
// group each, or are AGREED and UNORDERED in turn. docs/tuning.md quotes the ratios of the CPU time for a delivery.
func BenchmarkInTurn(b *testing.B) {
	for _, clients := range []int{1, 100, 1000} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) { floodInTurn(b, dialClients, clients, evs.Agreed) })
	}
	b.Run("agreed", func(b *testing.B) { floodInTurn(b, openHandles, 1, evs.Agreed) })
	b.Run("agreed,unordered", func(b *testing.B) { floodInTurn(b, openHandles, 1, evs.Agreed, evs.Unordered) })
}

// opener opens n handles at a processor.
type opener func(b *testing.B, p *evs.Processor, n int) []*evs.Handle

func openHandles(b *testing.B, p *evs.Processor, n int) (hs []*evs.Handle) {
	for range n {
		hs = append(hs, openAt(b, p, evs.HandleOptions{WhenFull: evs.OverflowBlock}))
	}
	return hs
}

func dialClients(b *testing.B, p *evs.Processor, n int) (hs []*evs.Handle) {
	path := filepath.Join(b.TempDir(), "s")
	s := daemon.NewServer(p, daemon.ServerOptions{Policy: daemon.Policy{MaxClients: 4 * n}}) // A user may have only half of these.
	go s.Serve(bubble.Listen(b, path))
	b.Cleanup(func() { s.Close() })
	for range n {
		h, err := evs.Dial(b.Context(), path, evs.HandleOptions{WhenFull: evs.OverflowBlock})
		must(b, err)
		b.Cleanup(func() { h.Close() })
		hs = append(hs, h)
	}
	return hs
}

// floodInTurn opens handles with a group each at all processors. The first handle of each sends b.N messages, to these
// groups and with these guarantees in turn.
func floodInTurn(b *testing.B, openAll opener, handles int, guarantees ...evs.Guarantee) {
	cs := configs(b, 3, multicast)
	for i := range cs {
		cs[i].FailureTimeout = time.Minute
	}
	ctx, groups := b.Context(), numberedGroups(handles)
	var all, senders []*evs.Handle
	for _, p := range open(b, cs) {
		hs := openAll(b, p, handles)
		for k, h := range hs {
			must(b, h.Join(ctx, groups[k]))
		}
		all = append(all, hs...)
		senders = append(senders, hs[0])
	}
	received := receivers(all, receiveBatches)
	defer received.stop()
	b.ResetTimer()
	began := processTime(b)
	for _, h := range senders {
		go func() {
			payload := [][]byte{make([]byte, 64)}
			for i := range b.N {
				if err := h.McastGroups(ctx, guarantees[i%len(guarantees)], groups[i%handles:][:1], payload...); err != nil {
					b.Error(err)
					return
				}
			}
		}()
	}
	deliveries := b.N * len(cs) * len(cs)
	for received.count.Load() < uint64(deliveries) && !b.Failed() {
		time.Sleep(time.Millisecond)
	}
	b.ReportMetric(float64(processTime(b)-began)/float64(deliveries), "cpu-ns/delivery")
}

// receiveBatches is a receiveForm that adds to the shared count only once for each batch, which would otherwise take
// much of the time.
func receiveBatches(ctx context.Context, h *evs.Handle, count *atomic.Uint64) {
	for buf := make([]evs.Event, 256); ; {
		n, err := h.Receive(ctx, buf)
		if err != nil {
			return
		}
		var messages uint64
		for i := range buf[:n] {
			if buf[i].Kind == evs.Deliver {
				messages++
			}
		}
		count.Add(messages)
	}
}

func processTime(b *testing.B) time.Duration {
	var t unix.Timespec
	must(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t))
	return time.Duration(t.Nano())
}
