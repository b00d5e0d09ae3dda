package evs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// TestAgreedOrder: all members of a cluster deliver the messages of all, their
// own included, in one order, over each transport.
func TestAgreedOrder(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		for _, tr := range []transport{multicast, unicast, unicast6} {
			for _, g := range []evs.Guarantee{evs.Agreed, evs.Safe} {
				t.Run(fmt.Sprintf("%s/%v", tr, g), func(t *testing.T) {
					_, hs := cluster(t, 3, tr)
					const each = 2000
					ctx := testContext(t)
					var wg sync.WaitGroup
					for i, h := range hs {
						wg.Go(func() {
							for k := range each {
								b := fmt.Appendf(nil, "%d of %d", k, i+1)
								if k%100 == 0 {
									b = append(b, make([]byte, 5000)...)
								}
								if err := h.McastJoined(ctx, g, b[:3], b[3:]); err != nil {
									t.Error(err)
									return
								}
							}
						})
					}
					got := make([][]received, len(hs))
					for i, h := range hs {
						wg.Go(func() { got[i] = collect(t, h, each*len(hs)) })
					}
					wg.Wait()
					for i := range got {
						if !slices.Equal(got[i], got[0]) {
							t.Fatalf("processors %d and 1 delivered different sequences", i+1)
						}
					}
				})
			}
		}
	})
}

// TestKernelLimits: a cluster works with the receive buffer that an ordinary
// user gets by default, 212,992 bytes as the kernel counts, and keeps to it.
func TestKernelLimits(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		cs := configs(t, 3, multicast)
		for i := range cs {
			cs[i].Socket.ReceiveBufferBytes = 212_992 / 2 // the kernel doubles what it is asked for
		}
		ps := open(t, cs)
		for _, p := range ps {
			if got := p.Info().ReceiveBufferBytes; got != 212_992 {
				t.Fatalf("receive buffer of %d bytes", got)
			}
		}
		exchange(t, handles(t, ps), 3000, 1000)
	})
}

// TestPortable: the portable implementation carries the same cluster.
func TestPortable(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		for _, tr := range []transport{multicast, unicast} {
			t.Run(string(tr), func(t *testing.T) {
				cs := configs(t, 3, tr)
				for i := range cs {
					cs[i].Socket.Kind = evs.SocketPortable
				}
				exchange(t, handles(t, open(t, cs)), 1000, 300)
			})
		}
	})
}

// TestMixed: processors with and without trains, with different MTUs, and with
// compression understand each other.
func TestMixed(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		cs := configs(t, 4, multicast)
		cs[1].Socket.GSO, cs[1].Socket.GRO = evs.SwitchOff, evs.SwitchOff
		cs[2].MTU = 1200
		cs[3].Socket.Kind = evs.SocketPortable
		exchange(t, handles(t, open(t, cs)), 1000, 2500)

		for _, c := range []evs.Compression{evs.CompressS2, evs.CompressZstd} {
			cs := configs(t, 2, multicast)
			cs[0].Compress = c
			exchange(t, handles(t, open(t, cs)), 1000, 2500)
		}
	})
}

