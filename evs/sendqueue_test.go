package evs_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// sendFunc sends a message unless ctx ends first.
type sendFunc func(ctx context.Context, h *evs.Handle, body []byte) error

func sendBlocking(ctx context.Context, h *evs.Handle, body []byte) error {
	return h.McastGroups(ctx, evs.Agreed, []evs.Group{testGroup}, body)
}

func sendZeroCopy(ctx context.Context, h *evs.Handle, body []byte) error {
	_, err := h.McastZeroCopy(ctx, evs.Agreed, []evs.Group{testGroup}, [][]byte{body})
	return err
}

func retryEvery(pause time.Duration) sendFunc {
	return func(ctx context.Context, h *evs.Handle, body []byte) error {
		for ctx.Err() == nil {
			if err := h.TryMcastGroups(evs.Agreed, []evs.Group{testGroup}, body); err != evs.ErrQueueFull {
				return err
			}
			time.Sleep(pause)
		}
		return ctx.Err()
	}
}

const longestMessage = 256 << 10

// openNarrow returns one of two processors whose window carries about 6 MB/s.
func openNarrow(t *testing.T) *evs.Processor {
	cs := configs(t, 2, unicast)
	network := new(hub.Hub)
	network.Carry = func(from, to netip.AddrPort, b []byte) { network.Deliver(from, to, b, 5*time.Millisecond) }
	for i := range cs {
		cs[i].Network = network.Open(cs[i].Bind, nil)
		cs[i].Limits = evs.Limits{MaxMessageBytes: longestMessage, SendQueueBytes: 128 << 10, WindowBytes: 64 << 10}
	}
	return open(t, cs)[0]
}

// floodFrom sends messages of a size until the test ends.
func floodFrom(t *testing.T, h *evs.Handle, send sendFunc, size int) {
	var done sync.WaitGroup
	t.Cleanup(done.Wait)
	done.Go(func() {
		for body := make([]byte, size); t.Context().Err() == nil && send(t.Context(), h, body) == nil; {
		}
	})
}

// contest is a sender beside two floods.
type contest struct {
	flood, send     sendFunc
	floodSize, size int
	oneHandle       bool
}

func (c contest) run(t *testing.T) {
	p := openNarrow(t)
	h := newHandle(t, p)
	for range 2 {
		if c.oneHandle {
			floodFrom(t, h, c.flood, c.floodSize)
		} else {
			floodFrom(t, newHandle(t, p), c.flood, c.floodSize)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for range 3 {
		time.Sleep(17 * time.Millisecond)
		must(t, c.send(ctx, h, make([]byte, c.size)))
	}
	must(t, h.Flush(ctx))
}

func TestNoSenderStarves(t *testing.T) {
	hasOwnNetwork(t)
	floods := map[string]sendFunc{"blocking": sendBlocking, "retrying": retryEvery(time.Millisecond)}
	sends := map[string]sendFunc{"blocking": sendBlocking, "retrying": retryEvery(23 * time.Millisecond), "zero copy": sendZeroCopy}
	contests := []contest{{floodSize: 1000, size: longestMessage}, {floodSize: longestMessage, size: 10, oneHandle: true}}
	if os.Getenv(testenv.LongTests) != "" {
		contests = append(contests,
			contest{floodSize: 1000, size: longestMessage, oneHandle: true}, contest{floodSize: longestMessage, size: 10},
			contest{floodSize: longestMessage, size: longestMessage}, contest{floodSize: 1000, size: 1000},
			contest{floodSize: 40_000, size: 100_000, oneHandle: true})
	}
	withBothHandles(t, func(t *testing.T) {
		for _, c := range contests {
			for flood := range floods {
				for send := range sends {
					c.flood = floods[flood]
					c.send = sends[send]
					t.Run(fmt.Sprint(send, " ", c.size, " beside ", flood, " ", c.floodSize), func(t *testing.T) { bubble.Run(t, c.run) })
				}
			}
		}
	})
}

func TestManyShortMessagesPassBetweenTwoLongOnes(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		p := openNarrow(t)
		floodFrom(t, newHandle(t, p), sendBlocking, longestMessage)
		time.Sleep(50 * time.Millisecond)
		h := newHandle(t, p)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for range 5000 {
			must(t, sendBlocking(ctx, h, make([]byte, 100)))
		}
	})
}

func TestSendersThatGiveUpHoldNobodyUp(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		p := openNarrow(t)
		floodFrom(t, newHandle(t, p), sendBlocking, 1000)
		body := make([]byte, longestMessage)
		for i := range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Millisecond)
			for h := newHandle(t, p); sendBlocking(ctx, h, body) == nil; {
			}
			cancel()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		must(t, sendBlocking(ctx, newHandle(t, p), body))
	})
}

// tryThenBlock sends as the daemon and replicas do.
func tryThenBlock(ctx context.Context, h *evs.Handle, body []byte) error {
	if err := h.TryMcastGroups(evs.Agreed, []evs.Group{testGroup}, body); err != evs.ErrQueueFull {
		return err
	}
	return sendBlocking(ctx, h, body)
}

// passesLongFloods checks that at least nine of ten calls of try succeed beside floods of long messages.
func passesLongFloods(t *testing.T, flood sendFunc, try func(h *evs.Handle, i int) error) {
	hasOwnNetwork(t)
	for _, size := range []int{40_000, 100_000, longestMessage} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				p := openNarrow(t)
				for range 4 {
					floodFrom(t, newHandle(t, p), flood, size)
				}
				time.Sleep(300 * time.Millisecond)
				h := newHandle(t, p)
				refused := 0
				for i := range 100 {
					if try(h, i) != nil {
						refused++
					}
					time.Sleep(2 * time.Millisecond)
				}
				if refused > 10 {
					t.Errorf("%d of 100 calls found the queue full", refused)
				}
			})
		})
	}
}

func TestJoinsDoNotWaitForLongMessages(t *testing.T) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	passesLongFloods(t, sendBlocking, func(h *evs.Handle, i int) error {
		return h.Join(ended, evs.GroupNamed(fmt.Sprint("topic", i)))
	})
}

func TestShortMessagesPassSendersThatTryAndThenBlock(t *testing.T) {
	passesLongFloods(t, tryThenBlock, func(h *evs.Handle, _ int) error {
		return h.TryMcastGroups(evs.Agreed, []evs.Group{testGroup}, make([]byte, 100))
	})
}
