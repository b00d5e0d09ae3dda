package evs_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// longestHoldUp is the bound that docs/promises.md gives for a sender's wait.
const longestHoldUp = 30 * time.Millisecond

// holdUpHistory is Limits.HistoryBytes in these tests. It is the least, so that a short flood fills it.
const holdUpHistory = 8 << 20

// Readers join rare, busy or both. Nobody joins unread.
var rare, busy, unread = evs.GroupNamed("rare"), evs.GroupNamed("busy"), evs.GroupNamed("unread")

// receiveFunc passes the events of h to use until an error occurs. It may use buf.
type receiveFunc func(ctx context.Context, h *evs.Handle, buf []evs.Event, use func([]evs.Event)) error

// receiveWay is one way in which programs receive.
type receiveWay struct {
	name    string
	receive receiveFunc
	onLoop  bool // use runs on the loop of an embedded processor, and must not block
}

var receiveWays = []receiveWay{
	{name: "Events", receive: func(ctx context.Context, h *evs.Handle, _ []evs.Event, use func([]evs.Event)) error {
		for e, err := range h.Events(ctx) {
			if err != nil {
				return err
			}
			use([]evs.Event{e})
		}
		return nil
	}},
	{name: "Receive", receive: func(ctx context.Context, h *evs.Handle, buf []evs.Event, use func([]evs.Event)) error {
		for {
			n, err := h.Receive(ctx, buf)
			if err != nil {
				return err
			}
			use(buf[:n])
		}
	}},
	{name: "TryReceive", receive: spinWith((*evs.Handle).TryReceive)},
	{name: "Poll", receive: spinWith((*evs.Handle).Poll)},
	{name: "Serve", onLoop: true, receive: func(ctx context.Context, h *evs.Handle, _ []evs.Event, use func([]evs.Event)) error {
		return h.Serve(ctx, func(events []evs.Event) error { use(events); return nil })
	}},
}

