package evs

import "stampede/batch"

// One goroutine may close a handle while another still reads its payloads. So the events of the last receiving call stay
// pinned until the next call. But if the reader has closed the handle itself, that call never comes, and the processor cannot
// tell the two cases apart. Only the garbage collector can. So once closed handles have pinned much, the processor abandons
// that memory instead of using it again, and goes on with memory from the Go heap, where the collector sees the readers.

// closedHandles are the closed handles whose programs may still be reading. Only the loop uses it.
type closedHandles struct {
	fresh  []*local // those that have been removed since pinClosed last ran
	pinned []*local // those that may have pins
	bytes  int      // upper bound of what these have pinned
}

// pinClosed pins the last events of the handles that were just closed. It must run between releasedUpTo, which no longer
// counts them, and the step in which the transport reuses the released memory.
func (l *loop) pinClosed() {
	const handleBytes = 4 << 10 // A handle counts besides its pins, which bounds the number of those that are kept.
	c := &l.fanout.closed
	if c.fresh == nil {
		return
	}
	for _, h := range c.fresh {
		h.reading.Lock()
		h.pinUsed(l.mem)
		// The program may keep the handle, which must not keep abandoned chunks alive.
		h.reader.parts, h.reader.lists = nil, nil
		if n := h.pins.bytes(); n > 0 {
			c.pinned = append(c.pinned, h)
			c.bytes += n + handleBytes
		}
		h.reading.Unlock()
	}
	c.fresh = nil
	// Abandoning at each close would allocate much, because the pool gives up far more than a short buffer.
	if c.bytes >= l.cfg.Limits.HistoryBytes/4 {
		l.abandonClosed()
	}
}

// abandonClosed gives up the memory that closed handles still pin, and forgets them.
func (l *loop) abandonClosed() {
	c := &l.fanout.closed
	for _, h := range c.pinned {
		h.reading.Lock()
		for _, b := range h.pins.buffers {
			l.mem.Pool.Abandon(b)
		}
		l.out.ChangeChunks(func() {
			for _, chunk := range h.pins.chunks {
				chunk.Abandon()
			}
		})
		l.unpin(h.pins)
		h.pins = pins{}
		h.reading.Unlock()
	}
	*c = closedHandles{}
}

// bytes returns the size of the pinned memory.
func (g *pins) bytes() int {
	n := len(g.chunks) * batch.ChunkBytes
	for _, b := range g.buffers {
		n += cap(b)
	}
	return n
}