// exchange lets every handle send, in all guarantees, messages of up to so many
// bytes, and checks what each promises.
func exchange(t *testing.T, hs []*evs.Handle, each, size int) {
	t.Helper()
	ctx := testContext(t)
	var wg sync.WaitGroup
	for i, h := range hs {
		wg.Go(func() {
			for k := range each {
				b := bytes.Repeat([]byte{byte(i), byte(k), byte(k >> 8)}, 1+k%(size/3))
				err := untilAccepted(func() error { return h.McastJoined(ctx, evs.Guarantee(1+k%4), b) })
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	got := make([][]received, len(hs))
	for i, h := range hs {
		wg.Go(func() { got[i] = collect(t, h, each*len(hs)) })
	}
	wg.Wait()
	for i := range got {
		if !slices.Equal(ordered(got[i]), ordered(got[0])) {
			t.Fatalf("handles %d and 0 delivered different orders", i)
		}
		checkFIFO(t, got[i])
		checkContent(t, got[i], size)
	}
}

func ordered(ms []received) []received {
	return slices.DeleteFunc(slices.Clone(ms), func(m received) bool { return m.guarantee < evs.Agreed })
}

// checkFIFO: FIFO and stronger messages of a sender come in the order of their
// numbers, and no message twice.
func checkFIFO(t *testing.T, ms []received) {
	t.Helper()
	last := map[evs.ProcessorID]uint64{}
	seen := map[received]bool{}
	for _, m := range ms {
		if seen[m] {
			t.Fatalf("message %d of %d came twice", m.number, m.sender)
		}
		seen[m] = true
		if m.guarantee == evs.Unordered {
			continue
		}
		if m.number <= last[m.sender] {
			t.Fatalf("message %d of %d came after %d", m.number, m.sender, last[m.sender])
		}
		last[m.sender] = m.number
	}
}

func checkContent(t *testing.T, ms []received, size int) {
	t.Helper()
	for _, m := range ms {
		if len(m.payload) < 3 {
			t.Fatalf("message %d of %d has %d bytes", m.number, m.sender, len(m.payload))
		}
		k := int(m.payload[1]) | int(m.payload[2])<<8
		want := bytes.Repeat([]byte{byte(m.sender - 1), byte(k), byte(k >> 8)}, 1+k%(size/3))
		if m.payload != string(want) || m.guarantee != evs.Guarantee(1+k%4) {
			t.Fatalf("message %d of %d came with other bytes", m.number, m.sender)
		}
	}
}

// TestGroups: a handle gets what is sent to a group that it has joined, once,
// and nothing else; senders need not have joined.
func TestGroups(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps := open(t, configs(t, 2, multicast))
		a, b := newHandle(t, ps[0], evs.Group{1}), newHandle(t, ps[1], evs.Group{1}, evs.Group{2})
		sender := newHandle(t, ps[0])
		ctx := testContext(t)
		var many []evs.Group // more than one datagram holds
		for i := range 200 {
			many = append(many, evs.Group{2, byte(i)})
		}
		many = append(many, evs.Group{1})
		mcast := func(payload string, to ...evs.Group) {
			t.Helper()
			must(t, sender.McastGroups(ctx, evs.Agreed, to, []byte(payload)))
		}
		mcast("both", evs.Group{1}, evs.Group{2})
		mcast("second", evs.Group{2})
		mcast("nobody", evs.Group{3})
		mcast("nowhere")
		mcast("many", many...)
		mcast("first", evs.Group{1})
		if got := payloads(collect(t, a, 3)); !slices.Equal(got, []string{"both", "many", "first"}) {
			t.Errorf("the handle in group 1 received %q", got)
		}
		if got := payloads(collect(t, b, 4)); !slices.Equal(got, []string{"both", "second", "many", "first"}) {
			t.Errorf("the handle in groups 1 and 2 received %q", got)
		}

		must(t, b.Leave(testContext(t), evs.Group{1}))
		mcast("not any more", evs.Group{1})
		mcast("still", evs.Group{2})
		if got := payloads(collect(t, b, 1)); !slices.Equal(got, []string{"still"}) {
			t.Errorf("after Leave the handle received %q", got)
		}
		if err := sender.McastJoined(ctx, evs.Agreed, nil); !errors.Is(err, evs.ErrNotJoined) {
			t.Errorf("McastJoined without a group: %v", err)
		}
		groups := make([]evs.Group, evs.MaxGroups+1)
		for i := range groups {
			groups[i] = evs.GroupNamed(fmt.Sprint(i))
		}
		for _, err := range []error{sender.McastGroups(ctx, evs.Agreed, groups), sender.Join(ctx, groups...)} {
			if !errors.Is(err, evs.ErrTooManyGroups) || !strings.Contains(err.Error(), "the limit is 1024") {
				t.Errorf("too many groups: %v", err)
			}
		}
	})
}

// TestManySets: more group sets than have short names travel all the same.
func TestManySets(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		_, hs := cluster(t, 2, multicast)
		const n = 1500
		for i := range n {
			to := []evs.Group{testGroup, {9, byte(i), byte(i >> 8)}}
			must(t, hs[0].McastGroups(testContext(t), evs.Agreed, to, fmt.Append(nil, i)))
		}
		for i, m := range collect(t, hs[1], n) {
			if m.payload != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, m.payload)
			}
		}
	})
}

func payloads(ms []received) (out []string) {
	for _, m := range ms {
		out = append(out, m.payload)
	}
	return out
}

