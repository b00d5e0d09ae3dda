package evs

import (
	"sync"

	"stampede/internal/ipc/ipcio"
	"stampede/order"
	"stampede/perf"
	"stampede/wire"
)

// loopSide is the part of a local handle that only the loop uses. It needs no lock.
type loopSide struct {
	match matcher
	last  uint64 // number of the newest delivery that was queued for the handle, counted like loop.handed
	lag   lag
	burst []item // events collected for the handle in this pass, which handOver moves to its receive queue

	indexed  *filter // groups under which the handle is in fanout.index
	found    uint64  // value of groupIndex.searches when the handle was last found
	active   bool    // whether the handle is in fanout.active
	unserved bool    // whether the handle was activated since the loop last ran its function of Serve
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
	since    int64 // time (ns) at which the loop first added to the receive queue since that was emptied; 0 if it has not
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
	done     uint64 // number of the delivery in this item, counted like loop.handed; 0 if it has no messages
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

// offer queues a run of messages that passes the filter f. The loop calls it.
func (h *local) offer(d *order.Delivery, v *view, f *filter, done uint64) {
	// Lent memory cannot be held for a slow handle. The lender is safe, because its Released event comes in a later call.
	if !h.inParts || d.Parts != nil && d.Parts.Lent && d.Origin != h.id {
		d.Join()
	}
	h.inLoop.last = done
	h.inLoop.burst = append(h.inLoop.burst, item{})
	it := &h.inLoop.burst[len(h.inLoop.burst)-1] // a literal would be built elsewhere and copied
	it.run = *d
	it.view, it.filter, it.done = v, f, done
}

// wants reports whether a run has a message for the handle. A run that it does not want
// must not keep its memory.
func (h *local) wants(f *filter, d *order.Delivery) bool {
	switch {
	case d.Frames == nil && d.Inline:
		keys, _, _ := wire.SplitInline(d.Set, d.Message)
		return h.inLoop.match.message.match(f, groupsOf(keys))
	case d.Frames == nil || d.OneSet:
		return h.inLoop.match.matches(f, d.Sets[d.Set])
	}
	it := wire.NewFrameReader(d.Frames, d.Number)
	var fr wire.Frame
	for it.Next(&fr) {
		if fr.Type != wire.FrameMessage {
			continue
		}
		if fr.Inline && h.inLoop.match.message.match(f, groupsOf(fr.Keys())) ||
			!fr.Inline && h.inLoop.match.matches(f, d.Sets[fr.Set]) {
			return true
		}
	}
	return false
}

// handOver gives the reader what the pass that began at a time has queued, and records in delays how long
// the reader's last events had waited. The loop calls it.
func (h *local) handOver(began int64, delays *perf.Histogram) {
	if len(h.inLoop.burst) == 0 {
		return
	}
	h.queue.mu.Lock()
	if h.queue.since == 0 {
		h.queue.since = began
	}
	if h.queue.waited > 0 {
		delays.Record(h.queue.waited)
		h.queue.waited = 0
	}
	for i := range h.inLoop.burst {
		h.queue.bytes += h.inLoop.burst[i].size()
	}
	if len(h.queue.pending) == 0 {
		h.queue.pending, h.inLoop.burst = h.inLoop.burst, h.queue.pending
	} else {
		h.queue.pending = append(h.queue.pending, h.inLoop.burst...)
	}
	h.queue.mu.Unlock()
	h.inLoop.burst = h.inLoop.burst[:0]
	h.notify()
}

// push queues an item at once, and wakes the reader. Any goroutine may call it.
func (h *local) push(it item) {
	h.queue.mu.Lock()
	if it.released != 0 {
		h.queue.released++
	}
	h.queue.pending = append(h.queue.pending, it)
	h.queue.mu.Unlock()
	h.notify()
}

// notify wakes the reader, if it waits, for what was queued.
func (h *local) notify() {
	h.queue.mu.Lock()
	h.full.Store(h.queue.bytes >= h.limit)
	wake := h.queue.asleep
	h.queue.asleep = false
	if h.queue.ready != nil {
		h.queue.ready.Raise()
	}
	h.queue.mu.Unlock()
	if wake {
		h.rouse()
	}
}

// rouse ends the present wait of the reader, or the next one.
func (h *local) rouse() {
	signal(h.wake)
	if h.waitsOnNetwork.Load() {
		h.mailbox.wakeIfRunning()
	}
}

// followOutlet lets a routed handle with OverflowBlock keep its deliveries while its outlet is full. The router has
// copied them, but senders wait as they do for any handle that does not receive. The loop calls it.
func (h *local) followOutlet() {
	full, progress := h.outlet.Backlog()
	h.full.Store(full)
	h.received.Store(progress)
	if !full {
		h.done.Store(h.inLoop.last)
		h.queue.mu.Lock()
		h.queue.released = 0
		h.queue.mu.Unlock()
	}
}

// countRelease notes that the outlet of such a handle has got a Released event.
func (h *local) countRelease() {
	h.queue.mu.Lock()
	h.queue.released++
	h.queue.mu.Unlock()
}
