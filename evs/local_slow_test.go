package evs_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

var news = evs.GroupNamed("news")

// openHandle starts a processor with a handle that has these options, and has joined news.
func openHandle(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, o evs.HandleOptions) *evs.Handle {
	t.Helper()
	p, err := evs.New(c.Config(id))
	must(t, err)
	h, err := p.Handle(o)
	must(t, err)
	must(t, errors.Join(h.Join(t.Context(), news), p.Start(t.Context())))
	return h
}

// some returns list, and with -short, for the race detector, only its first element.
func some[T any](list ...T) []T {
	if testing.Short() {
		return list[:1]
	}
	return list
}

// fewer returns all, and with -short, for the race detector, few.
func fewer(all, few int) int {
	if testing.Short() {
		return few
	}
	return all
}

// simulate is evstest.Run after hasOwnNetwork.
func simulate(t *testing.T, f func(*testing.T, *evstest.Cluster)) {
	t.Helper()
	hasOwnNetwork(t)
	evstest.Run(t, f)
}

// drain receives all events until the handle ends.
func drain(h *evs.Handle) {
	for range h.Events(context.Background()) {
	}
}

// numbered returns a payload that tells message n from others: the number, and random bytes that depend on it.
func numbered(n, size int) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(n))
	r := rand.NewChaCha8([32]byte(append(slices.Clone(b), make([]byte, 28)...)))
	b = append(b, make([]byte, size-4)...)
	r.Read(b[4:])
	return b
}

// TestBusyProgramMissesNothing: a program is busy while another processor is restarted six times.
// It receives all messages, unchanged, and its processor remains a member, whatever the program was doing.
func TestBusyProgramMissesNothing(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	type message struct {
		bytes   int
		inParts bool
	}
	receive := func(t *testing.T, h *evs.Handle, buf []evs.Event) []evs.Event {
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second) // a message may be missing
		defer stop()
		n, err := h.Receive(ctx, buf)
		must(t, err)
		return buf[:n]
	}
	for _, busy := range []struct {
		name  string
		first func(*testing.T, *evs.Handle) []evs.Event // what it receives before it is busy, and still uses afterwards
	}{
		{"before it receives", func(*testing.T, *evs.Handle) []evs.Event { return nil }},
		{"with the events of Receive", func(t *testing.T, h *evs.Handle) []evs.Event { return receive(t, h, make([]evs.Event, 4)) }},
		{"in a loop over Events", func(t *testing.T, h *evs.Handle) []evs.Event {
			var list []evs.Event
			for e := range h.Events(t.Context()) {
				if list = append(list, e); len(list) == 4 {
					break
				}
			}
			return list
		}},
	} {
		for _, message := range some(message{5_000, true}, message{5_000, false}, message{10, false}) { // several datagrams each, and several in a datagram
			t.Run(fmt.Sprintf("%s, %+v", busy.name, message), func(t *testing.T) {
				size := message.bytes
				simulate(t, func(t *testing.T, c *evstest.Cluster) {
					one := c.Handle(1, news)
					c.Handle(2)
					h := openHandle(t, c, 3, evs.HandleOptions{InParts: message.inParts})
					go drain(one)
					sent := 0
					send := func(messages int) {
						for range messages {
							must(t, one.McastJoined(t.Context(), evs.Agreed, numbered(sent, size)))
							sent++
						}
						time.Sleep(100 * time.Millisecond)
					}
					send(20)
					events := busy.first(t, h)
					for range 6 {
						send(50)
						c.Crash(2)
						time.Sleep(time.Second)
						send(50)
						c.Handle(2)
						time.Sleep(time.Second)
					}
					got := 0
					check := func(events []evs.Event) {
						for _, e := range events {
							switch {
							case e.Kind == evs.Regular && !slices.ContainsFunc(e.Config.Members, func(m evs.Member) bool { return m.ID == 1 }):
								t.Fatalf("processor 3 has lost processor 1: %+v", e.Config)
							case e.Kind == evs.Deliver:
								if b := bytes.Join(e.AppendParts(nil), nil); !bytes.Equal(b, numbered(got, size)) {
									t.Fatalf("message %d is %.10x…", got, b)
								}
								got++
							}
						}
					}
					check(events)
					for buf := make([]evs.Event, 100); got < sent; {
						check(receive(t, h, buf))
					}
				})
			})
		}
	}
}

