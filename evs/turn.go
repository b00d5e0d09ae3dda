package evs

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The order of locks. A goroutine that holds one of these takes only those below it:
//
//	Handle.joining    a call of Join or Leave
//	watcher.mu        a check or a change of the links; its holder may wait for the loop
//	turn.mu           the loop, and with it the sockets and the protocol
//	servers.running   a function of Serve
//	local.reading     a receiving call
//	fanout.mu         the list of handles, the configuration and the groups
//	sendQueue.mu      messages that wait to be sent, and the reference counts of chunks
//	eventQueue.mu     the queue of one handle
//	published.mu, controls.mu, mailbox.mu, changedHandles.mu
//
// The exception is a function of Serve that calls Join or Leave. It relies on no other goroutine being
// blocked in these for the same handle.

// turn decides who runs the passes: the loop's goroutine, or callers of Poll. Only turn has the loop, and hands
// it to one goroutine at a time. Any goroutine may call its methods, except run and rest.
//
//	goroutine runs ──── Poll sets polled ────> goroutine rests, and Poll runs the passes
//	               <─── polled stays clear ───
//
// The resting goroutine clears polled at intervals, and so does each call that is about to block.
type turn struct {
	clock     *clock
	life      *lifetime
	mailbox   *mailbox
	fresh     *freshness
	servers   *servers
	simulated bool // whether time passes only while all goroutines are blocked

	polled   atomic.Bool   // whether a program has called Poll since this was last cleared
	recalled chan struct{} // wakes the resting goroutine, to check whether a program still calls Poll

	mu   sync.Mutex // held for the loop's goroutine from the beginning, except while it rests
	loop *loop
}

const (
	// restInterval is how often, in ns, the resting goroutine checks that Poll is still called.
	restInterval = 10_000_000
	// recallGrace is how long, in ns, the recalled goroutine waits for a Poll of another one.
	recallGrace = 20_000
)

func newTurn(l *loop) *turn {
	t := &turn{
		clock: l.clock, life: l.life, mailbox: l.mailbox, fresh: l.fresh, servers: l.servers, simulated: l.net.simulated,
		recalled: make(chan struct{}, 1), loop: l,
	}
	t.mu.Lock()
	return t
}

// run is the loop's goroutine, pinned to the CPUs if there are any. It returns when the processor is closed or has
// failed, and keeps the turn for ever.
func (t *turn) run(cpus []int) error {
	t.servers.goroutine.Store(goroutineID())
	unpin, err := pin(cpus)
	if err != nil {
		return err
	}
	defer unpin()
	timer := time.NewTimer(restInterval) // shared by all rests, because each preemption of a poller causes a new one
	timer.Stop()
	for err == nil && !t.life.closing.Load() {
		if t.polled.Load() && !t.needsGoroutine() {
			if t.rest(timer); t.life.closing.Load() {
				break
			}
		}
		err = t.loop.runOnce()
	}
	return err
}

// needsGoroutine reports whether only the loop's goroutine may run passes.
func (t *turn) needsGoroutine() bool { return t.servers.count.Load() > 0 || t.life.closing.Load() }

// rest leaves the passes to Poll for as long as it is called.
func (t *turn) rest(timer *time.Timer) {
	interval := min(restInterval, t.fresh.failureTimeout()/30)
	timer.Reset(min(spinGap, interval)) // a program that polls only now and then must not stop the processor
	defer timer.Stop()
	t.loop.restartPolling()
	t.polled.Store(false)
	t.mu.Unlock()
	defer t.mu.Lock()
	for resting := true; resting && !t.needsGoroutine(); timer.Reset(interval) {
		select {
		case <-timer.C:
			resting = t.polled.Swap(false)
		case <-t.recalled:
			for end := t.clock.now() + recallGrace; !t.polled.Load() && t.clock.now() < end; {
				runtime.Gosched()
			}
			resting = t.polled.Load()
		}
	}
}

// notePoll notes a call of Poll, and reports whether it is the first one for a while.
func (t *turn) notePoll() (first bool) { return !t.polled.Load() && !t.polled.Swap(true) }

// tryPass calls prepare and runs a pass for Poll, if the turn is free. first is the result of notePoll.
func (t *turn) tryPass(first bool, prepare func()) {
	if !t.mu.TryLock() {
		if first {
			t.mailbox.net.Wake() // the goroutine rests before its next pass
		}
		return
	}
	defer t.mu.Unlock()
	prepare()
	if _, err := t.loop.pollOnce(); err != nil {
		t.life.fail(err)
		t.life.closing.Store(true)
		t.recall()
	}
}

// recall makes the loop's goroutine resume, unless another goroutine goes on polling. Calls that are
// about to block use it, because they may be on the goroutine that has polled.
func (t *turn) recall() {
	t.polled.Store(false)
	select {
	case t.recalled <- struct{}{}:
	default:
	}
}

// inServe reports whether a function that Serve runs is calling. That function must not
// wait for the loop, whose goroutine it has.
func (t *turn) inServe() bool { return t.servers.isCaller() }

// call makes the next pass call f, and waits until it has. Before Start it blocks. If it returns an
// error, f may still be called.
func (t *turn) call(ctx context.Context, f func(*loop)) error {
	if t.inServe() {
		return ErrServing
	}
	called := make(chan error, 1)
	t.mailbox.post(func(l *loop) {
		f(l)
		called <- nil
	})
	return t.await(ctx, called)
}

// await waits for a result from the loop, or for the end of ctx or of the processor.
func (t *turn) await(ctx context.Context, result chan error) error {
	t.recall()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-t.life.done:
		return t.life.gone()
	}
}

// servers runs the functions of Handle.Serve on the loop's goroutine.
type servers struct {
	count     atomic.Int32 // number of running calls of Serve
	running   sync.Mutex   // held while one of the functions runs
	goroutine atomic.Value // ID of the loop's goroutine, as a string
	current   *local       // handle whose function runs; guarded by running
}

// run calls the function of each active handle that is in Serve. Only the loop calls it.
func (s *servers) run(f *fanout) {
	if s.count.Load() == 0 {
		return
	}
	for _, h := range f.listActive() {
		if h.server.Load() != nil {
			s.running.Lock()
			s.current = h
			h.runServer()
			s.current = nil
			s.running.Unlock()
		}
	}
}

// await waits until none of the functions is running.
func (s *servers) await() {
	s.running.Lock()
	//lint:ignore SA2001 to pass through is the purpose
	s.running.Unlock()
}

// isCaller reports whether one of the functions is calling.
func (s *servers) isCaller() bool {
	if s.running.TryLock() {
		s.running.Unlock()
		return false
	}
	return goroutineID() == s.goroutine.Load()
}

// goroutineID returns the number of the calling goroutine. The only place where Go tells
// it is the first line of a stack trace: "goroutine 18 [running]:".
func goroutineID() string {
	var trace [64]byte
	n := runtime.Stack(trace[:], false)
	return strings.Fields(string(trace[:n]))[1]
}