// spinWith returns a receiveFunc that calls try, and sleeps for a millisecond whenever that returns no event.
func spinWith(try func(*evs.Handle, []evs.Event) (int, error)) receiveFunc {
	return func(ctx context.Context, h *evs.Handle, buf []evs.Event, use func([]evs.Event)) error {
		for ctx.Err() == nil {
			n, err := try(h, buf)
			if err != nil {
				return err
			}
			if use(buf[:n]); n == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		return ctx.Err()
	}
}

// holdUpWorld has random readers, and a sender that alternates between a few messages to rare and a flood to another group.
type holdUpWorld struct {
	t     *testing.T
	ctx   context.Context
	rand  *rand.Rand
	bound time.Duration // for each wait of the sender; 0 in real time

	lazyReaders int
	rareBytes   int // sent so far
	sent        map[evs.Group]uint32
	flooding    atomic.Pointer[chan struct{}] // closed at the end of the present or next flood
	complete    sync.WaitGroup                // readers that have not received the last message
}

func newHoldUpWorld(ctx context.Context, t *testing.T, r *rand.Rand, bound time.Duration) *holdUpWorld {
	w := &holdUpWorld{t: t, ctx: ctx, rand: r, bound: bound, sent: map[evs.Group]uint32{}}
	flooding := make(chan struct{})
	w.flooding.Store(&flooding)
	return w
}

func oneOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// addReaders starts two readers for each of the ways: one for rare alone, and one for random groups. Some of the former
// are lazy: after a message they do nothing until the flood is over.
func (w *holdUpWorld) addReaders(ways []receiveWay, open func(evs.HandleOptions) (*evs.Handle, error)) {
	for _, way := range ways {
		for _, groups := range [][]evs.Group{{rare}, oneOf(w.rand, []evs.Group{rare}, []evs.Group{rare, busy})} {
			o := evs.HandleOptions{
				QueueBytes: holdUpHistory, WhenFull: oneOf(w.rand, evs.OverflowDefault, evs.OverflowBlock, evs.OverflowBlock),
				InParts: w.rand.IntN(2) == 0, GroupChanges: w.rand.IntN(2) == 0,
			}
			if len(groups) > 1 {
				o.QueueBytes, o.WhenFull = 0, evs.OverflowBlock
			} else if w.rand.IntN(5) == 0 {
				o.WhenFull = evs.OverflowDisconnect
			}
			h, err := open(o)
			must(w.t, err)
			must(w.t, h.Join(w.ctx, groups...))
			w.t.Cleanup(func() { h.Close() })
			buf := make([]evs.Event, oneOf(w.rand, 1, 2, 3, 1+w.rand.IntN(300), 4096))
			lazy := len(groups) == 1 && !way.onLoop && w.rand.IntN(2) == 0
			if lazy {
				w.lazyReaders++
			}
			name := fmt.Sprintf("%s with %d events, %d groups, lazy %v, %+v", way.name, len(buf), len(groups), lazy, o)
			w.complete.Add(1)
			go w.read(name, lazy, func(use func([]evs.Event)) error { return way.receive(w.ctx, h, buf, use) })
		}
	}
}

// read checks that a reader gets all messages of its groups, in order and unchanged. An empty message is the last one.
func (w *holdUpWorld) read(name string, lazy bool, receive func(use func([]evs.Event)) error) {
	next, over := map[evs.Group]uint32{}, false
	finish := func(err error) {
		if over {
			return
		}
		if over = true; err != nil {
			w.t.Errorf("%s: %v", name, err)
		}
		w.complete.Done()
	}
	finish(receive(func(events []evs.Event) {
		if lazy && slices.ContainsFunc(events, func(e evs.Event) bool { return e.Kind == evs.Deliver }) {
			select {
			case <-*w.flooding.Load():
			case <-w.ctx.Done():
			}
		}
		for i := range events {
			e := &events[i]
			if e.Kind != evs.Deliver || over {
				continue
			}
			b, g := bytes.Join(e.AppendParts(nil), nil), e.Groups()[0]
			if len(b) == 0 {
				finish(nil)
			} else if n := next[g]; binary.BigEndian.Uint32(b) != n || bytes.Count(b[4:], []byte{byte(n)}) != len(b)-4 {
				finish(fmt.Errorf("message %d is %.10x…", n, b))
			}
			next[g]++
		}
	}))
}

// message returns the next message for a group.
func (w *holdUpWorld) message(to evs.Group, size int) []byte {
	n := w.sent[to]
	w.sent[to]++
	if to == rare {
		w.rareBytes += size
	}
	b := bytes.Repeat([]byte{byte(n)}, 4+size)
	binary.BigEndian.PutUint32(b, n)
	return b
}

// promptly ends the test if f fails, or takes longer than the bound. That grows by 10 ms for each eighth of the history that
// may be waiting for lazy readers.
func (w *holdUpWorld) promptly(what string, f func() error) {
	start := time.Now()
	err := f()
	bound := w.bound + time.Duration(w.lazyReaders*w.rareBytes/(holdUpHistory/8))*10*time.Millisecond
	if took := time.Since(start); err != nil || w.bound > 0 && took > bound {
		w.t.Fatalf("%s has taken %v of %v: %v", what, took, bound, err)
	}
}

func (w *holdUpWorld) send(h *evs.Handle, g evs.Guarantee, to evs.Group, b []byte) {
	w.promptly("McastGroups", func() error { return h.McastGroups(w.ctx, g, []evs.Group{to}, b) })
}

// lend sends a message without a copy, and overwrites it when it is released.
func (w *holdUpWorld) lend(h *evs.Handle, g evs.Guarantee, to evs.Group) {
	b := w.message(to, 130<<10)
	w.promptly("a loan", func() error {
		_, err := h.McastZeroCopy(w.ctx, g, []evs.Group{to}, [][]byte{b})
		for buf := make([]evs.Event, 1); err == nil && buf[0].Kind != evs.Released; {
			_, err = h.Receive(w.ctx, buf)
		}
		return err
	})
	clear(b)
}

// run sends with h, and waits until the readers have everything. It calls beforeFlood before each flood.
func (w *holdUpWorld) run(h *evs.Handle, beforeFlood func()) {
	r, g := w.rand, oneOf(w.rand, evs.FIFO, evs.Agreed, evs.Safe)
	const floods = 3
	for i := range floods {
		for range 1 + r.IntN(4) {
			w.send(h, g, rare, w.message(rare, oneOf(r, 10, 1000, 5000, 100_000)))
		}
		time.Sleep(time.Duration(r.Int64N(int64(longestHoldUp))))
		if r.IntN(2) == 0 {
			w.lend(h, g, oneOf(r, rare, busy, unread))
		}
		beforeFlood()
		to, size, mixed := oneOf(r, busy, unread), oneOf(r, 700, 1300, 20_000, 1_000_000), r.IntN(2) == 0
		messages := holdUpHistory/size + 4
		for range messages {
			w.send(h, g, to, w.message(to, size))
			if mixed && r.IntN(messages) < 3 {
				w.send(h, g, rare, w.message(rare, 10))
			}
		}
		w.promptly("Flush", func() error { return h.Flush(w.ctx) })
		over := w.flooding.Load()
		if next := make(chan struct{}); i < floods-1 {
			w.flooding.Store(&next)
		}
		close(*over)
	}
	w.send(h, g, rare, nil)
	w.complete.Wait()
}

// echo is a replica.Machine without state.
type echo struct{}

func (echo) Apply(command []byte) []byte { return bytes.Clone(command) }
func (echo) Snapshot(io.Writer) error    { return nil }
func (echo) Restore(io.Reader) error     { return nil }

// openReplica opens a replica of echo with a new handle.
func (w *holdUpWorld) openReplica(open func(evs.HandleOptions) (*evs.Handle, error), voters []evs.ProcessorID) *replica.Replica {
	h, err := open(evs.HandleOptions{WhenFull: evs.OverflowBlock})
	must(w.t, err)
	r, err := replica.Open(w.ctx, h, echo{}, replica.Options{Name: "echo", InMemory: true, Voters: voters})
	must(w.t, err)
	w.t.Cleanup(func() { r.Close() })
	return r
}

// TestNoSenderIsHeldUp checks that no sender waits longer than longestHoldUp while no handle has a full queue. Each run is
// a random world: go test -count=1000 tries more of them.
func TestNoSenderIsHeldUp(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for i := range some(0, 1, 2, 3, 4, 5) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			simulate(t, func(t *testing.T, c *evstest.Cluster) {
				r := rand.New(rand.NewPCG(c.Rand.Uint64(), uint64(i)))
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // a world needs 3 s
				defer cancel()
				w := newHoldUpWorld(ctx, t, r, longestHoldUp)
				ids := []evs.ProcessorID{1, 2, 3}[:1+i%3]
				compress, heartbeat := oneOf(r, evs.CompressNone, evs.CompressNone, evs.CompressS2), oneOf(r, 0, 100*time.Millisecond)
				var ps []*evs.Processor
				var replicas []*replica.Replica
				for _, id := range ids {
					config := c.Config(id)
					config.Limits.HistoryBytes, config.Compress, config.Protocol.HeartbeatInterval = holdUpHistory, compress, heartbeat
					p, err := evs.New(config)
					must(t, err)
					must(t, p.Start(t.Context()))
					ps, replicas = append(ps, p), append(replicas, w.openReplica(p.Handle, ids))
				}
				open := func(o evs.HandleOptions) (*evs.Handle, error) { return oneOf(r, ps...).Handle(o) }
				w.addReaders(receiveWays, open)
				time.Sleep(2 * time.Second) // until all are in one configuration
				sender, err := open(evs.HandleOptions{})
				must(t, err)
				w.run(sender, func() {
					w.promptly("Replica.Do", func() error { _, err := oneOf(r, replicas...).Do(w.ctx, []byte("x")); return err })
				})
			})
		})
	}
}

