package evs_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/hub"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// concurrentPort lets senders and receivers run passes in simulated time.
type concurrentPort struct{ *hub.Port }

func (concurrentPort) Concurrent() {}

// pair is two processors. The first is the sequencer, and the second sends to it.
type pair struct {
	t                *testing.T
	ps               []*evs.Processor
	receiver, sender *evs.Handle
	port             *hub.Port // of the receiver; nil in real time
}

func newPair(t *testing.T) *pair {
	p := &pair{t: t}
	cs := configs(t, 2, unicast)
	for i := range slices.Backward(cs) {
		cs[i].Protocol.MoveSequencer = evs.SwitchOff
		if bubble.Inside(t) {
			p.port = bubble.Port(t, cs[i].Bind)
			cs[i].Network = concurrentPort{p.port}
		}
	}
	p.ps = open(t, cs)
	p.receiver = newHandle(t, p.ps[0], testGroup)
	p.sender = newHandle(t, p.ps[1])
	return p
}

func (p *pair) send(payload string) {
	must(p.t, p.sender.TryMcastGroups(evs.Agreed, []evs.Group{testGroup}, []byte(payload)))
}

// sendSingly sends n messages, with a millisecond after each.
func (p *pair) sendSingly(n int) {
	for range n {
		p.send("single")
		time.Sleep(time.Millisecond)
	}
}

// receive calls handle for each message, on another goroutine. The channel gets the error that ends this.
func (p *pair) receive(ctx context.Context, handle func(payload string)) chan error {
	ended := make(chan error, 1)
	go func() {
		for e, err := range p.receiver.Events(ctx) {
			if err != nil {
				ended <- err
			} else if e.Kind == evs.Deliver {
				handle(string(e.Payload))
			}
		}
	}()
	return ended
}

// awaitLease sends until the receiver runs the passes.
func (p *pair) awaitLease() {
	for ctx := testContext(p.t); !p.receiver.WaitsOnNetwork(); p.sendSingly(1) {
		must(p.t, ctx.Err())
	}
}

// roundTrip returns how long a message waits for its stamp.
func (p *pair) roundTrip() time.Duration {
	began := time.Now()
	p.send("stamp this")
	must(p.t, p.sender.Flush(testContext(p.t)))
	return time.Since(began)
}

func TestSingleMessagesChangeNoGoroutine(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPair(t)
		p.receive(t.Context(), func(string) {})
		p.sendSingly(200)
		sent, received := p.ps[1].Counters().Loop.SenderPasses, p.ps[0].Counters().Loop.ReceiverPasses
		if sent < 170 || received < 170 {
			t.Errorf("for 200 messages, the sender ran %d passes and the receiver %d", sent, received)
		}
	})
}

func TestBurstsShareDatagrams(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPair(t)
		p.sendSingly(10)
		for range 50 {
			p.send("first")
			p.sendSingly(1)
		}
		time.Sleep(time.Second)
		if n := p.ps[1].Counters().Order.SentData; n < 10+50 || n > 10+50+1 { // the first pair comes unexpectedly
			t.Errorf("10 single messages and 50 pairs took %d datagrams", n)
		}
	})
}

func TestSlowReceiverRunsNoPasses(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPair(t)
		p.receive(t.Context(), func(string) { time.Sleep(100 * time.Microsecond) })
		p.sendSingly(100)
		if n := p.ps[0].Counters().Loop.ReceiverPasses; n != 0 {
			t.Errorf("it ran %d", n)
		}
	})
}

func TestSometimesSlowReceiverRarelyDelaysPasses(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPair(t)
		p.receive(t.Context(), func(payload string) {
			if payload == "slow" {
				time.Sleep(evs.MaxAbsence / 2)
			}
		})
		delayed := 0
		for range 20 {
			p.sendSingly(24)
			if p.receiver.WaitsOnNetwork() {
				delayed++
			}
			p.send("slow")
			time.Sleep(time.Millisecond)
		}
		if delayed == 0 || delayed > 2 {
			t.Errorf("the receiver had the loop at %d of 20 slow messages, want 1 or 2", delayed)
		}
	})
}

func TestLoopResumesWhenReceiverStaysAway(t *testing.T) {
	test := func(t *testing.T) {
		p := newPair(t)
		stopped := make(chan struct{})
		p.receive(t.Context(), func(payload string) {
			if payload == "stop" {
				close(stopped)
				<-t.Context().Done()
			}
		})
		p.awaitLease()
		const usual = 100 * time.Microsecond // a round trip takes up to three reactions of 20 µs
		p.send("stop")
		<-stopped
		first, second := p.roundTrip(), p.roundTrip()
		if bubble.Inside(t) && (first > usual+evs.MaxAbsence || second > usual) {
			t.Errorf("stamps took %v and then %v", first, second)
		}
		if n := len(p.ps[1].Configuration().Members); n != 2 {
			t.Errorf("%d members are left", n)
		}
	}
	t.Run("simulated", func(t *testing.T) { bubble.Run(t, test) })
	t.Run("real", func(t *testing.T) {
		testenv.Real(t)
		if runtime.GOOS != "linux" || runtime.GOMAXPROCS(0) == 1 || raceEnabled {
			t.Skip("receivers run no passes here, or are too slow for it")
		}
		test(t)
	})
}

