package daemon

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// TestManyClients: 200 programs share a processor and receive the same order.
func TestManyClients(t *testing.T) {
	testenv.OnRequest(t)
	bubble.Run(t, func(t *testing.T) {
		const clients = 200
		each := 20
		if testing.Short() {
			each = 5
		}
		r := newRig(t, ServerOptions{})
		before := countResources(t)
		hs := make([]*evs.Handle, clients)
		for i := range hs {
			hs[i] = r.dial(evs.HandleOptions{SocketOnly: i%2 == 0})
		}
		if n := r.s.Clients(); n != clients {
			t.Errorf("%d clients", n)
		}
		var wg sync.WaitGroup
		got := make([][]string, clients)
		for i, h := range hs {
			wg.Go(func() { send(t, h, each) })
			wg.Go(func() { got[i] = receive(t, h, clients*each) })
		}
		wg.Wait()
		for i := range got {
			if !slices.Equal(got[i], got[0]) {
				t.Fatalf("clients %d and 0 saw different sequences", i)
			}
		}
		for _, h := range hs {
			h.Close()
		}
		before.checkRestored(t)
	})
}

// TestConnectCycles: many programs connect and disconnect while another one works. Nothing
// is left of them.
func TestConnectCycles(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		cycles := 500
		if isLong() {
			cycles = 3000
		}
		r := newRig(t, ServerOptions{})
		witness := r.dial(evs.HandleOptions{})
		ctx := testContext(t)
		cycle := func() {
			h, err := evs.Dial(ctx, r.socket, evs.HandleOptions{})
			must(t, err)
			must(t, h.Join(ctx, group))
			must(t, h.McastJoined(ctx, evs.Agreed, []byte("hello")))
			h.Close()
		}
		for range 50 {
			cycle()
		}
		receive(t, witness, 50)
		eventually(t, "one client", func() bool { return r.s.Clients() == 1 })
		before, heap := countResources(t), testenv.LiveHeap()
		var wg sync.WaitGroup
		wg.Go(func() {
			if got := receive(t, witness, cycles); slices.ContainsFunc(got, func(m string) bool { return m != "hello" }) {
				t.Error("a message that nobody sent")
			}
		})
		for range cycles {
			cycle()
		}
		wg.Wait()
		eventually(t, "one client", func() bool { return r.s.Clients() == 1 })
		before.checkRestored(t)
		if now := testenv.LiveHeap(); now > heap+4<<20 {
			t.Errorf("the heap grew from %d to %d bytes", heap, now)
		}
	})
}

// TestBriefClients: nothing is left of programs that disconnect before they receive an event.
func TestBriefClients(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		before := countResources(t)
		for range 1000 {
			s := r.rawClient()
			s.hello(0)
			s.conn.Close()
		}
		eventually(t, "no client", func() bool { return r.s.Clients() == 0 })
		before.checkRestored(t)
	})
}

// TestStuckClient: a program that does not read its events is disconnected at its limit and
// gets the reason. Until then its messages are accepted. Other programs are not affected.
func TestStuckClient(t *testing.T) { withBothTransports(t, testStuckClient) }

func testStuckClient(t *testing.T, r *rig) {
	stuck := r.dial(evs.HandleOptions{QueueBytes: 1 << 20})
	other := r.dial(evs.HandleOptions{})
	const size, n = 10_000, 1000
	var wg sync.WaitGroup
	wg.Go(func() {
		if got := receive(t, other, n); len(got) != n {
			t.Errorf("%d messages", len(got))
		}
	})
	sent := 0
	for ; sent < n/2; sent++ {
		if err := stuck.McastJoined(testContext(t), evs.Agreed, make([]byte, size)); err != nil {
			break
		}
	}
	for range n - sent { // what the stuck one could not send any more, and the rest
		must(t, other.McastJoined(testContext(t), evs.Agreed, make([]byte, size)))
	}
	eventually(t, "the end of the stuck client", func() bool { return r.s.counters.Slow.Load() == 1 })
	var err error
	received := 0
	for buf := make([]evs.Event, 100); err == nil; {
		var k int
		k, err = stuck.Receive(testContext(t), buf)
		received += k
	}
	if !errors.Is(err, evs.ErrSlow) || !errors.Is(err, evs.ErrClosed) || !strings.Contains(err.Error(), "1048576") {
		t.Errorf("after %d events: %v", received, err)
	}
	if err := stuck.McastJoined(testContext(t), evs.Agreed, nil); !errors.Is(err, evs.ErrSlow) {
		t.Errorf("sending: %v", err)
	}
	// Its last messages may be lost in its own buffer. Others are sent in their place, so that
	// the other program receives as many as it expects.
	lost := n - int(r.s.counters.Messages.Load())
	for range lost {
		other.McastJoined(testContext(t), evs.Agreed, make([]byte, size))
	}
	wg.Wait()
}

