package evs_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/keyfile"
	"stampede/internal/testkit/testenv"
)

// TestNoAllocations: sending and receiving a message allocates nothing, in any form; only
// Events allocates the payload. It counts the allocations of the whole process over many
// messages, after a warm-up of as many.
func TestNoAllocations(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		if raceEnabled {
			t.Skip("the race detector allocates")
		}
		payload := make([]byte, 100)
		large := make([]byte, 20000)
		ctx := context.Background()
		to := []evs.Group{testGroup}
		many := []evs.Group{testGroup, {1}, {2}, {3}}
		lent, lentLarge := [][]byte{large[:700], large[700:1300]}, [][]byte{make([]byte, batch.DefaultMinLendBytes)}
		forms := []struct {
			name  string
			count int
			send  func(h *evs.Handle) error
		}{
			{"McastJoined", 100_000, func(h *evs.Handle) error { err := h.McastJoined(ctx, evs.Agreed, payload); return err }},
			{"McastJoined/parts", 100_000, func(h *evs.Handle) error {
				err := h.McastJoined(ctx, evs.Agreed, payload[:10], payload[10:])
				return err
			}},
			{"McastGroups", 100_000, func(h *evs.Handle) error {
				err := h.McastGroups(ctx, evs.Safe, many, payload[:50], payload[50:])
				return err
			}},
			{"McastGroups/large", 5000, func(h *evs.Handle) error { err := h.McastGroups(ctx, evs.Agreed, to, large, payload); return err }},
			{"Unordered", 100_000, func(h *evs.Handle) error { err := h.McastGroups(ctx, evs.Unordered, to, payload); return err }},
			{"FIFO", 100_000, func(h *evs.Handle) error { err := h.McastGroups(ctx, evs.FIFO, to, payload); return err }},
			{"TryMcastJoined", 100_000, func(h *evs.Handle) error {
				for {
					if err := h.TryMcastJoined(evs.Agreed, payload); err != evs.ErrQueueFull {
						return err
					}
					runtime.Gosched()
				}
			}},
			{"TryMcastGroups", 100_000, func(h *evs.Handle) error {
				for {
					if err := h.TryMcastGroups(evs.Agreed, to, payload, payload); err != evs.ErrQueueFull {
						return err
					}
					runtime.Gosched()
				}
			}},
			{"McastZeroCopy", 20_000, func(h *evs.Handle) error { _, err := h.McastZeroCopy(ctx, evs.Agreed, to, lent); return err }},
			{"McastZeroCopy/large", 5000, func(h *evs.Handle) error { _, err := h.McastZeroCopy(ctx, evs.Agreed, to, lentLarge); return err }},
		}
		hs := joined(t, configs(t, 2, multicast))
		for _, f := range forms {
			if throughDaemon(t) && strings.HasPrefix(f.name, "McastZeroCopy") {
				continue // it waits for an answer, and the daemon keeps a copy
			}
			t.Run(f.name, func(t *testing.T) {
				w := workload{count: f.count, send: f.send}
				if f.name == "McastZeroCopy" {
					// On a busy machine, a receiver falls behind this flood in nearly every round. The processor then copies
					// its backlog, which allocates for each of these messages, because each fills a datagram.
					w.maxAhead = 200
				}
				measure(t, hs, receiveForms["Receive"], w)
			})
		}
		t.Run("sealed", func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "key")
			if _, err := keyfile.Create(path); err != nil {
				t.Fatal(err)
			}
			cs := configs(t, 2, multicast)
			for i := range cs {
				cs[i].KeyFile, cs[i].Insecure = path, false
			}
			measure(t, joined(t, cs), receiveForms["Receive"], workload{count: 100_000, send: forms[0].send})
		})
		for name, receive := range receiveForms {
			t.Run("to "+name, func(t *testing.T) {
				w := workload{count: 100_000, send: forms[0].send}
				switch name {
				case "Events":
					w.each = len(hs) // the payload that each receiver may keep
				case "TryReceive":
					// On a busy machine, a receiver that spins falls behind. The processor then copies its backlog, which allocates.
					w.maxAhead = 1000
				}
				measure(t, hs, receive, w)
			})
		}
	})
}

