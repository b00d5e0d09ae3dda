package responders

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// Each test in this file has one small program that a rule for slow readers could harm.

// hosts are the processors of a test.
type hosts struct {
	t          *testing.T
	ctx        context.Context
	processors []*evs.Processor
	dropped    atomic.Int64 // replies that have got ErrWouldBlock or timed out
}

func runHosts(t *testing.T, count int, limits evs.Limits, compress evs.Compression, test func(*hosts)) {
	testenv.NotShort(t)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w := &hosts{t: t, ctx: ctx}
		started := make(chan error, count)
		for i := range count {
			config := c.Config(evs.ProcessorID(i + 1))
			config.Expect, config.StartTogether = evs.Expected{Count: count}, true
			config.Limits, config.Compress = limits, compress
			config.Logger = slog.New(slog.DiscardHandler)
			p, err := evs.New(config)
			testenv.Must(t, err)
			t.Cleanup(func() { p.Close() })
			w.processors = append(w.processors, p)
			go func() { started <- p.Start(ctx) }()
		}
		for range count {
			testenv.Must(t, <-started)
		}
		test(w)
	})
}

func named(group string) []evs.Group { return []evs.Group{evs.GroupNamed(group)} }

// join opens a handle at a host. Hosts are counted from 0.
func (w *hosts) join(host int, o evs.HandleOptions, groups ...evs.Group) *evs.Handle {
	h, err := w.processors[host].Handle(o)
	testenv.Must(w.t, err)
	testenv.Must(w.t, h.Join(w.ctx, groups...))
	return h
}

// read calls f for each message to a group, and returns their count so far. The handle must stay open.
func (w *hosts) read(host int, group string, f func(h *evs.Handle, payload []byte)) *atomic.Int64 {
	h, count := w.join(host, evs.HandleOptions{}, named(group)...), new(atomic.Int64)
	go func() {
		for e, err := range h.Events(w.ctx) {
			if err != nil {
				if w.ctx.Err() == nil {
					w.t.Errorf("the reader of %s: %v", group, err)
				}
				return
			}
			if e.Kind == evs.Deliver {
				f(h, e.Payload)
				count.Add(1)
			}
		}
	}()
	return count
}

// taking returns a function for read that needs so long for each message.
func taking(d time.Duration) func(*evs.Handle, []byte) {
	return func(*evs.Handle, []byte) { time.Sleep(d) }
}

// answer is a function for read that forwards each message to the group "replies" after a millisecond.
func (w *hosts) answer(h *evs.Handle, payload []byte) { w.answerWithin(time.Hour)(h, payload) }

func (w *hosts) answerWithin(deadline time.Duration) func(*evs.Handle, []byte) {
	return func(h *evs.Handle, payload []byte) {
		time.Sleep(time.Millisecond)
		ctx, cancel := context.WithTimeout(w.ctx, deadline)
		defer cancel()
		if err := h.McastGroups(ctx, evs.Agreed, named("replies"), payload); errors.Is(err, evs.ErrWouldBlock) || errors.Is(err, context.DeadlineExceeded) {
			w.dropped.Add(1)
		}
	}
}

// send sends messages with a handle of their own. They would compress by about this ratio.
func (w *hosts) send(host int, group string, count, size, ratio int) {
	h, random := w.join(host, evs.HandleOptions{}), rand.NewChaCha8([32]byte{byte(host)})
	go func() {
		payload := make([]byte, size)
		for range count {
			random.Read(payload[:size/ratio])
			if h.McastGroups(w.ctx, evs.Agreed, named(group), payload) != nil {
				return
			}
		}
	}()
}

// awaitReplies waits until each request is answered or dropped. At most so many may be dropped.
func (w *hosts) awaitReplies(replies *atomic.Int64, requests, mayDrop int64, within time.Duration) {
	w.t.Helper()
	began := time.Now()
	for replies.Load()+w.dropped.Load() < requests && time.Since(began) < within {
		time.Sleep(10 * time.Millisecond)
	}
	w.t.Logf("%d of %d replies in %v, %d dropped", replies.Load(), requests, time.Since(began), w.dropped.Load())
	if replies.Load() < requests-mayDrop {
		w.t.Errorf("want all but %d replies within %v", mayDrop, within)
	}
}

// The server receives nothing for over 30 s, but only because it waits in a send.
func TestServerOfAVerySlowClientDropsNothingAndStaysOpen(t *testing.T) {
	runHosts(t, 2, small, evs.CompressNone, func(w *hosts) {
		w.read(1, "requests", w.answer)
		replies := w.read(0, "replies", taking(5*time.Second))
		w.send(0, "requests", 1000, 10_000, 1)
		time.Sleep(100 * time.Second)
		if replies.Load() < 19 || w.dropped.Load() > 0 {
			t.Errorf("%d replies were read, and %d dropped", replies.Load(), w.dropped.Load())
		}
	})
}

// Its calls are blocked nearly all the time, but they wait for nobody else.
func TestProgramThatRetriesWithoutReceivingIsClosedInTime(t *testing.T) {
	runHosts(t, 2, small, evs.CompressNone, func(w *hosts) {
		h, began := w.join(0, evs.HandleOptions{}, named("own")...), time.Now()
		var err error
		for payload := make([]byte, 10_000); (err == nil || errors.Is(err, evs.ErrWouldBlock)) && time.Since(began) < 35*time.Second; {
			err = h.McastJoined(w.ctx, evs.Agreed, payload)
		}
		if !errors.Is(err, evs.ErrSlow) {
			t.Errorf("after %v, the send returns: %v", time.Since(began), err)
		}
	})
}