// TestCompressedMessagesInUse: a program uses some of the messages of a compressed datagram, while configurations begin and end.
// They do not change.
func TestCompressedMessagesInUse(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		config := c.Config(1)
		config.Compress = evs.CompressS2
		p, err := evs.New(config)
		must(t, err)
		one, err := p.Handle(evs.HandleOptions{})
		must(t, errors.Join(err, one.Join(t.Context(), news), p.Start(t.Context())))
		go drain(one)
		h := c.Handle(3, news)
		time.Sleep(time.Second)
		sent, got := 0, 0
		payload := func(n int) []byte { return fmt.Appendf(nil, "message %06d, which can be compressed", n) }
		send := func() {
			for range 500 {
				must(t, one.McastJoined(t.Context(), evs.Agreed, payload(sent)))
				sent++
			}
			time.Sleep(time.Millisecond)
		}
		receive := func(most int) []evs.Event {
			events := make([]evs.Event, most)
			n, err := h.TryReceive(events)
			must(t, err)
			return events[:n]
		}
		check := func(events []evs.Event) {
			for _, e := range events {
				if e.Kind != evs.Deliver {
					continue
				}
				if !bytes.Equal(e.Payload, payload(got)) {
					t.Fatalf("message %d is %q", got, e.Payload)
				}
				got++
			}
		}
		for range 5 {
			send()
			c.Handle(2)
			for len(p.Configuration().Members) < 3 {
				time.Sleep(100 * time.Microsecond)
			}
			send()
			check(receive(600)) // the end of a configuration, and a part of a datagram of the next one
			time.Sleep(100 * time.Millisecond)
			events := receive(10)
			c.Crash(2)
			time.Sleep(time.Second)
			for range 20 { // so that memory that is free is used again
				send()
			}
			check(events)
			check(receive(20_000))
		}
		time.Sleep(time.Second)
		check(receive(20_000))
		if got != sent {
			t.Errorf("%d of %d messages", got, sent)
		}
	})
}

// sendUntilBlocked sends until a message is not accepted for a second, or limit bytes were sent. It returns the bytes.
func sendUntilBlocked(t *testing.T, h *evs.Handle, size, limit int) (sent int) {
	for payload := make([]byte, size); sent < limit; {
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		err := h.McastJoined(ctx, evs.Agreed, payload)
		stop()
		if err != nil {
			break
		}
		sent += size
	}
	return sent
}

