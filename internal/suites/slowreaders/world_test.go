package slowreaders

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
	"stampede/internal/testkit/testenv"
)

const (
	history      = 8 << 20     // Limits.HistoryBytes
	queueBytes   = history / 8 // the default of HandleOptions.QueueBytes
	sendQueue    = 256 << 10   // Limits.SendQueueBytes
	messageBytes = 20_000

	// promptly is the time within which a message is ordered if it waits for no slow reader.
	promptly = 50 * time.Millisecond
)

// Most tests give their processors these roles.
const (
	readerID = evs.ProcessorID(iota + 1)
	unrelatedID
	idleID
	firstFlooderID
)

// A world is a cluster with programs. It fails the test if one of them gets an unexpected error.
type world struct {
	*evstest.Cluster
	t          *testing.T
	ctx        context.Context
	members    int
	adjust     func(*evs.Config)
	older      evs.ProcessorID // the processor that acts as one of an older release; 0 = none
	processors map[evs.ProcessorID]*evs.Processor
	programs   sync.WaitGroup
}

// run calls f with a cluster of so many members. adjust changes their settings, and may be nil.
func run(t *testing.T, members int, adjust func(*evs.Config), f func(w *world)) {
	testenv.NotShort(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // Simulated time takes less CPU time that way.
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &world{Cluster: c, t: t, ctx: ctx, members: members, adjust: adjust, processors: map[evs.ProcessorID]*evs.Processor{}}
		defer w.programs.Wait()
		defer cancel()
		for id := range members {
			w.start(evs.ProcessorID(id + 1))
		}
		w.awaitAll()
		f(w)
	})
}

// start starts a processor, or starts it again.
func (w *world) start(id evs.ProcessorID) {
	c := w.Config(id)
	c.Expect.Count = w.members
	c.StartTogether = true
	c.Limits.HistoryBytes = history
	c.Limits.SendQueueBytes = sendQueue
	if w.adjust != nil {
		w.adjust(&c)
	}
	p, err := evs.New(c)
	testenv.Must(w.t, err)
	if id == w.older {
		friend.Of(p).RefuseDebts()
	}
	w.processors[id] = p
	w.programs.Go(func() { w.failed("Start", p.Start(w.ctx)) })
}

// downgrade replaces a processor by one that obeys no notices.
func (w *world) downgrade(id evs.ProcessorID) {
	testenv.Must(w.t, w.processors[id].Close())
	w.older = id
	w.start(id)
	w.awaitAll()
}

