package evs_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// pollUntil polls until f returns true. f gets the messages of each call, often none.
func pollUntil(t testing.TB, h *evs.Handle, f func(messages []evs.Event) bool) {
	ctx, buf := testContext(t), make([]evs.Event, 8)
	for {
		n, err := h.Poll(buf)
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			t.Error(err)
			return
		}
		if f(slices.DeleteFunc(buf[:n], func(e evs.Event) bool { return e.Kind != evs.Deliver })) {
			return
		}
	}
}

// takeOver polls until Poll runs the passes. It takes no events.
func takeOver(t testing.TB, p *evs.Processor, h *evs.Handle) {
	for ctx := testContext(t); !throughDaemon(t) && !p.LoopRests(); must(t, ctx.Err()) {
		_, err := h.Poll(nil)
		must(t, err)
	}
}

// Programs poll, send messages of all sizes, block in between, and stop polling for a while. Two of them
// share a processor.
func TestPollKeepsTheOrder(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		const each = 400
		ps, hs := cluster(t, 3, multicast)
		hs = append(hs, newHandle(t, ps[0], testGroup))
		orders := make([][]received, len(hs))
		var wg sync.WaitGroup
		for i, h := range hs {
			wg.Go(func() {
				sent := 0
				pollUntil(t, h, func(messages []evs.Event) bool {
					for _, e := range messages {
						orders[i] = append(orders[i], received{e.Sender, e.Number, e.Guarantee, string(e.Payload)})
					}
					if sent < each && sent <= len(orders[i])/len(hs)+8 {
						g := evs.Agreed
						if sent%50 == 7 {
							g = evs.Safe
						}
						err := h.McastJoined(t.Context(), g, slices.Repeat([]byte{byte(sent)}, 1+sent*7%1700))
						switch sent++; sent % 200 {
						case 50 + i:
							err = errors.Join(err, h.Flush(t.Context()))
						case 150 + i:
							time.Sleep(30 * time.Millisecond)
						}
						if err != nil {
							t.Error(err)
						}
					}
					return len(orders[i]) == each*len(hs)
				})
			})
		}
		wg.Wait()
		for i := range hs {
			if !slices.Equal(orders[i], orders[0]) {
				t.Errorf("handle %d has received other messages than the first", i+1)
			}
		}
	})
}

// What a program does after its last Poll has its effect.
func TestAfterTheLastPoll(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		for name, then := range map[string]func(context.Context, *evs.Processor, *evs.Handle) error{
			"nothing": func(context.Context, *evs.Processor, *evs.Handle) error { return nil },
			"Flush":   func(ctx context.Context, _ *evs.Processor, h *evs.Handle) error { return h.Flush(ctx) },
			"Leave": func(ctx context.Context, p *evs.Processor, h *evs.Handle) error {
				return errors.Join(h.Flush(ctx), p.Leave(ctx))
			},
			"Receive": func(ctx context.Context, _ *evs.Processor, h *evs.Handle) error {
				_, err := h.Receive(ctx, make([]evs.Event, 1))
				return err
			},
		} {
			t.Run(name, func(t *testing.T) {
				ps, hs := cluster(t, 2, unicast)
				takeOver(t, ps[0], hs[0])
				must(t, hs[1].TryMcastJoined(evs.Agreed, []byte("request")))
				pollUntil(t, hs[0], func(messages []evs.Event) bool { return len(messages) > 0 })
				must(t, hs[0].TryMcastJoined(evs.Agreed, []byte("reply")))
				must(t, then(testContext(t), ps[0], hs[0]))
				if got := collect(t, hs[1], 2); got[0].payload != "request" || got[1].payload != "reply" {
					t.Errorf("the other member has received %v", got)
				}
			})
		}
	})
}

