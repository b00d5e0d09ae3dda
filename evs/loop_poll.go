package evs

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"stampede/batch"
)

// Poll is TryReceive for a program that spins, and has the shortest delay. It does the work of the
// processor on the calling goroutine: it sends what was queued, looks once at the network, and
// returns the events, often none. It does not wait, and allocates nothing. As with Receive, payloads
// and groups are valid until the next call of a receiving method.
//
// While a program polls, the processor's own goroutine rests. So call Poll again as soon as you have
// handled the events or sent a message: until then nothing is sent, and other members may wait for the
// order of the messages that Poll has returned. Nothing is lost if you do not. The processor's goroutine
// resumes when a call blocks, such as Flush or Receive, and at most 20 ms after the last Poll. A program
// that waits for the descriptor of SyscallConn should therefore call TryReceive, not Poll.
//
// Several handles of a processor may poll, also on different goroutines. While a handle of the processor
// is in Serve, and through a daemon, Poll only takes the events that are waiting. A daemon's ring
// needs no system call for that. In package evstest, Poll waits for events for up to a millisecond
// of simulated time.
//
// If spinning goroutines occupy all of GOMAXPROCS, Poll lets the others run. See docs/latency.md.
func (h *Handle) Poll(buf []Event) (n int, err error) {
	l, embedded := h.backend.(*local)
	switch {
	case !embedded:
		n, err = h.TryReceive(buf)
	case l.p.polling.simulated:
		return l.pollSimulated(buf)
	default:
		n, err = l.poll(buf)
	}
	if n == 0 && err == nil {
		h.spinner.Yield()
	}
	return n, err
}

// polling decides who runs the passes: the loop's goroutine, or callers of Poll.
//
//	loop runs ──── Poll sets active ────> loop rests, and Poll runs the passes
//	          <─── active stays clear ───
//
// The resting loop clears active at intervals, and so does each call that is about to block.
type polling struct {
	turn      sync.Mutex    // held by whoever runs the event loop: its own goroutine or, while that rests, a caller of Poll
	active    atomic.Bool   // whether a program has called Poll since this flag was last cleared, so that the loop's goroutine may rest
	woken     atomic.Bool   // whether new work was signalled by Processor.wake since Poll last ran the protocol
	servers   atomic.Int32  // number of running calls of Serve, whose callbacks need the event loop's own goroutine
	recall    chan struct{} // wakes the event loop's resting goroutine, to check whether a program still calls Poll
	simulated bool          // whether the network runs in simulated time, which passes only while all goroutines are blocked
}

// pollTimes is what Poll remembers between calls. Times are those of Processor.now.
type pollTimes struct {
	polled   int64  // time (ns) at which Poll, or the loop that spins for a Router, last looked at the network
	stepped  int64  // time (ns) at which Poll last ran a protocol step, which handles timers and sends
	sent     int64  // time (ns) at which a protocol step run by Poll last sent messages of this processor
	lastSent uint64 // sequence number of this processor's last sent message, to notice when a protocol step has sent more
	tidied   int64  // time (ns) at which Poll last checked for slow handles and published the counters
	due      int64  // time (ns) at which Poll must run the next protocol step even if nothing arrives
	advanced bool   // whether messages were delivered since the last protocol step, so that the step that acknowledges them is still due
}

// These times are in ns.
const (
	// restInterval is how often the resting loop checks that Poll is still called.
	restInterval = 10_000_000
	// recallGrace is how long the recalled loop waits for a Poll of another goroutine.
	recallGrace = 20_000
	// spinGap is the longest time between two calls of a program that counts as spinning.
	spinGap = 1_000_000
	// backlogTime is how long passes wait while the program takes the events of the last one.
	backlogTime = 500_000
	// stepHold is how long after a message the next step waits for another one. In a quick
	// succession of messages, that saves the datagrams that would have stamps only.
	stepHold = 15_000
	// quietTime is how long nothing must have happened before Poll does work that can wait.
	quietTime = 100_000
	// warmInterval is how often an idle Poll runs a step that is not due. That keeps the step's code and data
	// in the CPU's caches, which a shared core loses within a millisecond.
	warmInterval = 50_000
	// longestUntidy is the longest time for which Poll postpones tidy if there is no quiet moment.
	longestUntidy = 30_000_000
)

// fewArrivals limits the datagrams that are delivered ahead of their step, because the other members
// wait for that step while the program handles the messages.
const fewArrivals = 4

func (g *polling) init(n Network) {
	g.turn.Lock() // for the loop
	g.recall = make(chan struct{}, 1)
	_, g.simulated = n.(interface{ Simulated() })
}

// wake makes the next pass due, whoever runs it.
func (p *Processor) wake() {
	p.polling.woken.Store(true)
	p.net.Wake()
}

// recallLoop makes the loop's goroutine resume, unless another goroutine goes on polling. Calls that are
// about to block use it, because they may be on the goroutine that has polled.
func (p *Processor) recallLoop() {
	g := &p.polling
	g.active.Store(false)
	select {
	case g.recall <- struct{}{}:
	default:
	}
}

// needsLoop reports whether only the loop's goroutine may run passes.
func (p *Processor) needsLoop() bool { return p.polling.servers.Load() > 0 || p.closing.Load() }

