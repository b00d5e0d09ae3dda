package evs

import (
	"cmp"
	"context"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"stampede/batch"
	"stampede/internal/daemon/ipcio"
	"stampede/internal/protocol/groups"
	"stampede/order"
	"stampede/wire"
)

// local is a handle at a processor in this program. The loop, which is the processor's
// goroutine, puts items into its queue; the application's goroutine takes all of them
// at once and turns them into events:
//
//	loop: offer, note ──> burst ──handOver──> pending ──fetch──> reader.items ──> events
//
// When the application comes back for more, it releases the earlier items (done): then
// the loop may use their memory again.
type local struct {
	state

	// These fields do not change after the handle is opened.
	p        *Processor
	limit    int      // bytes of messages at which the handle's receive queue is full (HandleOptions.QueueBytes)
	whenFull Overflow // what happens when the handle's receive queue is full (HandleOptions.WhenFull)
	changes  bool     // whether the handle receives events for joins and leaves in its groups (HandleOptions.GroupChanges)
	inParts  bool     // whether long messages may be delivered as lists of fragments, saving a copy (HandleOptions.InParts)
	pid      uint32
	name     string
	outlet   Outlet // stands for the handle at the Router (such as the daemon) that takes its events; nil unless from RoutedHandle

	announced bool // whether the handle has ever joined a group, so that its closing must be announced; guarded by p.out.mu

	receives atomic.Pointer[filter] // groups whose messages the handle receives; with GroupChanges, a Join or Leave counts only once it is ordered

	slow  atomic.Pointer[error] // error with which the event loop has closed the handle for being slow; nil if it has not
	ended atomic.Bool           // whether the processor has ended after Leave, so that no events follow the queued ones

	loopSide
	eventQueue

	// reading guards reader and held, and is locked while messages are turned into events. close locks it
	// before the loop may reuse their memory: otherwise their frames would change while they are read.
	reading sync.Mutex
	reader  reader
	held    holding // pinned memory of the events last returned, which the program may still be reading

	wake  chan struct{}
	waits atomic.Uint64 // number of times that a receiving call had to wait
	done  atomic.Uint64 // number of the last delivery (run of messages) that the program has finished with, counted like loop.handed
	full  atomic.Bool   // whether the handle's receive queue has reached HandleOptions.QueueBytes or, with RoutedHandle, its Outlet is full

	backlogUntil int64 // time (ns) until which Poll returns queued events without network I/O, after they filled its buffer; or 0

	server atomic.Pointer[server]
}

// loopSide is the part of a local handle that only the loop uses. It needs no lock.
type loopSide struct {
	match matcher
	last  uint64 // number of the newest delivery (run of messages) that was queued for the handle, counted like loop.handed
	lag   lag
	burst []item // events collected for the handle in this loop pass, which handOver moves to its receive queue
}

// eventQueue is the receive queue of a local handle, where the loop and the application meet. mu guards all its fields.
type eventQueue struct {
	mu       sync.Mutex
	pending  []item
	bytes    int  // bytes of the messages in the handle's receive queue
	released int  // number of Released events (ends of zero-copy sends) that the program has not fetched yet
	asleep   bool // whether the receiving goroutine is blocked, and must be woken for the next event
	fetched  bool // whether the receiving goroutine has emptied the queue, but has not returned all of it as events yet
	ready    *ipcio.Readiness
	since    int64 // time (ns) at which the event loop first added to the receive queue since that was emptied; 0 if it has not
	waited   int64 // ns that the oldest event had waited when the receive queue was last emptied; 0 once recorded as a metric
}

// item is a run of messages, a change of the configuration or of a group, or the number of a
// released message.
type item struct {
	run      order.Delivery
	view     *view   // members of the configuration in which the item's messages were delivered
	filter   *filter // groups that the handle was receiving when the item's messages were delivered
	config   *ConfigChange
	group    *GroupChange // change of a group's members, or nil; the field run then has the sender and number of its announcement, if any
	released uint64
	done     uint64 // number of the delivery (run of messages) in this item, counted like loop.handed; 0 if it has no messages
}

// size returns the bytes of messages in an item.
func (it *item) size() int { return len(it.run.Frames) + len(it.run.Message) }

// event returns the event of an item that is not a message.
func (it *item) event() Event {
	switch {
	case it.config != nil:
		return Event{Kind: it.config.Kind, Config: it.config}
	case it.group == nil:
		return Event{Kind: Released, Number: it.released}
	case it.run.Number == 0:
		return Event{Kind: GroupChanged, GroupChange: it.group}
	}
	m := it.view.members[it.run.Member]
	return Event{Kind: GroupChanged, GroupChange: it.group, Sender: m.ID, Incarnation: m.Incarnation, Number: it.run.Number}
}

// Handle opens a handle at this processor. Its first event is the present configuration,
// if there is one; a handle that joins groups before Start misses no message.
func (p *Processor) Handle(o HandleOptions) (*Handle, error) { return p.openHandle(o, nil) }