func TestCloseWhilePolling(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		ps, hs := cluster(t, 1, unicast)
		takeOver(t, ps[0], hs[0])
		go ps[0].Close()
		var err error
		for ctx, buf := testContext(t), make([]evs.Event, 8); err == nil && ctx.Err() == nil; {
			_, err = hs[0].Poll(buf)
		}
		if !errors.Is(err, evs.ErrClosed) {
			t.Errorf("Poll returns %v", err)
		}
	})
}

// The function of Serve runs on the loop's goroutine, also while another handle polls.
func TestServeBesidePoll(t *testing.T) {
	testenv.Real(t)
	ps, hs := cluster(t, 1, unicast)
	served := newHandle(t, ps[0], testGroup)
	takeOver(t, ps[0], hs[0])
	var wg sync.WaitGroup
	var ended atomic.Bool
	wg.Go(func() {
		defer ended.Store(true)
		err := served.Serve(testContext(t), func([]evs.Event) error { return served.Flush(testContext(t)) })
		if !errors.Is(err, evs.ErrWouldBlock) {
			t.Errorf("Flush in the function of Serve: %v", err)
		}
	})
	pollUntil(t, hs[0], func([]evs.Event) bool { return ended.Load() })
	wg.Wait()
	takeOver(t, ps[0], hs[0])
}

// roundTrips sends n requests through client, each after the reply to the one before, which server
// sends. One goroutine polls both.
func roundTrips(t testing.TB, client, server *evs.Handle, n int) {
	buf, message := make([]evs.Event, 8), make([]byte, 64)
	ctx := testContext(t)
	await := func(h, other *evs.Handle, from evs.ProcessorID, number uint64) {
		for ctx.Err() == nil {
			k, err := h.Poll(buf)
			must(t, err)
			for i := range buf[:k] {
				if e := &buf[i]; e.Kind == evs.Deliver && e.Sender == from {
					if got := binary.LittleEndian.Uint64(e.Payload); got != number {
						t.Fatalf("message %d has come in place of %d", got, number)
					}
					return
				}
			}
			_, err = other.Poll(nil)
			must(t, err)
		}
		t.Fatal(ctx.Err())
	}
	clientID, serverID := client.Self().ID, server.Self().ID
	for i := range uint64(n) {
		binary.LittleEndian.PutUint64(message, i)
		must(t, client.TryMcastJoined(evs.Agreed, message))
		await(server, client, clientID, i)
		must(t, server.TryMcastJoined(evs.Agreed, message))
		await(client, server, serverID, i)
	}
}

// The sequencer answers a request with one datagram, and a round trip allocates nothing. The loop's
// statistics go on.
func TestPolledRoundTrips(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	const n = 200
	cs := configs(t, 2, unicast)
	for i := range cs { // the membership's periodic work allocates, which adds up on a slow machine
		cs[i].Protocol.BeaconInterval, cs[i].Protocol.JoinInterval = 4*time.Second, 400*time.Millisecond
	}
	ps := open(t, cs)
	hs := handles(t, ps)
	roundTrips(t, hs[1], hs[0], n) // the first messages allocate tables
	replies := uint64(n)
	awaitCounters := func() {
		pollUntil(t, hs[0], func([]evs.Event) bool { return ps[0].Counters().Order.SentData >= replies })
	}
	awaitCounters()
	testenv.Retry(t, func() error {
		before := ps[0].Counters()
		var start, end runtime.MemStats
		began := time.Now()
		runtime.ReadMemStats(&start)
		roundTrips(t, hs[1], hs[0], n)
		runtime.ReadMemStats(&end)
		periodic := uint64(time.Since(began) / (20 * time.Millisecond)) // of the runtime and the membership
		replies += n
		awaitCounters()
		after := ps[0].Counters()
		if allocated := end.Mallocs - start.Mallocs; allocated > n/4+periodic && !raceEnabled {
			return fmt.Errorf("%d allocations in %d round trips", allocated, n)
		}
		// With the race detector, two calls of Poll can be too far apart to count as spinning.
		if sent := after.Order.Sent - before.Order.Sent; sent > n*3/2 && !raceEnabled { // 2n without early stamps
			return fmt.Errorf("the sequencer has sent %d datagrams for %d replies", sent, n)
		}
		a, b := &after.Loop, &before.Loop
		passes, turns, delays := a.Passes-b.Passes, a.TurnTime.Count()-b.TurnTime.Count(), a.ReceiveDelay.Count()-b.ReceiveDelay.Count()
		if passes < n || turns < n || a.PassTime.Count() == 0 || delays < n/2 {
			return fmt.Errorf("%d passes, %d turn times, %d pass times, %d receive delays", passes, turns, a.PassTime.Count(), delays)
		}
		return nil
	})
}

