package programs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/internal/protocol/slowreader"
	"stampede/internal/testkit/testenv"
)

// These are the bounds of "Write a server" in docs/promises.md.
const (
	// stuckTimeout is how long a call waits until it is blocked. If it then waits as long again for its own program to
	// receive, the handle's backlog is copied, or the call fails with ErrWouldBlock. No copy comes sooner.
	stuckTimeout = 200 * ms

	// copiedHistories is the backlog at which those copies end, in units of Limits.HistoryBytes.
	copiedHistories = 4
)

// maxReplies limits the messages that answer one request.
const maxReplies = 3

// server is the part of a program that answers messages. After ErrWouldBlock it drops its replies until it has received again.
type server struct {
	serverPlan
	in, out *program // whose handles receive and send; mostly they are the same
	inLoop  burst    // how the receiving goroutine sends, if there are no workers
	jobs    chan int // lengths of the requests that wait for a worker

	received atomic.Int64 // bytes of the requests that receiving calls have returned
	worked   atomic.Int64 // time (ns) that all its goroutines have spent on work

	mu       sync.Mutex
	sent     int       // bytes of the replies that were accepted
	endedAt  time.Time // time at which the last call returned
	refusals []call    // calls that have returned ErrWouldBlock
	stuck    []call    // calls in which the wait has reached stuckTimeout
	uncopied []call    // those of them that get no copy, because the server may have had one since it last received

	// These fields describe the calls since the last receiving call.
	waiting    time.Duration // their time since the last copy; a processor also adds up the waits of successive calls
	hasWaited  bool          // whether they have waited long enough to cause a copy
	wasRefused bool
}

// serverPlan says what a server does.
type serverPlan struct {
	from, to    evs.Group
	ratio       float64       // bytes of the replies for each byte of a request
	budget      int           // bytes of replies after which it only receives
	work        time.Duration // time that it needs for each 50 kB of requests
	workers     int           // 0 if the receiving goroutine sends
	otherHandle bool          // whether the workers send with another handle than the one that receives
	deadline    time.Duration // time after which it gives up a call, and repeats it; 0 = never
}

// call is the record of a call to send or flush.
type call struct {
	began, ended time.Time
	at           int64 // logical time of its end
}

func (c call) took() time.Duration { return c.ended.Sub(c.began) }

func (c call) overlaps(o call) bool { return !c.began.After(o.ended) && !o.began.After(c.ended) }

// drawServerOptions draws the options of a server's handle in a world where debts may not help it.
func drawServerOptions(r *rand.Rand, plan serverPlan) evs.HandleOptions {
	o := drawOptions(r)
	if plan.otherHandle {
		o.WhenFull = evs.OverflowDisconnect // Otherwise the workers can wait for their own reader.
	}
	if o.WhenFull == evs.OverflowDisconnect && !oneIn(r, 4) {
		o.QueueBytes = 0 // A short queue ends the server early.
	}
	return o
}

// openServer opens a server at a host that runs, while nothing is on its way.
func (w *world) openServer(at *host, plan serverPlan, replies burst, o evs.HandleOptions) *server {
	r := w.rand
	how := habits{
		way:   pick(r, byEvents, byEvents, byReceive, byReceive, byTryReceive, byPoll), // A callback of Serve cannot wait.
		batch: pick(r, 1, 7, 300),
		sleep: pick(r, 0, 0, 5*ms, longestSleep),
	}
	s := &server{serverPlan: plan, in: w.openIdle(at, o, how, plan.from), inLoop: replies, jobs: make(chan int, pick(r, 0, 8, 64))}
	s.in.server = s
	s.out = s.in
	if plan.otherHandle {
		s.out = w.openSender(at)
	}
	for i := range plan.workers {
		b := replies
		b.rand = fork(r)
		b.goroutine = i + 1
		w.tasks.Go(func() {
			for size := range s.jobs {
				s.answer(&b, size)
			}
		})
	}
	w.tasks.Go(func() {
		s.in.receiveAll()
		close(s.jobs)
	})
	return s
}

// openIdle opens a handle at a host that runs, while nothing is on its way. The caller lets it receive.
func (w *world) openIdle(at *host, o evs.HandleOptions, how habits, join ...evs.Group) *program {
	g := w.newProgram(at, o, how)
	g.openedAt = w.clock.Add(1)
	at.programs = append(at.programs, g)
	testenv.Must(w.t, g.join(w.ctx, join))
	return g
}