// TestSilentProgram: a program joins a group and never receives. WhenFull says what happens then.
func TestSilentProgram(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	const much = 12 << 20 // more than a processor keeps
	for _, size := range some(10_000, 1000) {
		run := func(name string, o evs.HandleOptions, f func(t *testing.T, sender, silent *evs.Handle)) {
			t.Run(fmt.Sprintf("%s, %d bytes", name, size), func(t *testing.T) {
				simulate(t, func(t *testing.T, c *evstest.Cluster) {
					one, two := c.Handle(1, news), c.Handle(2, news)
					silent := openHandle(t, c, 3, o)
					go drain(one)
					go drain(two)
					f(t, one, silent)
				})
			})
		}
		closed := func(t *testing.T, silent *evs.Handle) {
			if _, err := silent.Receive(t.Context(), make([]evs.Event, 1)); !errors.Is(err, evs.ErrSlow) || !errors.Is(err, evs.ErrClosed) {
				t.Errorf("Receive: %v", err)
			}
			if err := silent.McastJoined(t.Context(), evs.Agreed, nil); !errors.Is(err, evs.ErrSlow) {
				t.Errorf("McastJoined: %v", err)
			}
			if err := silent.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
		}
		run("default", evs.HandleOptions{}, func(t *testing.T, sender, silent *evs.Handle) {
			if sendUntilBlocked(t, sender, size, much) == much {
				t.Error("nobody waits for the program")
			}
			time.Sleep(25 * time.Second)
			if sendUntilBlocked(t, sender, size, much) == much {
				t.Error("nobody waits for the program after 25 s")
			}
			time.Sleep(10 * time.Second)
			if sendUntilBlocked(t, sender, size, much) < much {
				t.Error("the others still wait after 35 s")
			}
			closed(t, silent)
		})
		run("block", evs.HandleOptions{WhenFull: evs.OverflowBlock}, func(t *testing.T, sender, silent *evs.Handle) {
			sendUntilBlocked(t, sender, size, much)
			time.Sleep(40 * time.Second)
			sendUntilBlocked(t, sender, size, much) // the send queue may have had some room
			if n := sendUntilBlocked(t, sender, size, much); n > 0 {
				t.Errorf("%d bytes were accepted", n)
			}
			if n, err := silent.TryReceive(make([]evs.Event, 1)); n == 0 || err != nil {
				t.Errorf("the program receives %d events: %v", n, err)
			}
		})
		run("disconnect", evs.HandleOptions{WhenFull: evs.OverflowDisconnect, QueueBytes: 8 << 20}, func(t *testing.T, sender, silent *evs.Handle) {
			if sendUntilBlocked(t, sender, size, 6<<20) < 6<<20 {
				t.Error("the others wait for the program")
			}
			if n, err := silent.TryReceive(make([]evs.Event, 1)); n == 0 || err != nil {
				t.Errorf("with 6 of 8 MiB, the program receives %d events: %v", n, err)
			}
			if sendUntilBlocked(t, sender, size, much) < much {
				t.Error("the others wait for the program")
			}
			closed(t, silent)
		})
	}
}

// TestSilentPrograms: programs of two processors stop receiving, one of them later. The others wait for both at the same
// time.
func TestSilentPrograms(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, size := range some(1<<20, 1000) {
		for _, late := range some(1<<20, 0) {
			t.Run(fmt.Sprintf("%d bytes, %d later", size, late), func(t *testing.T) {
				simulate(t, func(t *testing.T, c *evstest.Cluster) {
					one, two, three := c.Handle(1, news), c.Handle(2, news), c.Handle(3, news)
					go drain(one)
					ctx, stop := context.WithTimeout(t.Context(), 35*time.Second)
					defer stop()
					go func() {
						for got := 0; got < late; {
							buf := make([]evs.Event, 1)
							three.Receive(ctx, buf)
							got += len(buf[0].Payload)
						}
					}()
					for sent := 0; sent < 12<<20; sent += size {
						if err := one.McastJoined(ctx, evs.Unordered, make([]byte, size)); err != nil {
							t.Fatalf("after %d bytes: %v", sent, err)
						}
					}
					for _, h := range []*evs.Handle{two, three} {
						if _, err := h.Receive(t.Context(), make([]evs.Event, 1)); !errors.Is(err, evs.ErrSlow) {
							t.Error(err)
						}
					}
				})
			})
		}
	}
}

// TestBurstForASmallQueue: much arrives at once for a program with a small queue, which receives without delay. Its handle
// is not closed.
func TestBurstForASmallQueue(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		const messages = 200
		one, h := c.Handle(1, news), openHandle(t, c, 2, evs.HandleOptions{WhenFull: evs.OverflowDisconnect, QueueBytes: 4096})
		go drain(one)
		go func() {
			for i := range messages {
				if err := one.McastJoined(t.Context(), evs.Agreed, numbered(i, 10_000)); err != nil {
					t.Error(err)
				}
				if i%20 == 0 {
					time.Sleep(time.Second)
				}
			}
		}()
		for got := 0; got < messages; {
			events := make([]evs.Event, 10)
			n, err := h.Receive(t.Context(), events)
			if err != nil {
				t.Fatalf("after %d messages: %v", got, err)
			}
			for _, e := range events[:n] {
				if e.Kind == evs.Deliver {
					got++
				}
			}
		}
	})
}

