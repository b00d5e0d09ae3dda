package evs_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

// TestEventsBreak: a break out of Events loses nothing.
func TestEventsBreak(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		_, hs := cluster(t, 2, multicast)
		const n = 10
		for i := range n {
			must(t, hs[0].McastJoined(testContext(t), evs.Agreed, fmt.Append(nil, i)))
		}
		for i := 0; i < n; {
			for e, err := range hs[1].Events(testContext(t)) {
				must(t, err)
				if e.Kind == evs.Deliver {
					if string(e.Payload) != fmt.Sprint(i) {
						t.Fatalf("message %d is %q", i, e.Payload)
					}
					i++
				}
				break
			}
		}
	})
}

// TestIdleHandle: a handle that is addressed by nobody, and whose application
// never receives, holds nobody up, whatever the size of messages.
func TestIdleHandle(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Limits.HistoryBytes, cs[i].Limits.MaxMessageBytes = 2<<20, 1<<16
		}
		ps := open(t, cs)
		newHandle(t, ps[1], evs.Group{9})
		exchange(t, handles(t, ps), 2000, 6000)
	})
}

// TestNotReceived: whoever never receives is told that he would wait for
// himself, by each blocking call, even when his messages are tiny or taken out
// of the queue and kept.
func TestNotReceived(t *testing.T) {
	small := func(t *testing.T) *evs.Handle {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Limits.HistoryBytes, cs[i].Limits.SendQueueBytes, cs[i].Limits.MaxMessageBytes = 2<<20, 1<<18, 1<<14
			cs[i].Protocol.MoveSequencer = evs.SwitchOff
		}
		return handles(t, open(t, cs))[0]
	}
	flood := func(t *testing.T, h *evs.Handle) error {
		ctx := testContext(t)
		for n := range 1_000_000 {
			if err := h.McastJoined(ctx, evs.Agreed, []byte("8 bytes.")); err != nil {
				return err
			}
			if n == 200 {
				h.Receive(testContext(t), make([]evs.Event, 64)) // and keeps it
			}
		}
		return nil
	}
	t.Run("Mcast", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			if err := flood(t, small(t)); !errors.Is(err, evs.ErrWouldBlock) {
				t.Errorf("flood without receiving: %v", err)
			}
		})
	})
	t.Run("Flush", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			// Accepted messages wait for a reader only beside an older member.
			ps := newSmall(t, evs.CompressNone)
			friend.Of(ps[1]).RefuseDebts()
			h, _ := startSmall(t, ps)
			// A Flush that still finds room in the history returns in order; the
			// history is finite, and nobody takes from it.
			var err error
			for err == nil {
				for err == nil {
					err = h.TryMcastJoined(evs.Agreed, make([]byte, 1000))
				}
				if errors.Is(err, evs.ErrQueueFull) {
					err = h.Flush(testContext(t))
				}
			}
			if !errors.Is(err, evs.ErrWouldBlock) {
				t.Errorf("Flush: %v", err)
			}
		})
	})
}

// TestCloseWakes: closing a handle ends what waits on it, in other goroutines.
func TestCloseWakes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Limits.HistoryBytes, cs[i].Limits.SendQueueBytes, cs[i].Limits.MaxMessageBytes = 2<<20, 1<<18, 1<<14
		}
		ps := open(t, cs)
		hs := handles(t, ps) // hs[1] never receives, and holds the group up
		ended := make(chan error)
		sender := newHandle(t, ps[0])
		go func() {
			for {
				if err := sender.McastGroups(context.Background(), evs.Agreed, []evs.Group{testGroup}, make([]byte, 1000)); err != nil {
					ended <- err
					return
				}
			}
		}()
		flusher := newHandle(t, ps[0])
		rig.Until(t, "messages wait", func() bool { return hs[1].Stats().Bytes >= 300_000 })
		go func() {
			var err error
			for err == nil {
				err = flusher.Flush(context.Background())
			}
			ended <- err
		}()
		server := newHandle(t, ps[0])
		started := make(chan struct{}, 1)
		go func() {
			ended <- server.Serve(context.Background(), func([]evs.Event) error {
				select {
				case started <- struct{}{}:
				default:
				}
				return nil
			})
		}()
		<-started
		for _, h := range []*evs.Handle{sender, flusher, server} {
			h.Close()
			if err := <-ended; !errors.Is(err, evs.ErrClosed) {
				t.Errorf("after Close: %v", err)
			}
		}
	})
}