// TestEventGroups: an event names all groups that its message was sent to.
func TestEventGroups(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		_, hs := cluster(t, 2, multicast)
		to := []evs.Group{{7}, testGroup, {8}}
		must(t, hs[0].McastGroups(testContext(t), evs.Agreed, to, []byte("x")))
		for e, err := range hs[1].Events(testContext(t)) {
			must(t, err)
			if e.Kind == evs.Deliver {
				if !slices.Equal(e.Groups(), to) {
					t.Fatalf("groups %v", e.Groups())
				}
				break
			}
		}
	})
}

// TestFirstEvent: a handle begins with the configuration.
func TestFirstEvent(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 3, multicast)
		buf := make([]evs.Event, 1)
		for i, h := range hs {
			if n, err := h.Receive(testContext(t), buf); n != 1 || err != nil {
				t.Fatal(n, err)
			}
			c := buf[0].Config
			if buf[0].Kind != evs.Regular || len(c.Members) != 3 || len(c.Joined) != 3 || c.Members[i] != ps[i].Self() {
				t.Fatalf("first event %+v, %+v", buf[0], c)
			}
			if c.ID != ps[0].Configuration().ID || c.ID == (evs.ConfigID{}) {
				t.Fatalf("configuration %v at %d, %v at 1", c.ID, i+1, ps[0].Configuration().ID)
			}
		}
	})
}

// TestTooLarge: a message above the maximum is refused, and nothing is sent.
func TestTooLarge(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Limits.MaxMessageBytes = 16 << 20
		}
		hs := handles(t, open(t, cs))
		if err := hs[0].McastJoined(testContext(t), evs.Agreed, make([]byte, 16<<20), []byte{1}); !errors.Is(err, evs.ErrTooLarge) {
			t.Fatalf("16 MiB and a byte: %v", err)
		}
		largest := bytes.Repeat([]byte("stampede"), 2<<20)
		must(t, hs[0].McastJoined(testContext(t), evs.Safe, largest[:5], largest[5:]))
		for _, h := range hs {
			if got := collect(t, h, 1)[0]; got.payload != string(largest) {
				t.Fatalf("a message of 16 MiB came as %d bytes", len(got.payload))
			}
		}
	})
}

// TestLend: lent memory is delivered and released, once, even when it was not
// worth lending.
func TestLend(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		_, hs := cluster(t, 2, multicast)
		for _, size := range []int{0, 10, 1300, 3000, 100_000, batch.DefaultMinLendBytes, 300_001} {
			b := bytes.Repeat([]byte("lend"), (size+3)/4)[:size]
			number, err := hs[0].McastZeroCopy(testContext(t), evs.Agreed, []evs.Group{testGroup}, [][]byte{b[:size/3], b[size/3:]})
			must(t, err)
			if got := collect(t, hs[1], 1)[0]; got.payload != string(b) || got.number != number {
				t.Fatalf("%d lent bytes came as %d", size, len(got.payload))
			}
			delivered, released := false, false
			for e, err := range hs[0].Events(testContext(t)) {
				must(t, err)
				delivered = delivered || e.Kind == evs.Deliver && e.Number == number && string(e.Payload) == string(b)
				if e.Kind == evs.Released {
					if e.Number != number || released {
						t.Fatalf("released %d, lent %d", e.Number, number)
					}
					released = true
				}
				if delivered && released {
					break
				}
			}
		}
	})
}

// TestServe: an application on the loop's goroutine gets the same events, and can
// answer from there.
func TestServe(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		_, hs := cluster(t, 2, multicast)
		stop := errors.New("enough")
		const n = 500
		served := make(chan error, 1)
		go func() {
			seen := 0
			served <- hs[1].Serve(testContext(t), func(es []evs.Event) error {
				for _, e := range es {
					if e.Kind != evs.Deliver || e.Sender == 2 {
						continue
					}
					seen++
					if err := hs[1].TryMcastJoined(evs.Agreed, []byte("re: "), e.Payload); err != nil {
						return err
					}
				}
				if seen == n {
					return stop
				}
				return nil
			})
		}()
		for i := range n {
			must(t, hs[0].McastJoined(testContext(t), evs.Agreed, fmt.Append(nil, i)))
		}
		answers := 0
		for _, m := range collect(t, hs[0], 2*n) {
			if m.sender == 2 {
				if want := fmt.Sprintf("re: %d", answers); m.payload != want {
					t.Fatalf("answer %q, want %q", m.payload, want)
				}
				answers++
			}
		}
		if err := <-served; !errors.Is(err, stop) {
			t.Fatalf("Serve returned %v", err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := hs[1].Serve(ctx, func([]evs.Event) error { return nil }); !errors.Is(err, context.Canceled) {
			t.Fatalf("Serve with an ended context returned %v", err)
		}
	})
}