// TestEventsOfAClosedHandle: handles are closed while the program uses the same events of each. They do not change.
func TestEventsOfAClosedHandle(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, size := range some(5_000, 100) {
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			one := c.Handle(1, news)
			go drain(one)
			handles := []*evs.Handle{c.Handle(2, news), c.Handle(2, news), c.Handle(2, news)}
			for i := range 100 {
				must(t, one.McastJoined(t.Context(), evs.Agreed, numbered(i, size)))
			}
			time.Sleep(time.Second)
			events := make([][]evs.Event, len(handles))
			for i, h := range handles {
				events[i] = make([]evs.Event, 60)
				n, err := h.Receive(t.Context(), events[i])
				if err != nil || n < len(events[i]) {
					t.Fatal(n, err)
				}
			}
			sendUntilBlocked(t, one, size, 100<<20)
			time.Sleep(35 * time.Second)
			for i, h := range handles {
				if sendUntilBlocked(t, one, size, 12<<20) < 12<<20 {
					t.Error("the other processor still waits")
				}
				got := 0
				for _, e := range events[i] {
					if e.Kind != evs.Deliver {
						continue
					}
					if !bytes.Equal(e.Payload, numbered(got, size)) {
						t.Fatalf("handle %d: message %d is %.10x…", i, got, e.Payload)
					}
					got++
				}
				if _, err := h.Receive(t.Context(), events[i]); !errors.Is(err, evs.ErrSlow) {
					t.Error(err)
				}
			}
		})
	}
}

// TestHungPrograms: one program after the other hangs with its events, and never calls again. The others wait for 30 s for
// each of them.
func TestHungPrograms(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, size := range some(1000, 10_000) {
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			one := c.Handle(1, news)
			go drain(one)
			config := c.Config(2)
			config.Limits = evs.Limits{HistoryBytes: 8 << 20, ReassemblyBytes: 32 << 20} // the least
			p, err := evs.New(config)
			must(t, errors.Join(err, p.Start(t.Context())))
			time.Sleep(time.Second) // until both are in one configuration
			for i := range fewer(10, 2) {
				h, err := p.Handle(evs.HandleOptions{})
				must(t, errors.Join(err, h.Join(t.Context(), news)))
				sendUntilBlocked(t, one, size, 7<<18) // nearly a share
				must(t, one.Flush(t.Context()))
				// The program receives before the messages are copied, so that their memory must be pinned.
				if _, err := h.Receive(t.Context(), make([]evs.Event, 4000)); err != nil {
					t.Fatal(err)
				}
				if sendUntilBlocked(t, one, size, 12<<20) == 12<<20 {
					t.Fatal("nobody waits for the program")
				}
				time.Sleep(35 * time.Second)
				if err := h.McastJoined(t.Context(), evs.Agreed, nil); !errors.Is(err, evs.ErrSlow) {
					t.Fatalf("handle %d: %v", i, err)
				}
			}
		})
	}
}

// TestIdleProgramsWithEvents: programs keep their handles and their last events, which together are more than the processor's
// memory. They have left the group, so nobody may wait for them.
func TestIdleProgramsWithEvents(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	const size, history = 1000, 8 << 20
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		one := c.Handle(1, news)
		go drain(one)
		config := c.Config(2)
		config.Limits = evs.Limits{HistoryBytes: history, ReassemblyBytes: 32 << 20} // the least
		p, err := evs.New(config)
		must(t, errors.Join(err, p.Start(t.Context())))
		time.Sleep(time.Second) // until both are in one configuration
		for i := range 8 {
			h, err := p.Handle(evs.HandleOptions{})
			must(t, errors.Join(err, h.Join(t.Context(), news)))
			const share = 7 << 18
			if sent := sendUntilBlocked(t, one, size, share); sent < share {
				t.Fatalf("beside %d idle programs, the sender is blocked after %d bytes", i, sent)
			}
			must(t, one.Flush(testenv.Context(t)))
			// The program receives before the messages are copied, so that their memory must be pinned.
			_, err = h.Receive(t.Context(), make([]evs.Event, 4000))
			must(t, errors.Join(err, h.Leave(t.Context(), news)))
			time.Sleep(time.Second)
		}
		if sent := sendUntilBlocked(t, one, size, history); sent < history {
			t.Errorf("the sender is blocked after %d bytes", sent)
		}
	})
}