func (p *Processor) openHandle(o HandleOptions, outlet Outlet) (*Handle, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.QueueBytes == 0 && o.WhenFull == OverflowDisconnect {
		o.QueueBytes = disconnectQueue
	}
	if o.QueueBytes == 0 {
		o.QueueBytes = p.cfg.Limits.HistoryBytes / 8
	}
	o.Name, o.PID = cmp.Or(o.Name, programName()), cmp.Or(o.PID, os.Getpid())
	h := &local{p: p, outlet: outlet, limit: o.QueueBytes, whenFull: o.WhenFull, changes: o.GroupChanges, inParts: o.InParts, pid: uint32(o.PID), name: o.Name[:min(len(o.Name), groups.MaxName)], wake: make(chan struct{}, 1)}
	h.filter.Store(newFilter(o.AllGroups, nil))
	h.receives.Store(h.filter.Load())
	h.match.message = &p.loop.message
	if err := p.addHandle(h); err != nil {
		return nil, err
	}
	return &Handle{state: &h.state, backend: h}, nil
}

func (h *local) self() Member { return h.p.Self() }

func (h *local) maxMessageBytes() int { return h.p.cfg.Limits.MaxMessageBytes }

func (h *local) close() error {
	h.endProgram()
	h.reading.Lock() // not for long: the reader finds the handle closed
	h.p.removeHandle(h)
	h.reading.Unlock()
	h.endCalls()
	h.mu.Lock()
	h.pending, h.bytes = nil, 0
	if h.ready != nil {
		h.ready.Raise() // a program that polls then receives ErrClosed
	}
	h.mu.Unlock()
	h.rouse()
	return nil
}

// conclude closes the handle at the end of its processor. After Processor.Leave, the application can
// still receive what was delivered.
func (h *local) conclude() {
	h.spinner.Close()
	if h.p.leaving.Load() {
		h.ended.Store(true)
		h.endCalls()
		h.announce()
		h.rouse()
	} else if !h.closed.Swap(true) {
		h.close()
	}
}

// endCalls ends blocked sends, and Serve.
func (h *local) endCalls() {
	h.p.out.abandon(h)
	if s := h.server.Swap(nil); s != nil {
		s.done <- nil
	}
}

func (h *local) stats() HandleStats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return HandleStats{
		Events: h.received.Load(), Batches: h.batches.Load(), Waits: h.waits.Load(),
		Queued: len(h.pending), Bytes: h.bytes,
	}
}

func (h *local) syscallConn() (syscall.RawConn, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ready == nil {
		r, err := ipcio.NewReadiness()
		if err != nil {
			return nil, err
		}
		h.ready = r
		if len(h.pending) > 0 || h.fetched || h.ended.Load() || h.closed.Load() {
			r.Raise()
		}
	}
	return h.ready.SyscallConn()
}

// offer queues a run of messages if the handle wants one of them. The loop calls it.
func (h *local) offer(d *order.Delivery, v *view, done uint64) {
	f := h.receives.Load()
	if !f.all && len(f.groups) == 0 || !h.wants(f, d) {
		return
	}
	if h.outlet != nil {
		h.p.routing.offer(h, f, done)
		return
	}
	if !h.inParts {
		d.Join()
	}
	h.last = done
	h.burst = append(h.burst, item{})
	it := &h.burst[len(h.burst)-1] // a literal would be built elsewhere and copied
	it.run, it.view, it.filter, it.done = *d, v, f, done
}

// wants reports whether a run has a message for the handle. A run that it does not want
// must not keep its memory.
func (h *local) wants(f *filter, d *order.Delivery) bool {
	switch {
	case d.Frames == nil && d.Inline:
		keys, _, _ := wire.SplitInline(d.Set, d.Message)
		return h.match.message.match(f, groupsOf(keys))
	case d.Frames == nil || d.OneSet:
		return h.match.matches(f, d.Sets[d.Set])
	}
	it := wire.NewFrameReader(d.Frames, d.Number)
	var fr wire.Frame
	for it.Next(&fr) {
		if fr.Type != wire.FrameMessage {
			continue
		}
		if fr.Inline && h.match.message.match(f, groupsOf(fr.Keys())) || !fr.Inline && h.match.matches(f, d.Sets[fr.Set]) {
			return true
		}
	}
	return false
}

// note queues a configuration. The loop calls it.
func (h *local) note(c *ConfigChange) {
	if g := &h.p.routing; h.outlet != nil {
		g.to = append(g.to, h.outlet)
	} else {
		h.burst = append(h.burst, item{config: c})
	}
}

// handOver gives the reader what this pass has queued. The loop calls it.
func (h *local) handOver() {
	if len(h.burst) == 0 {
		return
	}
	l := &h.p.loop
	h.mu.Lock()
	if h.since == 0 {
		h.since = l.began
	}
	if h.waited > 0 {
		l.counters.ReceiveDelay.Record(h.waited)
		h.waited = 0
	}
	for i := range h.burst {
		h.bytes += h.burst[i].size()
	}
	if len(h.pending) == 0 {
		h.pending, h.burst = h.burst, h.pending
	} else {
		h.pending = append(h.pending, h.burst...)
	}
	h.mu.Unlock()
	h.burst = h.burst[:0]
	h.announce()
}

