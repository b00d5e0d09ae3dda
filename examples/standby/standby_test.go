package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// A world is a simulated cluster of three hosts with a copy on each.
type world struct {
	*evstest.Cluster
	t          *testing.T
	processors [4]*evs.Processor // each host's processor, at the index of its ID
	copies     [4]*standby

	// mu guards the following fields.
	mu     sync.Mutex
	places map[string]int            // the place that each answered order has got
	before func(*standby, evs.Event) // if set, it is called before a copy handles an event
}

func inWorld(t *testing.T, f func(t *testing.T, w *world)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		w := &world{Cluster: c, t: t, places: map[string]int{}}
		for host := range evs.ProcessorID(3) {
			w.boot(host + 1)
		}
		time.Sleep(2 * time.Second)
		f(t, w)
	})
}

func (w *world) boot(host evs.ProcessorID) {
	config := w.Config(host)
	config.Expect = evs.Expected{Count: 3}
	p, err := evs.New(config)
	testenv.Must(w.t, err)
	testenv.Must(w.t, p.Start(w.t.Context()))
	w.processors[host] = p
	w.startCopy(host)
}

func (w *world) startCopy(host evs.ProcessorID) {
	h, err := w.processors[host].Handle(evs.HandleOptions{GroupChanges: true, WhenFull: evs.OverflowDisconnect})
	testenv.Must(w.t, err)
	s := &standby{h: h, copies: 3, book: newBook(), log: log.New(w.t.Output(), fmt.Sprint("host ", host, ": "), log.Lmicroseconds)}
	w.copies[host] = s
	ctx := w.t.Context()
	testenv.Must(w.t, s.join(ctx))
	go s.serve(ctx, func(ctx context.Context, e evs.Event) error {
		if before := w.hook(); before != nil {
			before(s, e)
		}
		return s.handle(ctx, e)
	})
}

// freeze makes the copy of a host hang in its next event for which when is true, until thaw is called.
func (w *world) freeze(host evs.ProcessorID, when func(*standby, evs.Event) bool) (thaw func()) {
	ctx, thaw := context.WithCancel(w.t.Context())
	frozen := w.copies[host]
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier := w.before
	w.before = func(s *standby, e evs.Event) {
		if earlier != nil {
			earlier(s, e)
		}
		if s == frozen && when(s, e) {
			<-ctx.Done()
		}
	}
	return thaw
}

func atOnce(*standby, evs.Event) bool { return true }

func (w *world) hook() func(*standby, evs.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.before
}

// order does what the gateway does, one order at a time. It returns how many were answered when ctx ends.
func (w *world) order(ctx context.Context, p *evs.Processor, gateway string, count, size int) (answered int) {
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil || h.Join(ctx, evs.GroupNamed(gateway)) != nil {
		return 0
	}
	defer h.Close()
	for answered < count {
		order := fmt.Sprintf("%s %d/%d %s", gateway, answered+1, answered, strings.Repeat("x", size))
		if ctx.Err() != nil || h.McastGroups(ctx, evs.Safe, []evs.Group{ordersGroup}, []byte(order)) != nil {
			break
		}
		limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		for e, err := range h.Events(limited) {
			var number, place int
			fmt.Sscan(string(e.Payload), &number, &place)
			if number == answered+1 {
				w.mu.Lock()
				w.places[order] = place
				w.mu.Unlock()
				answered++
				break
			}
			if err != nil {
				break
			}
		}
		cancel()
		time.Sleep(5 * time.Millisecond)
	}
	return answered
}

// wantAnswers sends orders through a host, and checks how many are answered within five seconds.
func (w *world) wantAnswers(host evs.ProcessorID, gateway string, count, size, want int) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	if got := w.order(ctx, w.processors[host], gateway, count, size); got != want {
		w.t.Fatalf("%d orders of %s were answered, want %d", got, gateway, want)
	}
}

// wantBooks checks that the hosts have equal books, with each order once, and each answered one in its place.
func (w *world) wantBooks(hosts ...evs.ProcessorID) {
	w.t.Helper()
	synctest.Sleep(5 * time.Second)
	first := w.copies[hosts[0]].book
	for _, host := range hosts {
		if b := w.copies[host].book; b.digest() != first.digest() {
			w.t.Fatalf("host %d has %v, but host %d has %v", host, b, hosts[0], first)
		}
	}
	places := map[string]int{}
	for i, order := range first.orders {
		if places[order] != 0 {
			w.t.Fatalf("%.20q is in the book twice", order)
		}
		places[order] = i + 1
	}
	for order, place := range w.places {
		if places[order] != place {
			w.t.Fatalf("%.20q was answered with place %d, but has %d", order, place, places[order])
		}
	}
}

func TestAJoinerGetsTheBookAlthoughItsDonorDies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.wantAnswers(1, "first", 40, 60_000, 40)
		w.copies[3].h.Close()
		donor, requests := w.copies[2], 0
		w.mu.Lock()
		w.before = func(s *standby, e evs.Event) {
			if s == donor && e.Kind == evs.Deliver && e.Groups()[0] == s.self().inbox() {
				if requests++; requests == 3 {
					s.h.Close()
				}
			}
		}
		w.mu.Unlock()
		w.startCopy(3)
		w.wantAnswers(1, "second", 20, 10, 20)
		w.wantBooks(1, 3)
		if requests < 3 {
			t.Errorf("the donor got %d requests, so it did not die midway", requests)
		}
	})
}