// TestLentMessageInUse: a program uses a message that another one of its processor has lent. It does not change, although
// configurations begin and end, and the lender writes to its memory when it has that back.
func TestLentMessageInUse(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		lender, user := c.Handle(1, news), c.Handle(1, news)
		page := numbered(7, batch.DefaultMinLendBytes)
		number, err := lender.McastZeroCopy(t.Context(), evs.Agreed, []evs.Group{news}, [][]byte{page})
		must(t, err)
		released := make(chan struct{})
		go func() {
			for e := range lender.Events(t.Context()) {
				if e.Kind == evs.Released && e.Number == number {
					clear(page)
					close(released)
				}
			}
		}()
		buf := make([]evs.Event, 1)
		for buf[0].Kind != evs.Deliver {
			if _, err := user.Receive(t.Context(), buf); err != nil {
				t.Fatal(err)
			}
		}
		for range 10 {
			c.Handle(2)
			time.Sleep(time.Second)
			c.Crash(2)
			time.Sleep(time.Second)
		}
		if !bytes.Equal(buf[0].Payload, numbered(7, len(page))) {
			t.Error("the message has changed")
		}
		if _, err := user.Receive(t.Context(), buf); err != nil {
			t.Fatal(err)
		}
		<-released
	})
}

// TestCloseAfterErrSlow: a program learns from a call that sends that its handle has ended. It closes the handle and opens
// another one, several times. That costs its processor no memory.
func TestCloseAfterErrSlow(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		one := c.Handle(1, news)
		go drain(one)
		for i := range fewer(8, 2) {
			h := c.Handle(2, news)
			if i == 0 {
				time.Sleep(time.Second) // until both are in one configuration
			}
			sendUntilBlocked(t, one, 1000, 3<<20)
			if _, err := h.Receive(t.Context(), make([]evs.Event, 4000)); err != nil { // the program works with them
				t.Fatal(err)
			}
			sendUntilBlocked(t, one, 1000, 100<<20)
			time.Sleep(35 * time.Second)
			if err := h.McastJoined(t.Context(), evs.Agreed, nil); !errors.Is(err, evs.ErrSlow) {
				t.Fatalf("handle %d: %v", i, err)
			}
			h.Close()
		}
	})
}

// TestWaitingForAnotherHandle: senders wait for a program with OverflowBlock. Another handle of its processor works with
// one message in that time. It is not closed, because nobody waits for it.
func TestWaitingForAnotherHandle(t *testing.T) {
	t.Parallel()
	for _, o := range some(evs.OverflowDefault, evs.OverflowDisconnect) {
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			one := c.Handle(1, news)
			go drain(one)
			p, err := evs.New(c.Config(2))
			must(t, err)
			silent, err1 := p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
			busy, err2 := p.Handle(evs.HandleOptions{WhenFull: o})
			must(t, errors.Join(err1, err2, silent.Join(t.Context(), news), busy.Join(t.Context(), news), p.Start(t.Context())))
			ended := make(chan error, 1)
			go func() {
				for buf := make([]evs.Event, 1); ; {
					if _, err := busy.Receive(t.Context(), buf); err != nil {
						ended <- err
						return
					}
					if buf[0].Number == 2000 {
						time.Sleep(40 * time.Second)
					}
				}
			}()
			if sendUntilBlocked(t, one, 1000, 50<<20) == 50<<20 {
				t.Error("nobody waits")
			}
			time.Sleep(45 * time.Second)
			select {
			case err := <-ended:
				t.Errorf("option %d: %v", o, err)
			default:
			}
		})
	}
}