// In a flood, a pass for each bufferful of events would send short trains.
func TestPollTakesABacklogWithoutPasses(t *testing.T) {
	testenv.Real(t)
	const n = 4000
	ps, hs := cluster(t, 2, unicast)
	testenv.Retry(t, func() error {
		for range n {
			must(t, hs[1].McastJoined(t.Context(), evs.FIFO))
		}
		collect(t, hs[1], n)
		takeOver(t, ps[0], hs[0])
		before, got := ps[0].SocketStats().EmptyReceives, 0
		idle := uint64(0)
		pollUntil(t, hs[0], func(messages []evs.Event) bool {
			if got += len(messages); len(messages) == 0 {
				idle++
			}
			return got == n
		})
		if receives := ps[0].SocketStats().EmptyReceives - before; receives > idle+n/8/2 {
			return fmt.Errorf("%d empty receives for %d bufferfuls and %d calls without events", receives, n/8, idle)
		}
		return nil
	})
}

// Programs that poll do not stop the simulated time.
func TestPollInSimulatedTime(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		hs := []*evs.Handle{c.Handle(1), c.Handle(2)}
		for _, h := range hs {
			must(t, h.Join(t.Context(), testGroup))
		}
		for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
			_, err := hs[0].Poll(make([]evs.Event, 8))
			must(t, err)
		}
		roundTrips(t, hs[1], hs[0], 10)
	})
}

// A loop that spins on the only P lets the program run.
func TestSpinningLoopYields(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
		const n = 20
		cs := configs(t, 1, unicast)
		cs[0].Socket.Wait = evs.WaitSpin
		p := open(t, cs)[0]
		h := newHandle(t, p, testGroup)
		polls := func() uint64 { return p.SocketStats().Polls }
		testenv.Retry(t, func() error {
			var counts [n]uint64
			for i := range counts {
				before := polls()
				must(t, h.McastJoined(testContext(t), evs.Agreed))
				collect(t, h, 1)
				counts[i] = polls() - before
			}
			// A poller that never yields polls about 10,000 times before the runtime preempts it. The median leaves out
			// the messages during which the kernel has preempted another thread.
			if each := slices.Sorted(slices.Values(counts[:]))[n/2]; each > 3000 {
				return fmt.Errorf("%d polls for each message", each)
			}
			return nil
		})
	})
}

// Of two members that send alike, the one with the setting sends far more acknowledgements.
func TestKeepWarmSendsAcknowledgements(t *testing.T) {
	testenv.Real(t)
	cs := configs(t, 2, unicast)
	cs[0].Protocol.KeepWarm = true
	ps := open(t, cs)
	warm, plain := newHandle(t, ps[0], testGroup), newHandle(t, ps[1], testGroup)
	acks := func(i int) uint64 { return ps[i].Counters().Order.SentAcks }
	ctx := testContext(t)
	for before := [2]uint64{acks(0), acks(1)}; acks(0)-before[0] < acks(1)-before[1]+300; must(t, ctx.Err()) {
		roundTrips(t, plain, warm, 1)
		for end := time.Now().Add(5 * time.Millisecond); time.Now().Before(end); {
			_, err := warm.Poll(nil)
			must(t, err)
		}
	}
}