// TestSlowClient: a program that reads slowly, within its limit, misses no event.
func TestSlowClient(t *testing.T) { withBothTransports(t, testSlowClient) }

func testSlowClient(t *testing.T, r *rig) {
	slow, other := r.dial(evs.HandleOptions{}), r.dial(evs.HandleOptions{})
	const n = 10_000
	var wg sync.WaitGroup
	wg.Go(func() { receive(t, other, n) })
	send(t, other, n)
	wg.Wait() // the other has everything: now the slow one begins
	if got := receive(t, slow, n); len(got) != n {
		t.Errorf("%d messages", len(got))
	}
}

// TestMessageLongerThanQueue: a program that reads receives a message that is longer than its limit for waiting events, and those
// that come at the same time.
func TestMessageLongerThanQueue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		c := testConfig(t)
		c.Limits.MaxMessageBytes = 4 << 20
		r := serve(t, startProcessor(t, c), ServerOptions{})
		h := r.dial(evs.HandleOptions{QueueBytes: 1 << 20})
		sizes := []int{100_000, 4 << 20, 100_000}
		for _, n := range sizes {
			if _, err := h.McastConfirmed(testContext(t), evs.Agreed, []evs.Group{group}, make([]byte, n)); err != nil {
				t.Fatal(err)
			}
		}
		receive(t, h, len(sizes))
	})
}

// TestHoldGroup: the group waits for a program that may hold it, and no message is lost.
func TestHoldGroup(t *testing.T) { withBothTransports(t, testHoldGroup) }

func testHoldGroup(t *testing.T, r *rig) {
	slow := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock})
	other := r.dial(evs.HandleOptions{})
	const n, size = 600, 50_000 // 30 MB: more than the history, and than any queue
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for k := range n {
			b := make([]byte, size)
			b[0] = byte(k)
			if err := other.McastJoined(testContext(t), evs.Agreed, b); err != nil {
				t.Error(err)
				return
			}
		}
		other.Flush(testContext(t))
	}()
	var wg sync.WaitGroup
	wg.Go(func() { receive(t, other, n) })
	defer wg.Wait()
	select {
	case <-sent:
		t.Fatal("all was ordered, though nobody took it")
	case <-time.After(500 * time.Millisecond): // long enough to see that it waits
	}
	for k, m := range receive(t, slow, n) {
		if len(m) != size || m[0] != byte(k) {
			t.Fatalf("message %d has %d bytes and begins with %d", k, len(m), m[0])
		}
	}
	<-sent
}

// TestSizes: messages of all lengths arrive complete. One that is too long is refused.
func TestSizes(t *testing.T) { withBothTransports(t, testSizes) }

func testSizes(t *testing.T, r *rig) {
	for _, confirm := range []bool{false, true} {
		h := r.dial(evs.HandleOptions{})
		send := h.McastGroups
		if confirm {
			send = func(ctx context.Context, g evs.Guarantee, to []evs.Group, iov ...[]byte) error {
				_, err := h.McastConfirmed(ctx, g, to, iov...)
				return err
			}
		}
		for _, size := range []int{0, 1, 7, 8, 9, 1350, 64 << 10, 256<<10 - 17, 256 << 10, 1 << 20} {
			b := bytes.Repeat([]byte("abcdefg"), size/7+1)[:size]
			must(t, send(testContext(t), evs.Agreed, []evs.Group{group}, b[:size/3], nil, b[size/3:]))
			if got := receive(t, h, 1); len(got) != 1 || got[0] != string(b) {
				t.Errorf("%d bytes came back as %d", size, len(got[0]))
			}
		}
		if err := send(testContext(t), evs.Agreed, []evs.Group{group}, make([]byte, 1<<20+1)); !errors.Is(err, evs.ErrTooLarge) {
			t.Errorf("a message that is too large: %v", err)
		}
		h.Close()
	}
}