// openSender opens a handle that joins no group, and promptly receives its other events.
func (w *world) openSender(at *host) *program {
	g := w.openIdle(at, evs.HandleOptions{}, habits{way: byReceive, batch: 64})
	w.tasks.Go(g.receiveAll)
	return g
}

// noteReceived notes that a receiving call has returned events.
func (s *server) noteReceived(events []evs.Event) {
	for i := range events {
		if e := &events[i]; s.isRequest(e) {
			s.received.Add(int64(payloadBytes(e)))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = 0
	s.hasWaited = false
	s.wasRefused = false
}

func (s *server) isRequest(e *evs.Event) bool {
	return e.Kind == evs.Deliver && slices.Contains(e.Groups(), s.from)
}

func payloadBytes(e *evs.Event) (bytes int) {
	for _, part := range e.AppendParts(nil) {
		bytes += len(part)
	}
	return bytes
}

// take answers a message if it is a request, or passes it to a worker. The receiving goroutine calls it.
func (s *server) take(e *evs.Event) {
	if !s.isRequest(e) {
		return
	}
	size := payloadBytes(e)
	s.in.w.unfinished.Add(1)
	if s.workers == 0 {
		s.answer(&s.inLoop, size)
	} else {
		s.jobs <- size
	}
}

// answer sends the replies to a request of a size.
func (s *server) answer(b *burst, size int) {
	g := s.out
	defer g.w.unfinished.Add(-1)
	if s.work > 0 && b.rand.IntN(50_000) < size {
		s.worked.Add(int64(s.work))
		time.Sleep(s.work)
	}
	rest := min(int(float64(size)*s.ratio), maxReplies*g.h.MaxMessageBytes())
	for rest > 0 && s.maySend() {
		n := max(min(rest, g.h.MaxMessageBytes()), idBytes)
		rest -= n
		way := pick(b.rand, byGroups, byGroups, byConfirmed, byZeroCopy)
		d := g.newDraft(b, way, []evs.Group{s.to}, n)
		if !s.call(n, func(ctx context.Context) error { return g.mcast(ctx, d) }) {
			return
		}
		g.noteAccepted(d)
	}
	if oneIn(b.rand, 100) && s.maySend() {
		s.call(0, g.h.Flush)
	}
}

func (s *server) maySend() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sent < s.budget && !s.wasRefused
}

// call makes a call that sends so many bytes, records its result, and reports whether it has succeeded.
func (s *server) call(bytes int, f func(context.Context) error) bool {
	w := s.out.w
	s.mu.Lock()
	hadWaited := s.hasWaited
	s.mu.Unlock()
	began := time.Now()
	err := s.repeat(f)
	c := call{began: began, ended: time.Now(), at: w.clock.Add(1)}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.endedAt = c.ended
	s.waiting += c.took()
	if s.waiting+slowreader.CheckInterval >= stuckTimeout { // A processor counts whole intervals.
		s.waiting = 0
		s.hasWaited = true
		s.stuck = append(s.stuck, c)
		if hadWaited {
			s.uncopied = append(s.uncopied, c)
		}
	}
	switch {
	case err == nil:
		s.sent += bytes
	case errors.Is(err, evs.ErrWouldBlock):
		s.refusals = append(s.refusals, c)
		s.wasRefused = true
	case !s.out.mayEndWith(err):
		w.fault("%v: a reply: %v", s, err)
	}
	return err == nil
}

// repeat calls f until it returns before the server's deadline.
func (s *server) repeat(f func(context.Context) error) error {
	w := s.out.w
	if s.deadline == 0 {
		return f(w.ctx)
	}
	for {
		began := time.Now()
		ctx, cancel := context.WithTimeout(w.ctx, s.deadline)
		err := f(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if took := time.Since(began); took != s.deadline { // Simulated time is exact.
			w.fault("%v: a call with a deadline of %v gives up after %v", s, s.deadline, took)
			return err
		}
	}
}

func (s *server) String() string {
	return fmt.Sprintf("the server with %d workers, a ratio of %v, a deadline of %v and %v", s.workers, s.ratio, s.deadline, s.in)
}

// drawForm draws the guarantees and the contents of messages, and leaves the rest of the burst to the caller.
func drawForm(r *rand.Rand) burst {
	return burst{
		rand:       fork(r),
		guarantees: pick(r, []evs.Guarantee{evs.Agreed}, []evs.Guarantee{evs.Agreed}, []evs.Guarantee{evs.FIFO}, allGuarantees),
		noise:      pick(r, 4, 256, 256, 256),
	}
}