func TestAFrozenCopyIsReplacedAndReturns(t *testing.T) {
	for host := range evs.ProcessorID(3) {
		inWorld(t, func(t *testing.T, w *world) {
			w.wantAnswers(2, "before", 5, 10, 5)
			thaw := w.freeze(host+1, atOnce)
			w.wantAnswers(2, "frozen", 5, 10, 5)
			w.Partition(host + 1)
			time.Sleep(2 * time.Second)
			w.Heal() // The round of the merge waits for the frozen copy again.
			time.Sleep(2 * time.Second)
			w.wantAnswers(2, "merged", 5, 10, 5)
			thaw()
			w.wantAnswers(2, "thawed", 5, 10, 5)
			w.wantBooks(1, 2, 3)
		})
	}
}

func TestAJoinerGetsTheBookAlthoughItsDonorFreezes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.wantAnswers(1, "first", 40, 60_000, 40)
		w.copies[3].h.Close()
		w.freeze(2, func(s *standby, e evs.Event) bool { return e.Kind == evs.Deliver && e.Groups()[0] == s.self().inbox() })
		w.startCopy(3)
		w.wantBooks(1, 3)
	})
}

func TestOneCopyBesideTwoFrozenOnesStopsAnswering(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		thawSecond, thawThird := w.freeze(2, atOnce), w.freeze(3, atOnce)
		time.Sleep(10 * time.Second)
		w.wantAnswers(1, "gateway", 5, 10, 0)
		thawSecond()
		w.wantAnswers(1, "gateway", 5, 10, 5)
		thawThird()
		w.wantBooks(1, 2, 3)
	})
}

func TestAMinorityAnswersNothingAndCatchesUpAfterTheMerge(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.wantAnswers(1, "before", 5, 10, 5)
		w.Partition(1)
		w.wantAnswers(1, "minority", 5, 10, 0)
		w.wantAnswers(2, "majority", 5, 10, 5)
		w.Heal()
		w.wantAnswers(1, "minority", 5, 10, 5)
		w.wantBooks(1, 2, 3)
	})
}

// Host 1 expects too many, so it alone takes the configuration for not quorate.
func TestACopyWithoutTheQuorumDoesNotStopTheOthers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		testenv.Must(t, w.processors[1].SetExpected(evs.Expected{Count: 7}))
		time.Sleep(time.Second)
		w.wantAnswers(2, "gateway", 5, 10, 5)
		w.wantBooks(1, 2, 3)
	})
}

func TestARestartedCopyMakesNoMajorityWithAStaleOne(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Partition(3)
		w.wantAnswers(1, "early", 5, 10, 5)
		w.copies[2].h.Close()
		w.Partition(1)
		time.Sleep(2 * time.Second)
		w.startCopy(2)
		w.wantAnswers(3, "late", 5, 10, 0)
		w.Heal()
		w.wantAnswers(3, "late", 5, 10, 5)
		w.wantBooks(1, 2, 3)
	})
}

// Only host 3 crashes, so every answered order stays in some book.
func TestAnsweredOrdersSurviveRandomFaults(t *testing.T) {
	testenv.OnRequest(t)
	inWorld(t, func(t *testing.T, w *world) {
		ctx, cancel := context.WithCancel(t.Context())
		var gateways sync.WaitGroup
		for _, host := range []evs.ProcessorID{1, 2} {
			gateways.Go(func() { w.order(ctx, w.processors[host], fmt.Sprint("gateway", host), 1e6, 100) })
		}
		for host := range evs.ProcessorID(3) {
			thaw := w.freeze(host+1, atOnce)
			time.Sleep(2 * time.Second)
			w.Chaos(3 * time.Second)
			time.Sleep(4 * time.Second)
			thaw()
			time.Sleep(2 * time.Second)
			w.Chaos(3 * time.Second)
			w.Crash(3)
			w.boot(3)
		}
		w.wantAnswers(3, "last", 5, 10, 5)
		cancel()
		gateways.Wait()
		w.wantBooks(1, 2, 3)
	})
}

func FuzzEnter(f *testing.F) {
	f.Add("a 1 x\na 1 x\na 3 y\nb 1\na 2/1 z\nc 2/1")
	f.Fuzz(func(t *testing.T, orders string) {
		b, copied := newBook(), newBook()
		for order := range strings.SplitSeq(orders, "\n") {
			_, first := b.enter(order)
			before := b.digest()
			if _, second := b.enter(order); second != first || b.digest() != before {
				t.Fatalf("%q got the answer %q and then %q, or was entered twice", order, first, second)
			}
		}
		for _, order := range b.snapshot() {
			copied.enter(order)
		}
		if copied.digest() != b.digest() {
			t.Errorf("the copy has %v, want %v", copied, b)
		}
	})
}