// rest leaves the passes to Poll for as long as it is called.
func (p *Processor) rest() {
	g := &p.polling
	interval := min(restInterval, p.failureTimeout()/30)
	timer := time.NewTimer(min(spinGap, interval)) // a program that polls only now and then must not stop the processor
	defer timer.Stop()
	p.loop.poll = pollTimes{}
	g.active.Store(false)
	g.turn.Unlock()
	defer g.turn.Lock()
	for resting := true; resting && !p.needsLoop(); timer.Reset(interval) {
		select {
		case <-timer.C:
			resting = g.active.Swap(false)
		case <-g.recall:
			for end := p.now() + recallGrace; !g.active.Load() && p.now() < end; {
				runtime.Gosched()
			}
			resting = g.active.Load()
		}
	}
}

// poll is Handle.Poll at an embedded processor.
func (h *local) poll(buf []Event) (n int, err error) {
	p, g := h.p, &h.p.polling
	if p.needsLoop() || h.closed.Load() {
		return h.take(buf, false)
	}
	first := !g.active.Load() && !g.active.Swap(true)
	// A pass for each bufferful would send short trains, and receive faster than the program reads.
	if h.backlogUntil != 0 && p.now() < h.backlogUntil {
		if n, err = h.take(buf, false); n > 0 || err != nil {
			return n, err
		}
	}
	if g.turn.TryLock() {
		h.passForPoll()
	} else if first {
		p.net.Wake() // the loop rests before its next pass
	}
	n, err = h.take(buf, false)
	if h.backlogUntil = 0; n > 0 && n == len(buf) {
		h.backlogUntil = p.now() + backlogTime
	}
	return n, err
}

// passForPoll releases the events of the last call, and does what is due. It unlocks polling.turn.
func (h *local) passForPoll() {
	p := h.p
	defer p.polling.turn.Unlock()
	h.reading.Lock()
	h.giveBack()
	h.reading.Unlock()
	if err := p.pollOnce(); err != nil {
		p.fail(err)
		p.closing.Store(true)
		p.recallLoop()
	}
}

// pollOnce is Processor.pass in another order: it sends what the program has queued before it receives,
// and delivers a few arrivals before their step. So a reply carries the stamp and the acknowledgement
// for its request.
func (p *Processor) pollOnce() error {
	l, t, now := &p.loop, &p.loop.poll, p.now()
	// After a pause, a step before the receive would find timeouts that the waiting datagrams disprove.
	spinning := now-t.polled < spinGap
	t.polled = now
	if spinning && (p.polling.woken.Load() || t.advanced && now >= t.due) {
		l.beginPass(now)
		if err := p.stepForPoll(now); err != nil {
			return err
		}
		now = p.now()
	}
	n, err := p.net.Receive(l.arrivals)
	if err != nil {
		return err
	}
	if n == 0 && spinning && now < t.due {
		return p.idle(now)
	}
	l.beginPass(now)
	l.core.Receive(now, l.arrivals[:n])
	if spinning && areFew(l.arrivals[:n]) && l.core.Advance(now) {
		p.distribute()
		t.advanced, t.due = true, min(t.due, t.sent+stepHold)
		return l.fatal
	}
	return p.stepForPoll(now)
}

// areFew reports whether there are arrivals, but no trains and at most fewArrivals.
func areFew(arrivals []batch.Received) bool {
	for i := range arrivals {
		if i == fewArrivals || arrivals[i].SegmentBytes != 0 {
			return false
		}
	}
	return len(arrivals) > 0
}

// stepForPoll is the part of a pass from the step on.
func (p *Processor) stepForPoll(now int64) error {
	l, t := &p.loop, &p.loop.poll
	p.polling.woken.Store(false)
	p.short.Store(false)
	if err := p.step(now); err != nil {
		return err
	}
	p.distribute()
	p.collect(now)
	t.stepped, t.advanced, t.due = now, false, p.deadline(now)
	if s := l.core.Session(); s != nil && s.LastSent() != t.lastSent {
		t.sent, t.lastSent = now, s.LastSent()
	}
	if now-t.tidied >= longestUntidy || now >= p.nextLook() {
		p.tidy(now)
	}
	return l.fatal
}

// idle counts a series of Polls without work as one wait of the loop. It calls tidy in a quiet moment, and
// keeps the caches warm.
func (p *Processor) idle(now int64) (err error) {
	l, t := &p.loop, &p.loop.poll
	if l.until == 0 {
		l.counters.Waits++
	}
	switch {
	case l.began > t.tidied && now-l.began >= quietTime && now-t.tidied >= publishInterval:
		p.tidy(now)
	case now-max(t.stepped, l.began) >= warmInterval:
		err = p.stepForPoll(now)
	}
	l.until = t.due
	return err
}

// tidy does the part of a pass that can wait. That takes longer than a round trip, so Poll postpones it.
func (p *Processor) tidy(now int64) {
	p.loop.poll.tidied = now
	p.lookAfterHandles(now)
	p.publish(now)
}

// pollSimulated is Handle.Poll in simulated time, which a goroutine that spins would stop.
func (h *local) pollSimulated(buf []Event) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	if len(buf) == 0 {
		<-ctx.Done()
	}
	n, err := h.receive(ctx, buf, true)
	if err == context.DeadlineExceeded {
		err = nil
	}
	return n, err
}