// TestLeastMTU: in a configuration with a narrower path nobody sends longer
// datagrams, the owner of the wider one included.
func TestLeastMTU(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		cs[1].MTU = 1200
		n := &longest{Network: withNetwork(t, cs[0]).Network}
		if n.Network == nil {
			s, err := evs.Listen(cs[0])
			must(t, err)
			n.Network = s
		}
		cs[0].Network = n
		ps := open(t, cs)
		exchange(t, handles(t, ps), 500, 5000)
		for _, p := range ps {
			p.Close()
		}
		if n.bytes > 1200-28 || n.bytes < 1100 {
			t.Errorf("a datagram of %d bytes", n.bytes)
		}
	})
}

// longest is a network that notes the longest datagram sent.
type longest struct {
	evs.Network
	bytes int
}

func (n *longest) Send(b *batch.SendBatch) error {
	for i := range b.Trains {
		n.bytes = max(n.bytes, b.Trains[i].SegmentBytes)
	}
	return n.Network.Send(b)
}

// TestBrokenNetwork: when the network fails for good, calls return, and new
// ones say why.
func TestBrokenNetwork(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		c := evs.Config{ID: 1}
		s, err := evs.Listen(c)
		must(t, err)
		n := &breaking{Socket: s, broken: make(chan struct{})}
		c.Network = n
		p, err := start(testContext(t), c)
		must(t, err)
		defer p.Close()
		h := newHandle(t, p, testGroup)
		close(n.broken)
		n.Wake()
		for {
			if _, err := h.Receive(testContext(t), make([]evs.Event, 1)); err != nil {
				if !errors.Is(err, evs.ErrClosed) {
					t.Errorf("Receive: %v", err)
				}
				break
			}
		}
		if err := p.Wait(testContext(t)); !errors.Is(err, errCut) {
			t.Errorf("Wait: %v", err)
		}
		if _, err := p.Handle(evs.HandleOptions{}); !errors.Is(err, errCut) || !errors.Is(err, evs.ErrClosed) {
			t.Errorf("Handle: %v", err)
		}
		if err := h.McastGroups(testContext(t), evs.Agreed, nil); !errors.Is(err, evs.ErrClosed) {
			t.Errorf("Mcast: %v", err)
		}
	})
}

var errCut = errors.New("the cable was cut")

type breaking struct {
	*sock.Socket
	broken chan struct{}
}

func (n *breaking) Receive(dst []batch.Received) (int, error) {
	select {
	case <-n.broken:
		return 0, errCut
	default:
		return n.Socket.Receive(dst)
	}
}

// TestSlowHeartbeat: nothing on the way of messages waits for a heartbeat.
func TestSlowHeartbeat(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		cs := configs(t, 3, multicast)
		for i := range cs {
			cs[i].FailureTimeout, cs[i].Protocol.HeartbeatInterval = 10*time.Minute, 5*time.Minute // the test's contexts end before that
			cs[i].Limits.HistoryBytes, cs[i].Limits.MaxMessageBytes = 4<<20, 1<<18
			cs[i].Limits.ReassemblyBytes = 0
		}
		exchange(t, handles(t, open(t, cs)), 300, 200_000)

		h := handles(t, open(t, []evs.Config{{ID: 9, Bind: netip.MustParseAddrPort("127.0.0.1:0"), FailureTimeout: 10 * time.Minute, Protocol: evs.Protocol{HeartbeatInterval: 5 * time.Minute}}}))[0]
		exchangeAlone(t, h)
		go func() {
			for range 3000 {
				untilAccepted(func() error { return h.McastJoined(context.Background(), evs.Agreed, make([]byte, 10_000)) })
			}
		}()
		collect(t, h, 3000)
	})
}

// TestEndWhileBusy: when its context ends, Serve does not call the function again, however many
// events there are, and Events ends. The next call gets the rest.
func TestEndWhileBusy(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		p := open(t, configs(t, 1, multicast))[0]
		h, other := newHandle(t, p, testGroup), newHandle(t, p, testGroup)
		const n = 4 * evs.ServeBatch
		for range n {
			must(t, other.McastJoined(testContext(t), evs.Agreed, []byte("busy")))
		}
		collect(t, other, n) // now h has them, too, or very soon
		seen, calls := 0, 0
		count := func(e evs.Event) {
			if e.Kind == evs.Deliver {
				seen++
			}
		}
		ctx, cancel := context.WithCancel(testContext(t))
		defer cancel()
		err := h.Serve(ctx, func(events []evs.Event) error {
			calls++
			cancel()
			for _, e := range events {
				count(e)
			}
			return nil
		})
		if err != context.Canceled || calls != 1 {
			t.Errorf("Serve: %v after %d calls", err, calls)
		}
		ctx, stop := context.WithCancel(testContext(t))
		defer stop()
		turns := 0
		for e, err := range h.Events(ctx) {
			stop()
			if turns++; turns == 1 && err == nil {
				count(e)
			} else if turns != 2 || err != context.Canceled {
				t.Fatalf("Events: turn %d: %v", turns, err)
			}
		}
		collect(t, h, n-seen)
	})
}
