package replica_test

import (
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// BenchmarkPausedFeed times the commands of one caller, first alone and then while its processor waits for the paused
// reader of a feed. The three replicas run in this process and in memory, so that no disk hides a delay:
//
//	go test ./evs/replica -run - -bench PausedFeed -count 5
func BenchmarkPausedFeed(b *testing.B) {
	level := slog.SetLogLoggerLevel(slog.LevelError) // The expected warnings would split the lines with the results.
	defer slog.SetLogLoggerLevel(level)
	b.Run("without", func(b *testing.B) {
		timeCommands(b, threeReplicas(b, "").sites[0])
	})
	b.Run("beside", func(b *testing.B) {
		sites := threeReplicas(b, "").sites
		resume := pauseFeed(b, sites[0], sites[2])
		timeCommands(b, sites[0])
		resume()
	})
}

// timeCommands gives one command after the other, checks each result, and reports the latencies.
func timeCommands(b *testing.B, s *site) {
	s.do("start", "1")
	command := make([]byte, 64)
	var times []time.Duration
	for b.Loop() {
		began := time.Now()
		result, err := s.r.Do(b.Context(), command)
		times = append(times, time.Since(began))
		if err != nil || string(result) != strconv.Itoa(len(times)) {
			b.Fatalf("command %d returns %q, %v", len(times), result, err)
		}
	}
	slices.Sort(times)
	b.ReportMetric(float64(times[len(times)/2].Microseconds()), "µs-p50")
	b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), "µs-p99")
}

// pauseFeed floods a reader that does not receive, and returns when the sender waits for it. resume checks that the
// sender still waits, and that the reader then gets the whole feed in order.
func pauseFeed(b *testing.B, from, to *site) (resume func()) {
	const messages, size = 50_000, 1000 // several times what a paused reader accepts
	groups := []evs.Group{evs.GroupNamed("feed")}
	in, err := to.p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
	testenv.Must(b, err)
	testenv.Must(b, in.Join(b.Context(), groups...))
	from.do("joined", "1") // All three are in one configuration now.

	out := from.handle()
	sent := make(chan error, 1)
	go func() { sent <- sendNumbered(b.Context(), out, groups, messages, size) }()
	isWaiting := func() bool { return slices.Contains(from.p.Stats().WaitsFor, to.id) }
	for !isWaiting() {
		select {
		case err := <-sent:
			b.Fatalf("the feed has ended without waiting for its reader: %v", err)
		case <-time.After(100 * time.Millisecond):
		}
	}

	return func() {
		if !isWaiting() {
			b.Fatal("the feed no longer waits for its reader")
		}
		var next uint64
		for e, err := range in.Events(testContext(b)) {
			testenv.Must(b, err)
			if e.Kind != evs.Deliver {
				continue
			}
			if got := binary.LittleEndian.Uint64(e.Payload); got != next {
				b.Fatalf("the reader gets message %d, want %d", got, next)
			}
			next++
			if next == messages {
				break
			}
		}
		testenv.Must(b, <-sent)
	}
}

// sendNumbered sends messages that begin with their numbers, from 0.
func sendNumbered(ctx context.Context, h *evs.Handle, groups []evs.Group, messages uint64, size int) error {
	payload := make([]byte, size)
	for i := range messages {
		binary.LittleEndian.PutUint64(payload, i)
		if err := h.McastGroups(ctx, evs.Agreed, groups, payload); err != nil {
			return err
		}
	}
	return nil
}