// push queues an item at once, and wakes the reader. Any goroutine may call it; for a routed handle, with p.mu held.
func (h *local) push(it item) {
	h.mu.Lock()
	if it.released != 0 && (h.outlet == nil || h.whenFull == OverflowBlock) {
		h.released++
	}
	if h.outlet == nil {
		h.pending = append(h.pending, it)
	}
	h.mu.Unlock()
	if g := &h.p.routing; h.outlet != nil {
		g.to = append(g.to, h.outlet)
		g.routeEvent(it)
		g.flush()
	} else {
		h.announce()
	}
}

// announce wakes the reader, if it waits, for what was queued.
func (h *local) announce() {
	h.mu.Lock()
	h.full.Store(h.bytes >= h.limit)
	wake := h.asleep
	h.asleep = false
	if h.ready != nil {
		h.ready.Raise()
	}
	h.mu.Unlock()
	if wake {
		h.rouse()
	}
}

// rouse ends the present wait of the reader, or the next one.
func (h *local) rouse() {
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// mcast packs a message into the send queue. If there is no room it waits, if it may.
func (h *local) mcast(ctx context.Context, o options, g Guarantee, to []Group, parts [][]byte) (number uint64, err error) {
	for {
		if err := h.lockSendQueue(to); err != nil {
			return 0, err
		}
		m := batch.Message{Guarantee: g.wire(), Origin: h.id, Keys: toWire(to)}
		number, err = h.p.out.queue.Append(&m, parts)
		w, err := h.unlockSendQueue(number, err, o.wait, parts)
		if w == nil {
			return number, err
		}
		if err := h.p.await(ctx, w); err != nil {
			return 0, err
		}
	}
}

// lockSendQueue checks what the send queue does not, and takes its lock.
func (h *local) lockSendQueue(to []Group) error {
	if len(to) > MaxGroups {
		return tooManyGroups("message", len(to), MaxGroups)
	}
	o := h.p.out
	o.mu.Lock()
	if o.closed || h.closed.Load() {
		o.mu.Unlock()
		return h.gone()
	}
	return nil
}

// unlockSendQueue releases the lock and returns the error for what the send queue has said.
// If the queue is full and the caller wants to wait, it returns a waiter, which is
// registered under the same lock: no wake-up is missed. The loop is woken only if it has
// seen the queue empty.
func (h *local) unlockSendQueue(number uint64, packed error, wait bool, parts [][]byte) (w *waiter, err error) {
	o, wake := h.p.out, false
	switch err = packed; err {
	case nil:
		o.last = number
		wake = o.noteAppended(h.p)
	case batch.ErrFull:
		o.refused++
		err = ErrQueueFull
		if wait {
			w = o.wait(h)
		}
	case batch.ErrTooLarge:
		err = tooLarge(parts, h.p.cfg.Limits.MaxMessageBytes)
	case batch.ErrGuarantee:
		err = ErrGuarantee
	}
	o.mu.Unlock()
	if wake {
		h.p.wake()
	}
	return w, err
}

// maxReleased bounds the Released events that wait for a handle that does not receive.
const maxReleased = 1 << 16

func (h *local) mcastZeroCopy(ctx context.Context, g Guarantee, to []Group, parts [][]byte) (number uint64, err error) {
	for {
		h.mu.Lock()
		unreceived := h.released
		h.mu.Unlock()
		if unreceived >= maxReleased {
			return 0, ErrWouldBlock
		}
		if err := h.lockSendQueue(to); err != nil {
			return 0, err
		}
		o := h.p.out
		m := batch.Message{Guarantee: g.wire(), Origin: h.id, Keys: toWire(to)}
		loan := o.loan()
		loan.Handle = uint32(h.id)
		number, err = o.queue.Lend(&m, parts, loan)
		copied := loan.Outstanding() == 0
		if copied {
			o.loans = append(o.loans, loan)
		} else {
			o.lent++
		}
		w, err := h.unlockSendQueue(number, err, true, parts)
		if w == nil {
			if err == nil && copied {
				if h.outlet != nil {
					h.p.mu.Lock()
					defer h.p.mu.Unlock()
				}
				h.push(item{released: number})
			}
			return number, err
		}
		if err := h.p.await(ctx, w); err != nil {
			return 0, err
		}
	}
}

func (h *local) flush(ctx context.Context) error {
	if err := h.lockSendQueue(nil); err != nil {
		return err
	}
	o := h.p.out
	w := o.waiter(h)
	w.number = o.last
	o.flushing = append(o.flushing, w)
	o.mu.Unlock()
	h.p.wake()
	return h.p.await(ctx, w)
}