// joined returns a handle of each of some processors, which has joined testGroup.
func joined(t *testing.T, cs []evs.Config) (hs []*evs.Handle) {
	for _, p := range open(t, cs) {
		h := openAt(t, p, evs.HandleOptions{WhenFull: evs.OverflowBlock})
		must(t, h.Join(t.Context(), testGroup))
		hs = append(hs, h)
	}
	return hs
}

// workload is what measure sends.
type workload struct {
	send     func(h *evs.Handle) error
	count    int // messages in a round
	each     int // allocations that are allowed for each message
	maxAhead int // limit of the deliveries that all receivers together still lack; 0 = none
}

// measure counts the allocations of a number of messages, after as many that
// are not counted. What recurs with messages is there in each round; queues that
// grow to a length that no round before has reached are not, so the least of
// some rounds counts.
func measure(t *testing.T, hs []*evs.Handle, receive receiveForm, w workload) {
	count := w.count
	if os.Getenv(testenv.LongTests) != "1" {
		count /= 5
	}
	received := receivers(hs, receive)
	defer received.stop()
	round := func() {
		target := received.count.Load()
		for range count {
			for w.maxAhead > 0 && received.count.Load()+uint64(w.maxAhead) < target {
				runtime.Gosched()
			}
			if err := untilAccepted(func() error { return w.send(hs[0]) }); err != nil {
				t.Error(err)
				return
			}
			target += uint64(len(hs))
		}
		for received.count.Load() < target {
			runtime.Gosched()
		}
	}
	round()
	var made []uint64
	for range 20 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		begin := time.Now()
		round()
		runtime.ReadMemStats(&after)
		made = append(made, after.Mallocs-before.Mallocs)
		// The runtime allocates for itself, and a processor for each Beacon. However slow a round is, that
		// allowance must not hide an allocation for each message.
		others := min(max(count/1000, 100)+int(time.Since(begin).Milliseconds()), count/2)
		if after.Mallocs-before.Mallocs <= uint64(w.each*count+others) {
			return
		}
	}
	t.Errorf("%d allocations in rounds of %d messages", made, count)
}

// receiveForm receives until ctx ends and counts messages.
type receiveForm func(ctx context.Context, h *evs.Handle, count *atomic.Uint64)

func countMessages(es []evs.Event, count *atomic.Uint64) {
	for i := range es {
		if es[i].Kind == evs.Deliver {
			count.Add(1)
		}
	}
}

var receiveForms = map[string]receiveForm{
	"Receive": func(ctx context.Context, h *evs.Handle, count *atomic.Uint64) {
		buf := make([]evs.Event, 256)
		for {
			n, err := h.Receive(ctx, buf)
			if err != nil {
				return
			}
			countMessages(buf[:n], count)
		}
	},
	"TryReceive": func(ctx context.Context, h *evs.Handle, count *atomic.Uint64) {
		buf := make([]evs.Event, 256)
		for ctx.Err() == nil {
			n, err := h.TryReceive(buf)
			if err != nil {
				return
			}
			countMessages(buf[:n], count)
			runtime.Gosched()
		}
	},
	"Events": func(ctx context.Context, h *evs.Handle, count *atomic.Uint64) {
		for e, err := range h.Events(ctx) {
			if err == nil && e.Kind == evs.Deliver {
				count.Add(1)
			}
		}
	},
	"Serve": func(ctx context.Context, h *evs.Handle, count *atomic.Uint64) {
		h.Serve(ctx, func(es []evs.Event) error {
			countMessages(es, count)
			return nil
		})
	},
}

// receiving counts what a cluster's handles receive.
type receiving struct {
	count atomic.Uint64
	stop  func()
}

func receivers(hs []*evs.Handle, receive receiveForm) *receiving {
	r := new(receiving)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{}, len(hs))
	for _, h := range hs {
		go func() {
			receive(ctx, h, &r.count)
			ended <- struct{}{}
		}()
	}
	r.stop = func() {
		cancel()
		for range hs {
			<-ended
		}
	}
	return r
}