func TestLoopFinishesThePassOfAReceiverThatStaysAway(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPair(t)
		must(t, p.receiver.Close())
		p.receiver = newHandle(t, p.ps[1], testGroup) // the sequencer would not suspend a pass
		p.sender = newHandle(t, p.ps[0])
		watcher := newHandle(t, p.ps[0], evs.GroupNamed("safe"))
		p.receive(t.Context(), func(payload string) {
			if payload == "stop" {
				<-t.Context().Done()
			}
		})
		p.awaitLease()
		p.send("stop")
		time.Sleep(evs.MaxAbsence / 2)
		if !p.receiver.HasSuspendedPass() {
			t.Error("the receiver has finished its pass before it returned")
		}
		began := time.Now()
		must(t, p.sender.TryMcastGroups(evs.Safe, []evs.Group{evs.GroupNamed("safe")}, []byte("acknowledge this")))
		collect(t, watcher, 1)
		if d := time.Since(began); d > evs.MaxAbsence {
			t.Errorf("the acknowledgement took %v", d)
		}
	})
}

func TestReceiverThatRunsPassesCanBeInterrupted(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		interrupt func(p *pair, cancel func())
		want      error
	}{
		"context":   {func(_ *pair, cancel func()) { cancel() }, context.Canceled},
		"handle":    {func(p *pair, _ func()) { p.receiver.Close() }, evs.ErrClosed},
		"processor": {func(p *pair, _ func()) { friend.Of(p.ps[0]).Abort() }, evs.ErrClosed},
		"network":   {func(p *pair, _ func()) { p.port.Break(broken) }, broken},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				p := newPair(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				ended := p.receive(ctx, func(string) {})
				p.awaitLease()
				began := time.Now()
				c.interrupt(p, cancel)
				if err := <-ended; !errors.Is(err, c.want) || time.Since(began) >= evs.MaxAbsence {
					t.Errorf("got %v after %v, want %v at once", err, time.Since(began), c.want)
				}
			})
		})
	}
}

func TestServeGetsWhatSendersDeliver(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		p := newPair(t)
		p.sender = p.receiver // the sequencer delivers its own messages in the pass that sends them
		served := make(chan struct{}, 100)
		go p.receiver.Serve(t.Context(), func(events []evs.Event) error {
			if events[len(events)-1].Kind == evs.Deliver {
				served <- struct{}{}
			}
			return nil
		})
		for i := range cap(served) {
			p.send("own")
			time.Sleep(100 * time.Microsecond)
			if len(served) != i+1 {
				t.Fatalf("message %d waits", i)
			}
		}
	})
}

// TestBorrowersTakeTurns mixes all calls that borrow or recall the loop. It is mainly for the race detector.
func TestBorrowersTakeTurns(t *testing.T) {
	test := func(t *testing.T, receiver int) {
		const each = 400
		p := newPair(t)
		must(t, p.receiver.Close())
		p.receiver = newHandle(t, p.ps[receiver], testGroup)
		ctx := testContext(t)
		var senders sync.WaitGroup
		for i, processor := range p.ps {
			h := newHandle(t, processor)
			senders.Go(func() {
				r := rand.New(rand.NewPCG(uint64(i), 0))
				for k := range each {
					err := h.McastGroups(ctx, evs.Agreed, []evs.Group{testGroup}, []byte{byte(k)})
					switch r.IntN(80) {
					case 0:
						h.Flush(ctx)
					case 1:
						h.Poll(make([]evs.Event, 1))
					case 2:
						short, cancel := context.WithTimeout(ctx, time.Millisecond)
						h.Serve(short, func([]evs.Event) error { return nil })
						cancel()
					}
					if err != nil {
						t.Error(err)
					}
					time.Sleep(time.Duration(r.IntN(8)) * 60 * time.Microsecond)
				}
			})
		}
		defer senders.Wait()
		next := map[evs.ProcessorID]byte{}
		for _, m := range collect(t, p.receiver, 2*each) {
			if m.payload[0] != next[m.sender] {
				t.Fatalf("got message %d of processor %d, want %d", m.payload[0], m.sender, next[m.sender])
			}
			next[m.sender]++
		}
	}
	for receiver, name := range []string{"sequencer", "member"} {
		t.Run("simulated "+name, func(t *testing.T) { bubble.Run(t, func(t *testing.T) { test(t, receiver) }) })
		t.Run("real "+name, func(t *testing.T) {
			testenv.Real(t)
			test(t, receiver)
		})
	}
}