// TestNoSenderIsHeldUpByPoll is TestNoSenderIsHeldUp in real time and without Serve, because only then does Poll do the work of the
// loop. It checks no bound: a sender that is held up by a handle with OverflowBlock waits for ever.
func TestNoSenderIsHeldUpByPoll(t *testing.T) {
	testenv.Real(t)
	config := configs(t, 1, unicast)[0]
	config.Limits.HistoryBytes = holdUpHistory
	p := open(t, []evs.Config{config})[0]
	w := newHoldUpWorld(testContext(t), t, rand.New(rand.NewPCG(1, 0)), 0)
	w.addReaders(slices.DeleteFunc(slices.Clone(receiveWays), func(way receiveWay) bool { return way.onLoop }), p.Handle)
	sender, err := p.Handle(evs.HandleOptions{})
	must(t, err)
	w.run(sender, func() {})
}

// TestShortQueueIsNotSlow: a program leaves a few messages in its queue while senders wait for another one for more than 30 s.
// Then they flood again. Its handle is not closed, because its queue is not full.
func TestShortQueueIsNotSlow(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		sender, lazy := c.Handle(1, news), c.Handle(2, rare)
		c.Handle(3, news) // never receives
		go drain(sender)
		for range 3 {
			must(t, sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{rare}, []byte("x")))
			for range 12_000 {
				must(t, sender.McastJoined(t.Context(), evs.Agreed, make([]byte, 1000)))
			}
		}
		if n, err := lazy.TryReceive(make([]evs.Event, 1)); n == 0 || err != nil {
			t.Errorf("the program receives %d events: %v", n, err)
		}
	})
}

// TestIdleReaderHoldsUpNobody: two programs have received a few messages, with Events and with Receive, and wait for the
// next one. A flood to another group is then as quick as before: it does not even wait until the processor looks
// after its handles.
func TestIdleReaderHoldsUpNobody(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		go drain(c.Handle(1, rare))
		h := c.Handle(1, rare)
		go func() {
			for buf := make([]evs.Event, 1); t.Context().Err() == nil; {
				if _, err := h.Receive(t.Context(), buf); err != nil {
					return
				}
			}
		}()
		sender := c.Handle(2)
		flood := func() time.Duration {
			time.Sleep(time.Second)
			start := time.Now()
			for range 12_000 {
				must(t, sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{unread}, make([]byte, 1000)))
			}
			return time.Since(start)
		}
		before := flood()
		var after time.Duration
		for round := range 3 {
			// The announcement of a new, long list of groups fills the datagram of the last messages to the readers. So
			// each finishes that datagram in a call that returns no event.
			var many []evs.Group
			for i := range 100 {
				many = append(many, evs.GroupNamed(fmt.Sprint(round, ".", i)))
			}
			time.Sleep(time.Second) // The datagram must not have the end of the flood.
			for _, to := range [][]evs.Group{{rare}, {rare}, {rare}, many} {
				must(t, sender.McastGroups(t.Context(), evs.Agreed, to, []byte("short")))
			}
			after = max(after, flood())
		}
		if after > before+time.Millisecond {
			t.Errorf("the flood takes %v, and took %v before", after, before)
		}
	})
}