// TestIdleProgramIsNotSlow: a program that does not receive, but holds nobody up, is left alone. So is one that
// receives a few events a minute.
func TestIdleProgramIsNotSlow(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		one, idle, slow := c.Handle(1, news), c.Handle(2, news), c.Handle(3, news)
		go drain(one)
		for range 32 {
			one.McastJoined(t.Context(), evs.Agreed, []byte("x"))
			time.Sleep(time.Second)
		}
		go drain(idle)
		sendUntilBlocked(t, one, 10_000, 100<<20)
		for range 2 {
			time.Sleep(25 * time.Second)
			if _, err := slow.Receive(t.Context(), make([]evs.Event, 1)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestSlowProgramMaySend: a program that receives all the time, but slowly, can wait for room in the send queue.
func TestSlowProgramMaySend(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		h := c.Handle(1, news)
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
		defer stop()
		go func() {
			for range h.Events(ctx) {
				time.Sleep(15 * time.Millisecond)
			}
		}()
		var err error
		for err == nil {
			err = h.McastJoined(ctx, evs.Agreed, make([]byte, 64))
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

// TestHistoryInUse: a program uses an event for long, and all others send so much meanwhile that they have to wait.
// Then configurations change. Its processor takes part in them all the same, and the event does not change.
func TestHistoryInUse(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		const size = 1000
		sent := map[evs.ProcessorID]int{}
		senders := map[evs.ProcessorID]*evs.Handle{}
		c.Handle(2)
		for _, id := range []evs.ProcessorID{1, 4, 5, 6, 7, 8} {
			senders[id] = c.Handle(id, news)
			go drain(senders[id])
		}
		h := openHandle(t, c, 3, evs.HandleOptions{WhenFull: evs.OverflowBlock})
		send := func() {
			for id, h := range senders {
				for {
					ctx, stop := context.WithTimeout(t.Context(), 100*time.Millisecond)
					err := h.McastJoined(ctx, evs.Agreed, numbered(sent[id], size))
					stop()
					if err != nil {
						break
					}
					sent[id]++
				}
			}
		}
		must(t, senders[1].McastJoined(t.Context(), evs.Agreed, numbered(0, size)))
		sent[1]++
		time.Sleep(time.Second)
		buf := make([]evs.Event, 3) // for the configuration and the message
		n, err := h.Receive(t.Context(), buf)
		must(t, err)
		for range fewer(2, 1) {
			send()
			c.Crash(2)
			time.Sleep(time.Second)
			c.Handle(2)
			time.Sleep(time.Second)
		}
		for got := map[evs.ProcessorID]int{}; ; {
			for _, e := range buf[:n] {
				if e.Kind == evs.Regular && e.Config.Members[0].ID != 1 {
					t.Fatalf("processor 3 has lost processor 1: %+v", e.Config)
				}
				if e.Kind == evs.Deliver {
					if !bytes.Equal(e.Payload, numbered(got[e.Sender], size)) {
						t.Fatalf("message %d of %d from %d is %.10x…", got[e.Sender], sent[e.Sender], e.Sender, e.Payload)
					}
					got[e.Sender]++
				}
			}
			if maps.Equal(got, sent) {
				return
			}
			if n, err = h.Receive(t.Context(), buf); err != nil {
				t.Fatalf("after %v of %v messages: %v", got, sent, err)
			}
		}
	})
}

// TestManyWorkers: more programs than a processor can keep configurations each work for long with events of another
// configuration. The cluster does not wait for them, so none of them ends, and no event changes.
func TestManyWorkers(t *testing.T) {
	t.Parallel()
	for _, size := range some(5_000, 100) {
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			one := c.Handle(1, news)
			go drain(one)
			p, err := evs.New(c.Config(3))
			must(t, err)
			const workers = 12
			var hs []*evs.Handle
			for range workers {
				h, err := p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
				must(t, errors.Join(err, h.Join(t.Context(), news)))
				hs = append(hs, h)
			}
			must(t, p.Start(t.Context()))
			sent := 0
			send := func() {
				for range 3 {
					must(t, one.McastJoined(t.Context(), evs.Agreed, numbered(sent, size)))
					sent++
				}
				time.Sleep(100 * time.Millisecond)
			}
			got := make([]int, workers)
			using := make([][]evs.Event, workers)
			check := func(i int) {
				for _, e := range using[i] {
					if e.Kind == evs.Regular && e.Config.Members[0].ID != 1 {
						t.Fatalf("processor 3 has lost processor 1: %+v", e.Config)
					}
					if e.Kind == evs.Deliver {
						if !bytes.Equal(e.Payload, numbered(got[i], size)) {
							t.Fatalf("worker %d: message %d is %.10x…", i, got[i], e.Payload)
						}
						got[i]++
					}
				}
				using[i] = nil
			}
			receive := func(i, most int) {
				buf := make([]evs.Event, most)
				n, err := hs[i].Receive(t.Context(), buf)
				if err != nil {
					t.Fatalf("worker %d: %v", i, err)
				}
				using[i] = buf[:n]
			}
			for i := range workers {
				c.Handle(2)
				send()
				for len(using[i]) == 0 || using[i][0].Kind != evs.Deliver || got[i] < sent-2 { // up to the middle of a datagram
					check(i)
					receive(i, 1)
				}
				c.Crash(2)
				time.Sleep(time.Second)
			}
			time.Sleep(10 * time.Second)
			send()
			for i := range workers {
				for check(i); got[i] < sent; check(i) {
					receive(i, 2)
				}
			}
		})
	}
}

// TestNoSilentGap: programs receive at random times, while much is sent and another processor is restarted all the
// time. Each program receives all messages, or its handle ends with ErrSlow. Their processor remains a member.
func TestNoSilentGap(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, seed := range some[uint64](0, 1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, c *evstest.Cluster) {
				r := rand.New(rand.NewPCG(seed, 0))
				upTo := func(r *rand.Rand, d time.Duration) { time.Sleep(time.Duration(r.Int64N(int64(d)))) }
				messages := fewer(1500, 500)
				one := c.Handle(1, news)
				c.Handle(2)
				go drain(one)
				p, err := evs.New(c.Config(3))
				must(t, err)
				programs := sync.WaitGroup{}
				for _, o := range []evs.Overflow{evs.OverflowDefault, evs.OverflowBlock, evs.OverflowDisconnect, evs.OverflowDefault} {
					h, err := p.Handle(evs.HandleOptions{WhenFull: o, QueueBytes: 10 << 20})
					must(t, errors.Join(err, h.Join(t.Context(), news)))
					r := rand.New(rand.NewPCG(seed, uint64(h.ID())))
					pause, buf := time.Duration(r.IntN(8)+1)*time.Second, make([]evs.Event, 1+r.IntN(200))
					programs.Go(func() {
						for got := 0; got < messages; {
							n, err := h.Receive(t.Context(), buf)
							if errors.Is(err, evs.ErrSlow) {
								t.Logf("program %d ends after %d messages: %v", o, got, err)
								return
							}
							if err != nil {
								t.Error(err)
								return
							}
							upTo(r, pause) // the events must not change meanwhile
							for _, e := range buf[:n] {
								if e.Kind == evs.Regular && e.Config.Members[0].ID != 1 {
									t.Errorf("processor 3 has lost processor 1: %+v", e.Config)
								}
								if e.Kind != evs.Deliver {
									continue
								}
								if !bytes.Equal(e.Payload, numbered(got, len(e.Payload))) {
									t.Errorf("program %d: message %d is %.10x…", o, got, e.Payload)
									return
								}
								got++
							}
						}
					})
				}
				must(t, p.Start(t.Context()))
				stop := make(chan struct{})
				restarts := sync.WaitGroup{}
				restarts.Go(func() {
					r := rand.New(rand.NewPCG(seed, 0))
					for {
						select {
						case <-stop:
							return
						case <-time.After(time.Second):
						}
						c.Crash(2)
						upTo(r, time.Second)
						c.Handle(2)
					}
				})
				for i := range messages {
					must(t, one.McastJoined(t.Context(), evs.Agreed, numbered(i, 4+r.IntN(1<<r.IntN(18)))))
					if r.IntN(100) == 0 {
						upTo(r, 5*time.Second)
					}
				}
				programs.Wait()
				close(stop)
				restarts.Wait()
			})
		})
	}
}