// TestCancelled: a context ends a blocked call, and later calls work.
func TestCancelled(t *testing.T) { withBothTransports(t, testCancelled) }

func testCancelled(t *testing.T, r *rig) {
	h := r.dial(evs.HandleOptions{})
	buf := make([]evs.Event, 10)
	if n, err := h.Receive(testContext(t), buf); n != 1 || err != nil || buf[0].Kind != evs.Regular {
		t.Fatalf("%d, %v, %+v", n, err, buf[0])
	}
	for i := range 50 {
		ctx, cancel := context.WithCancel(context.Background())
		blocked := make(chan error, 1)
		go func() { _, err := h.Receive(ctx, buf); blocked <- err }()
		if i%2 == 0 {
			runtime.Gosched()
		}
		cancel()
		if err := <-blocked; err != context.Canceled {
			t.Fatal(err)
		}
		if n, err := h.TryReceive(buf); n != 0 || err != nil {
			t.Fatalf("%d, %v", n, err)
		}
		number, err := h.McastConfirmed(testContext(t), evs.Safe, []evs.Group{group}, []byte("x"))
		must(t, err)
		if n, err := h.Receive(testContext(t), buf); n != 1 || err != nil || buf[0].Number != number || buf[0].SenderHandle != h.ID() || buf[0].Sender != h.Self().ID {
			t.Fatalf("%d, %v, %+v", n, err, buf[0])
		}
	}
}

// TestFloodingItself: a program that receives its own messages more slowly than it sends them
// is slowed down and not disconnected.
func TestFloodingItself(t *testing.T) {
	testenv.NotShort(t)
	withRig(t, func(t *testing.T, r *rig) {
		h := r.dial(evs.HandleOptions{QueueBytes: 24 << 20})
		const n, size, first = 600, 100_000, 2 * eventRingBytes / 100_000
		ctx, b, q := testContext(t), make([]byte, size), r.s.clientList()[0].events
		flood := func(messages int) {
			for range messages {
				must(t, h.McastJoined(ctx, evs.Agreed, b))
			}
		}
		flood(first)
		eventually(t, "a full ring", func() bool { return q.bytes.Load() > eventRingBytes/2 })
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			got := 0
			for e, err := range h.Events(ctx) {
				time.Sleep(time.Millisecond)
				if err != nil {
					t.Errorf("after %d of %d messages: %v", got, n, err)
				} else if e.Kind == evs.Deliver {
					got++
				}
				if err != nil || got == n {
					return
				}
			}
		})
		eventually(t, "the daemon knows that the program reads", func() bool { return q.progress.Load() > 0 })
		flood(n - first)
	})
}

// TestCloseDuringHello: a server that is closed while programs connect disconnects all of them.
func TestCloseDuringHello(t *testing.T) {
	for range 20 {
		t.Run("", func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				var wg sync.WaitGroup
				for range 10 {
					wg.Go(func() {
						h, err := evs.Dial(testContext(t), r.socket, evs.HandleOptions{})
						if err != nil {
							return
						}
						defer h.Close()
						for _, err := range h.Events(testContext(t)) {
							if err != nil {
								if !errors.Is(err, evs.ErrClosed) {
									t.Error(err)
								}
								return
							}
						}
					})
				}
				for r.s.counters.Connected.Load() == 0 {
					runtime.Gosched() // a sleep would last until all handshakes are over
				}
				r.s.Close()
				wg.Wait()
			})
		})
	}
}

// noBuffers is a socket for which the system has no memory at the moment.
type noBuffers struct{ syscall.RawConn }

func (noBuffers) Write(func(fd uintptr) bool) error { return syscall.ENOBUFS }

// TestNoBuffers: events wait if the system has no memory for a write.
func TestNoBuffers(t *testing.T) {
	own, file, err := ipcio.SocketPair(smallSendBuffer)
	must(t, err)
	defer own.Close()
	defer file.Close()
	s := &socketTransport{eventSocket: eventSocket{conn: own, direct: ipcio.NewWriter(noBuffers{})}}
	if n, full, err := s.write([][]byte{[]byte("event")}); n != 0 || !full || err != nil {
		t.Errorf("%d bytes, full %v, %v", n, full, err)
	}
}