// TestWouldBlock: who floods without ever receiving is told so instead of
// waiting for himself, others are only held up, and all goes on when he
// receives.
func TestWouldBlock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Limits.HistoryBytes, cs[i].Limits.SendQueueBytes, cs[i].Limits.MaxMessageBytes = 4<<20, 1<<20, 1<<16
		}
		hs := handles(t, open(t, cs))
		// A call that waits for the other reader is in no deadlock, so that reader pauses only for two seconds.
		total := make(chan int, 1)
		var wg sync.WaitGroup
		wg.Go(func() {
			const first = 4000 // fewer than the queue and two windows take
			time.Sleep(2 * time.Second)
			collect(t, hs[1], first)
			collect(t, hs[1], <-total-first)
		})
		payload := make([]byte, 1000)
		sent := 0
		for {
			err := hs[0].McastJoined(testContext(t), evs.Agreed, payload)
			if errors.Is(err, evs.ErrWouldBlock) {
				break
			}
			if err != nil || sent > 100_000 {
				t.Fatalf("after %d messages: %v", sent, err)
			}
			sent++
		}
		for {
			err := hs[0].TryMcastJoined(evs.Agreed, payload)
			if errors.Is(err, evs.ErrQueueFull) {
				break
			}
			if err != nil || sent > 200_000 {
				t.Fatalf("TryMcastJoined after %d messages: %v", sent, err)
			}
			sent++
		}
		total <- sent
		collect(t, hs[0], sent)
		wg.Wait()
	})
}

// TestBlockedSender: a blocked send ends with its context, and when the
// processor closes.
func TestBlockedSender(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Limits.HistoryBytes, cs[i].Limits.SendQueueBytes, cs[i].Limits.MaxMessageBytes = 4<<20, 1<<20, 1<<16
		}
		ps := open(t, cs)
		hs := handles(t, ps) // hs[1] never receives, and holds the group up
		sender := newHandle(t, ps[0])
		fill := func(ctx context.Context) error {
			for {
				if err := sender.McastGroups(ctx, evs.Agreed, []evs.Group{testGroup}, make([]byte, 1000)); err != nil {
					return err
				}
			}
		}
		full := make(chan struct{})
		go func() {
			for {
				if err := hs[0].TryMcastJoined(evs.Agreed, make([]byte, 1000)); err == evs.ErrQueueFull && hs[1].Stats().Bytes > 0 {
					close(full)
					return
				} else if err != nil {
					time.Sleep(time.Millisecond)
				}
			}
		}()
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error)
		go func() { ended <- fill(ctx) }()
		<-full
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("blocked send, context ended: %v", err)
		}
		go func() { ended <- fill(context.Background()) }()
		ps[0].Close()
		if err := <-ended; !errors.Is(err, evs.ErrClosed) {
			t.Errorf("blocked send, processor closed: %v", err)
		}
	})
}

// TestFlushAndLeave: after Flush the messages of this processor have their place, and Leave delivers
// them to the others before it closes.
func TestFlushAndLeave(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 3, multicast)
		for range 1000 {
			must(t, hs[1].McastJoined(testContext(t), evs.Agreed, []byte("x")))
		}
		must(t, hs[1].Flush(testContext(t)))
		if _, err := hs[2].McastConfirmed(testContext(t), evs.Agreed, []evs.Group{testGroup}, []byte("last words")); err != nil {
			t.Fatal(err)
		}
		must(t, ps[2].Leave(testContext(t)))
		for _, h := range hs[:2] {
			if got := collect(t, h, 1001); got[1000].payload != "last words" {
				t.Fatalf("last message %q", got[1000].payload)
			}
		}
		if _, err := hs[2].McastConfirmed(testContext(t), evs.Agreed, []evs.Group{testGroup}); !errors.Is(err, evs.ErrClosed) {
			t.Errorf("send after Leave: %v", err)
		}
		var err error
		for err == nil { // a daemon's client has what was on its way to it
			_, err = hs[2].Receive(testContext(t), make([]evs.Event, 100))
		}
		if !errors.Is(err, evs.ErrClosed) {
			t.Errorf("receive after Leave: %v", err)
		}
	})
}

