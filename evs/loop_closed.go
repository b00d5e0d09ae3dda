package evs

import (
	"slices"

	"stampede/batch"
)

// One goroutine may close a handle while another still reads its payloads. So the events of the last receiving call stay
// pinned until the next call. But if the reader has closed the handle itself, that call never comes, and the processor cannot
// tell the two cases apart. Therefore only the most recently closed handles keep their pins, up to about
// Limits.HistoryBytes in all. Memory that several handles pin counts once.

// closedHandles are the closed handles whose programs may still be reading. Only the loop uses it.
type closedHandles struct {
	fresh  []*local // those that have been removed since pinClosed last ran
	pinned []*local // those that may have pins, oldest first
	growth int      // upper bound of the bytes that were pinned since trimClosed last ran
}

// closedHandleBytes is what a closed handle counts besides its pins. That bounds the number of handles that are kept.
const closedHandleBytes = 4 << 10

// pinClosed pins the last events of the handles that were just closed. It must run between releasedUpTo, which no longer
// counts them, and the step in which the transport reuses the released memory.
func (l *loop) pinClosed() {
	c := &l.fanout.closed
	if c.fresh == nil {
		return
	}
	for _, h := range c.fresh {
		h.reading.Lock()
		h.pinUsed(l.mem)
		if n := h.pins.newBytes(map[*byte]bool{}); n > 0 {
			c.pinned = append(c.pinned, h)
			c.growth += n + closedHandleBytes
		}
		h.reading.Unlock()
	}
	c.fresh = nil
	if c.growth >= l.cfg.Limits.HistoryBytes/4 { // A trim looks at all handles, so it must not follow each close.
		l.trimClosed()
	}
}

// trimClosed takes the pins from the oldest closed handles, and forgets those that have none.
func (l *loop) trimClosed() {
	c := &l.fanout.closed
	room, counted := l.cfg.Limits.HistoryBytes, map[*byte]bool{}
	var kept []*local
	for _, h := range slices.Backward(c.pinned) {
		h.reading.Lock()
		switch {
		case room <= 0:
			l.unpin(h.pins)
			h.pins = pins{}
		case h.pins.chunks != nil || h.pins.buffers != nil:
			room -= h.pins.newBytes(counted) + closedHandleBytes
			kept = append(kept, h)
		}
		h.reading.Unlock()
	}
	slices.Reverse(kept)
	c.pinned = kept
	c.growth = 0
}

// newBytes returns the size of the pinned memory that is not in counted yet, and adds it there.
func (g *pins) newBytes(counted map[*byte]bool) (n int) {
	count := func(b []byte, size int) {
		if first := &b[:1][0]; !counted[first] {
			counted[first] = true
			n += size
		}
	}
	for _, c := range g.chunks {
		count(c.Bytes, batch.ChunkBytes)
	}
	for _, b := range g.buffers {
		count(b, cap(b))
	}
	return n
}