// A server that has taken a batch of events receives nothing while it drops their replies. That must not take 30 s.
func TestCallAfterErrWouldBlockFailsInHalfTheTime(t *testing.T) {
	runHosts(t, 2, small, evs.CompressNone, func(w *hosts) {
		h, payload := w.join(0, evs.HandleOptions{}, named("own")...), make([]byte, 10_000)
		for h.McastJoined(w.ctx, evs.Agreed, payload) == nil {
		}
		began := time.Now()
		if err := h.McastJoined(w.ctx, evs.Agreed, payload); !errors.Is(err, evs.ErrWouldBlock) || time.Since(began) > 300*time.Millisecond {
			t.Errorf("after %v, the send returns: %v", time.Since(began), err)
		}
	})
}

func TestServerWithADeadlineGetsOverABurstOfItsOwnHost(t *testing.T) {
	runHosts(t, 2, small, evs.CompressNone, func(w *hosts) {
		w.read(0, "requests", w.answerWithin(300*time.Millisecond))
		replies := w.read(1, "replies", taking(0))
		w.send(0, "requests", 400, 10_000, 1)
		w.awaitReplies(replies, 400, 5, 4*time.Second)
	})
}

// Each host sends a burst to the server of the next one.
func TestAllServersOfACycleFinish(t *testing.T) {
	for _, c := range []struct {
		servers, ratio int
		compress       evs.Compression
	}{{servers: 3, ratio: 1}, {servers: 2, ratio: 6, compress: evs.CompressS2}} {
		t.Run(fmt.Sprintf("%d servers, %d to 1", c.servers, c.ratio), func(t *testing.T) {
			runHosts(t, c.servers+1, small, c.compress, func(w *hosts) {
				const requests = 400
				replies := w.read(c.servers, "replies", taking(0))
				for i := range c.servers {
					w.read(i, fmt.Sprint(i), w.answer)
				}
				for i := range c.servers {
					w.send(i, fmt.Sprint((i+1)%c.servers), requests, 20_000, c.ratio)
				}
				w.awaitReplies(replies, int64(c.servers*requests), 5, 5*time.Second)
			})
		})
	}
}

// One of the servers is never blocked in a call. The other one finds the cycle when that server has been silent for 10 s.
func TestCycleThroughALoopOfTryCallsEnds(t *testing.T) {
	runHosts(t, 3, small, evs.CompressNone, func(w *hosts) {
		replies := w.read(2, "replies", taking(0))
		w.read(0, "0", w.answer)
		w.read(1, "1", func(h *evs.Handle, payload []byte) {
			time.Sleep(time.Millisecond)
			for h.TryMcastGroups(evs.Agreed, named("replies"), payload) != nil && w.ctx.Err() == nil {
				time.Sleep(2 * time.Millisecond)
			}
		})
		w.send(0, "1", 250, 10_000, 1)
		w.send(1, "0", 250, 10_000, 1)
		w.awaitReplies(replies, 500, 5, 25*time.Second)
	})
}

func TestServerOfCompressedRequestsKeepsItsRate(t *testing.T) {
	runHosts(t, 3, small, evs.CompressS2, func(w *hosts) {
		w.read(0, "requests", w.answer)
		replies := w.read(1, "replies", taking(0))
		w.send(2, "requests", 1500, 10_000, 4)
		w.awaitReplies(replies, 1500, 0, 1700*time.Millisecond)
	})
}

func TestQuickReaderOfCompressedMessagesSurvivesALeave(t *testing.T) {
	runHosts(t, 3, evs.Limits{}, evs.CompressZstd, func(w *hosts) {
		const count, size = 600, 700_000 // A handle ends if a copy finds more than eight times the history.
		resume := make(chan struct{})
		read := w.read(1, "data", func(*evs.Handle, []byte) {
			<-resume
			time.Sleep(300 * time.Microsecond)
		})
		h := w.join(0, evs.HandleOptions{})
		payload := make([]byte, size)
		for range count {
			testenv.Must(t, h.McastGroups(w.ctx, evs.Agreed, named("data"), payload))
		}
		testenv.Must(t, h.Flush(w.ctx))
		close(resume)
		go w.processors[2].Leave(w.ctx)
		w.awaitReplies(read, count, 0, time.Second)
	})
}

func TestPromptReaderBesideASlowOneGetsMessagesSteadily(t *testing.T) {
	runHosts(t, 4, small, evs.CompressNone, func(w *hosts) {
		w.read(0, "data", taking(2*time.Millisecond))
		prompt := w.read(1, "data", taking(0))
		w.send(2, "data", 1_000_000, 64, 1)
		for range 10 {
			before := prompt.Load()
			time.Sleep(2 * time.Second)
			if prompt.Load() == before {
				t.Fatalf("the prompt reader has got nothing for 2 s, after %d messages", before)
			}
		}
	})
}

func liveHeap() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestStoppedHandlesShareTheirCopies(t *testing.T) {
	runHosts(t, 2, small, evs.CompressNone, func(w *hosts) {
		const handles, count, size = 20, 40, 10_000 // That fits into each queue.
		for range handles {
			w.join(0, evs.HandleOptions{}, named("data")...)
		}
		others := w.read(0, "others", taking(0))
		before := liveHeap()
		w.send(1, "data", count, size, 1)
		time.Sleep(time.Second)
		w.send(1, "others", 300, size, 1) // These need the memory.
		w.awaitReplies(others, 300, 0, time.Second)
		if grown := liveHeap() - before; grown > handles*count*size/2 {
			t.Errorf("the heap has grown by %d bytes for %d bytes of messages", grown, count*size)
		}
	})
}