// TestEventsAfterLeave: after Leave, handles receive all events that came before the end, also with a first call of
// Serve, and also if the context of Leave had ended.
func TestEventsAfterLeave(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ended, end := context.WithCancel(context.Background())
		end()
		for _, leave := range []context.Context{ended, testContext(t)} {
			ps, hs := cluster(t, 1, multicast)
			hs = append(hs, newHandle(t, ps[0], testGroup), newHandle(t, ps[0], testGroup))
			const n = 3 * evs.ServeBatch
			for range n {
				must(t, hs[0].McastJoined(testContext(t), evs.Agreed, []byte("x")))
			}
			collect(t, hs[2], n)                                                       // the others have them, too: each delivery goes to the handles in their order
			if err := ps[0].Leave(leave); err != nil && !errors.Is(err, leave.Err()) { // a lone processor may finish first
				t.Fatal(err)
			}
			collect(t, hs[0], n)
			served := 0
			err := hs[1].Serve(testContext(t), func(events []evs.Event) error {
				for _, e := range events {
					if e.Kind == evs.Deliver {
						served++
					}
				}
				return nil
			})
			if served != n || !errors.Is(err, evs.ErrClosed) {
				t.Fatalf("Serve: %d of %d messages, %v", served, n, err)
			}
		}
	})
}

// TestCloseHandle: a closed handle's calls return, and hold nobody up.
func TestCloseHandle(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 2, multicast)
		extra := newHandle(t, ps[1], testGroup)
		blocked := make(chan error)
		go func() {
			for _, err := range extra.Events(context.Background()) {
				if err != nil {
					blocked <- err
					return
				}
			}
		}()
		extra.Close()
		if err := <-blocked; !errors.Is(err, evs.ErrClosed) {
			t.Errorf("blocked Receive of a closed handle: %v", err)
		}
		if err := extra.Close(); err != nil {
			t.Errorf("second Close: %v", err)
		}
		exchange(t, hs, 500, 100)
	})
}

// TestPollAfterLeave: the descriptor is readable if the processor had ended before SyscallConn was called.
func TestPollAfterLeave(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 1, multicast)
		must(t, ps[0].Leave(testContext(t)))
		for _, err := range hs[0].Events(testContext(t)) {
			if err != nil && !errors.Is(err, evs.ErrClosed) {
				t.Fatal(err)
			}
		}
		raw, err := hs[0].SyscallConn()
		if errors.Is(err, errors.ErrUnsupported) {
			t.Skip("no descriptor on this system")
		}
		must(t, err)
		if !readable(t, raw, 0) {
			t.Error("a program that polls would wait for ever")
		}
	})
}

// TestPollWhileReceiving: SyscallConn may be called while another goroutine receives. Its
// descriptor tells of the events that this goroutine has left.
func TestPollWhileReceiving(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		_, hs := cluster(t, 1, multicast)
		const n = 2000
		for range n {
			must(t, hs[0].McastJoined(testContext(t), evs.Agreed, []byte("x")))
		}
		must(t, hs[0].Flush(testContext(t)))
		started, ended := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(ended)
			buf := make([]evs.Event, 1)
			for i := range n { // the first event is the configuration, so that one message is left
				if _, err := hs[0].Receive(testContext(t), buf); err != nil {
					t.Error(err)
				}
				if i == 0 {
					close(started)
				}
			}
		}()
		<-started
		raw, err := hs[0].SyscallConn()
		<-ended
		if errors.Is(err, errors.ErrUnsupported) {
			t.Skip("no descriptor on this system")
		}
		must(t, err)
		if !readable(t, raw, 60_000) {
			t.Error("not readable with an event")
		}
	})
}