// awaitAll returns when each processor is in a configuration with all others.
func (w *world) awaitAll() {
	for _, p := range w.processors {
		for len(p.Configuration().Members) < w.members {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// failed reports whether err is an error. That fails the test, unless the test has ended the program.
func (w *world) failed(who string, err error) bool {
	isClosed := errors.Is(err, evs.ErrClosed) && !errors.Is(err, evs.ErrSlow)
	if err != nil && w.ctx.Err() == nil && !isClosed {
		w.t.Errorf("%s: %v", who, err)
	}
	return err != nil
}

func (w *world) open(id evs.ProcessorID, o evs.HandleOptions, groups ...evs.Group) *evs.Handle {
	h, err := w.processors[id].Handle(o)
	testenv.Must(w.t, err)
	testenv.Must(w.t, h.Join(w.ctx, groups...))
	return h
}

var (
	work  = []evs.Group{evs.GroupNamed("work")}
	other = []evs.Group{evs.GroupNamed("other")}
)

// A reader receives the group work.
type reader struct {
	*evs.Handle
	bytes atomic.Int64 // bytes that it has received
}

// read starts a reader of so many bytes a second. It checks that no message of a sender's incarnation is missing.
func (w *world) read(id evs.ProcessorID, rate int) *reader {
	r := &reader{Handle: w.open(id, evs.HandleOptions{}, work...)}
	w.programs.Go(func() { w.receive(r, rate, nil) })
	return r
}

// receive is the program of a reader. It calls answer for each message, unless that is nil.
func (w *world) receive(r *reader, rate int, answer func(*evs.Event)) {
	last := map[evs.Member]uint64{}
	buf := make([]evs.Event, 1)
	for {
		if _, err := r.Receive(w.ctx, buf); w.failed("reader", err) {
			return
		}
		e := &buf[0]
		if e.Kind == evs.Transitional {
			for _, m := range e.Config.Left {
				delete(last, m) // It may go on sending on the other side.
			}
		}
		if e.Kind != evs.Deliver {
			continue
		}
		from, n := evs.Member{ID: e.Sender, Incarnation: e.Incarnation}, binary.BigEndian.Uint64(e.Payload)
		if before, known := last[from]; known && n != before+1 {
			w.t.Errorf("message %d of %v follows %d", n, from, before)
		}
		last[from] = n
		r.bytes.Add(int64(len(e.Payload)))
		time.Sleep(time.Duration(len(e.Payload)) * time.Second / time.Duration(rate))
		if answer != nil {
			answer(e)
		}
	}
}

// A sender sends numbered messages, which compress well.
type sender struct {
	bytes   atomic.Int64 // bytes that were accepted
	stop    atomic.Bool
	mu      sync.Mutex
	since   time.Time // start of the present call; zero between two calls
	longest time.Duration
}

// A load says what a sender sends.
type load struct {
	to    []evs.Group
	size  int           // length of a message; default messageBytes
	total int64         // bytes after which it ends; 0 = never
	gap   time.Duration // pause after each message, which it then also flushes; 0 = none
}

var (
	flood     = load{to: work}
	unrelated = load{to: other, gap: 10 * time.Millisecond} // 2 MB/s
)

func (w *world) send(id evs.ProcessorID, l load) *sender {
	s := new(sender)
	h := w.open(id, evs.HandleOptions{})
	w.programs.Go(func() { w.sendWith(h, s, l) })
	return s
}

// sendWith is the program of a sender.
func (w *world) sendWith(h *evs.Handle, s *sender, l load) {
	message := make([]byte, cmp.Or(l.size, messageBytes))
	for n := uint64(1); !s.stop.Load() && (l.total == 0 || s.bytes.Load() < l.total); n++ {
		binary.BigEndian.PutUint64(message, n)
		s.noteCall(time.Now())
		err := h.McastGroups(w.ctx, evs.Agreed, l.to, message)
		if err == nil && l.gap > 0 {
			err = h.Flush(w.ctx)
		}
		s.noteCall(time.Time{})
		if w.failed(fmt.Sprint("sender ", h.Self().ID), err) {
			return
		}
		s.bytes.Add(int64(len(message)))
		if l.gap > 0 {
			time.Sleep(l.gap)
		}
	}
}

// noteCall notes that a call begins at a time or, if that is zero, that it has ended.
func (s *sender) noteCall(since time.Time) {
	longest := s.longestWait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.longest = longest
	s.since = since
}

// longestWait returns the longest time that a message has taken, including the present one.
func (s *sender) longestWait() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since.IsZero() {
		return s.longest
	}
	return max(s.longest, time.Since(s.since))
}

// sendFromFlooders starts a sender on each processor from firstFlooderID on.
func (w *world) sendFromFlooders(l load) (senders []*sender) {
	for id := firstFlooderID; int(id) <= w.members; id++ {
		senders = append(senders, w.send(id, l))
	}
	return senders
}

// accepted returns the bytes that were accepted from all senders.
func accepted(senders []*sender) (bytes int64) {
	for _, s := range senders {
		bytes += s.bytes.Load()
	}
	return bytes
}

// backlogLimit returns how much may wait for a reader of so many floods: its queue, and for each sender the send queue and
// a share of the history. An eighth more may be sent before a debt is announced.
func (w *world) backlogLimit(floods int) int64 {
	share := history / 2 / w.members
	return int64(queueBytes + floods*(sendQueue+share+share/8+2*messageBytes))
}

// count returns the sum of a counter over all processors.
func (w *world) count(name string) (sum uint64) {
	for _, p := range w.processors {
		for _, m := range p.Metrics() {
			if m.Name == name {
				sum += m.Value
			}
		}
	}
	return sum
}