// TestPrepared: a handle that is opened and joins before the processor takes part
// gets everything from the first configuration on; one that was never started
// is closed like any other.
func TestPrepared(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		p, err := evs.New(withNetwork(t, configs(t, 1, multicast)[0]))
		must(t, err)
		h := newHandle(t, p, testGroup)
		must(t, p.Start(testContext(t)))
		if err := p.Start(testContext(t)); err == nil {
			t.Error("started twice")
		}
		for i := range 10 {
			must(t, h.McastJoined(testContext(t), evs.Agreed, []byte{byte(i)}))
		}
		buf := make([]evs.Event, 1)
		if n, err := h.Receive(testContext(t), buf); n != 1 || err != nil || buf[0].Kind != evs.Regular {
			t.Fatalf("first comes %+v, %v", buf[0], err)
		}
		if got := collect(t, h, 10); got[9].payload != "\x09" {
			t.Errorf("%+v", got)
		}
		h.Close()
		p.Close()

		for _, end := range []func(*evs.Processor) error{(*evs.Processor).Close, func(p *evs.Processor) error { return p.Leave(testContext(t)) }} {
			p, err := evs.New(withNetwork(t, configs(t, 1, multicast)[0]))
			must(t, err)
			h, err := p.Handle(evs.HandleOptions{})
			must(t, err)
			if err := end(p); err != nil {
				t.Error(err)
			}
			if _, err := h.TryReceive(buf); !errors.Is(err, evs.ErrClosed) {
				t.Error(err)
			}
			if err := p.Start(testContext(t)); err == nil {
				t.Error("started after its end")
			}
		}
	})
}

// TestKeptPayloads: whoever keeps a payload for too long reads something else, and never
// crashes. What Events returns stays as it is.
func TestKeptPayloads(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		var kept, copied [][]byte
		func() {
			p := open(t, configs(t, 1, multicast))[0]
			h := newHandle(t, p, testGroup)
			for i := range 200 {
				must(t, h.McastJoined(testContext(t), evs.Agreed, bytes.Repeat([]byte{byte(i)}, 20_000)))
				if i%2 == 0 {
					for e, err := range h.Events(testContext(t)) {
						must(t, err)
						if e.Kind == evs.Deliver {
							copied = append(copied, e.Payload)
							break
						}
					}
					continue
				}
				buf := make([]evs.Event, 1)
				if _, err := h.Receive(testContext(t), buf); err != nil {
					t.Fatal(err)
				}
				kept = append(kept, buf[0].Payload)
			}
			if err := h.Close(); err != nil {
				t.Error(err)
			}
			if err := p.Close(); err != nil {
				t.Error(err)
			}
		}()
		for range 3 {
			runtime.GC()
		}
		sum := 0
		for _, b := range kept {
			for _, c := range b {
				sum += int(c)
			}
		}
		t.Logf("%d payloads, sum %d", len(kept), sum)
		for i, b := range copied {
			if !bytes.Equal(b, bytes.Repeat([]byte{byte(2 * i)}, 20_000)) {
				t.Fatalf("payload %d from Events has changed", i)
			}
		}
	})
}

// TestCallsInServe: a function that Serve runs cannot wait for the processor whose
// goroutine it has. Such calls fail, and closing works.
func TestCallsInServe(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := open(t, configs(t, 1, multicast))[0]
		h, other := newHandle(t, p, testGroup), newHandle(t, p)
		err := h.Serve(testContext(t), func([]evs.Event) error {
			if err := p.Leave(testContext(t)); err != evs.ErrServing {
				t.Errorf("Leave: %v", err)
			}
			short, cancel := context.WithTimeout(testContext(t), time.Minute)
			defer cancel()
			if err := other.Serve(short, func([]evs.Event) error { return nil }); err != evs.ErrServing {
				t.Errorf("Serve of another handle: %v", err)
			}
			if err := p.Wait(short); err != evs.ErrServing {
				t.Errorf("Wait: %v", err)
			}
			if err := h.Flush(testContext(t)); err != evs.ErrWouldBlock {
				t.Errorf("Flush: %v", err)
			}
			for {
				if err := h.McastJoined(testContext(t), evs.Agreed, make([]byte, 10_000)); err == evs.ErrWouldBlock {
					break
				} else if err != nil {
					t.Errorf("McastJoined: %v", err)
					break
				}
			}
			if err := p.Close(); err != evs.ErrUnconfirmed { // It cannot wait for the full queue.
				t.Errorf("Close: %v", err)
			}
			return nil
		})
		if !errors.Is(err, evs.ErrClosed) {
			t.Errorf("Serve: %v", err)
		}
		if err := p.Wait(testContext(t)); !errors.Is(err, evs.ErrClosed) {
			t.Errorf("Wait: %v", err)
		}
	})
}
