package daemon

import (
	"slices"
	"sync"
	"syscall"

	"stampede/evs"
	"stampede/internal/daemon/ipc"
	"stampede/internal/daemon/ipcio"
	"stampede/wire"
)

// eventWriter turns events into records and writes them to a client. The records go
// into shared memory, so that the client reads them in place. If there is none, or the client still uses
// all of it, they go through the socket.
type eventWriter struct {
	c        *client
	buf      []byte       // records not written yet
	inShared bool         // buf is in shared memory
	pooled   *[]byte      // the buffer from recordBuffers that backs buf; nil = none is held
	record   []byte       // scratch memory for records other than messages
	notice   []byte       // the record that announces a block of shared memory
	groups   []evs.Group  // groups of the last message written, which the next record need not repeat
	encoded  []wire.Group // the field groups, converted to wire.Group
	parts    [][]byte     // scratch list of a message's parts

	full   bool   // the last write returned writeFull: unsent must be written first
	unsent []byte // bytes of records that the socket has not accepted, while full is set
	closed bool   // the client no longer reads; its events are dropped

	behind     bool            // events wait in the queue of the socket
	relayEnded <-chan struct{} // closed when the relay has written its last event to this client; nil without a relay

	sharing    bool                                                // shared memory is in use: the client has reported a position, and its account is charged
	freed      *ipcio.Reader                                       // reads which shared memory the client has freed
	freedBuf   [sharedBytes / minSharedWrite * ipc.FreedBytes]byte // holds a position for each possible block
	freedStart int                                                 // bytes of an incomplete position at the start of freedBuf
}

// write writes events to the client.
func (w *eventWriter) write(events []evs.Event) {
	w.add(events)
	w.flush()
}

// add appends events to the buffer, and writes it when it is long enough.
func (w *eventWriter) add(events []evs.Event) {
	n := uint64(len(events))
	w.c.received.Add(n)
	w.c.s.counters.Events.Add(n)
	for i := range events {
		if w.closed {
			return
		}
		switch e := &events[i]; e.Kind {
		case evs.Deliver:
			w.addMessage(e)
		case evs.Released:
			w.addRecord(ipc.AppendReleased(w.record[:0], e.Number))
		case evs.GroupChanged:
			w.addRecord(groupRecord(e).AppendTo(w.record[:0]))
		default:
			w.addRecord(changeRecord(e.Config).AppendTo(w.record[:0]))
		}
		if len(w.buf) >= flushBytes {
			w.flush()
		}
	}
}

func (w *eventWriter) addMessage(e *evs.Event) {
	m := messageRecord(e, &w.parts)
	if groups := e.Groups(); len(groups) > 0 && slices.Equal(groups, w.groups) {
		m.SameGroups = true
	} else {
		w.groups = append(w.groups[:0], groups...)
		w.encoded = appendGroups(w.encoded[:0], groups)
		m.Groups = w.encoded
	}
	w.reserve(m.Size())
	w.buf = m.AppendTo(w.buf)
}

func (w *eventWriter) addRecord(b []byte) {
	w.record = b
	w.reserve(len(b))
	w.buf = append(w.buf, b...)
}

// reserve makes room for a record of n bytes in the buffer.
func (w *eventWriter) reserve(n int) {
	if n <= cap(w.buf)-len(w.buf) {
		return
	}
	w.flush()
	n = max(n, flushBytes)
	if w.mayShare() {
		memory := w.c.memory
		w.buf = memory.Reserve(n)
		if w.buf == nil && w.readFreed() {
			w.buf = memory.Reserve(n)
		}
		if w.inShared = w.buf != nil; w.inShared {
			return
		}
	}
	w.inShared = false
	if w.pooled == nil {
		w.pooled = recordBuffers.Get().(*[]byte)
	}
	if n > cap(*w.pooled) {
		*w.pooled = make([]byte, 0, n)
	}
	w.buf = (*w.pooled)[:0]
}

// recordBuffers has the memory for records that do not go through shared memory. A client has
// it only while it is being written to.
var recordBuffers = sync.Pool{New: func() any { return new([]byte) }}

// mayShare reports whether events may go through shared memory. The daemon uses none for a client that has never
// read: a client writes its first position when it begins to read (docs/ipc.md).
func (w *eventWriter) mayShare() bool {
	stuck := w.behind && w.c.events.progress.Load() == 0 // saves a system call
	if w.c.memory != nil && !w.sharing && !stuck && w.readFreed() {
		if w.sharing = w.c.events.account.addBuffer(sharedBytes); !w.sharing {
			w.c.closeMemory()
		}
	}
	return w.sharing && w.c.memory != nil
}

// readFreed frees the shared memory that the client no longer uses. It returns false if
// there is none. It reads only once: the goroutine may be the processor's loop, which
// a client that writes positions without end would block otherwise.
func (w *eventWriter) readFreed() bool {
	if w.freed == nil {
		raw, err := w.c.events.conn.SyscallConn()
		if err != nil {
			return false
		}
		w.freed = ipcio.NewReader(raw)
	}
	n, err := w.freed.Read(w.freedBuf[w.freedStart:])
	if err == syscall.EAGAIN {
		return false
	}
	if err != nil { // the client can free nothing any more
		w.c.closeMemory()
		return false
	}
	n += w.freedStart
	complete := n - n%ipc.FreedBytes
	for b := w.freedBuf[:complete]; len(b) > 0; b = b[ipc.FreedBytes:] {
		if err := w.c.memory.Free(ipc.ParseFreed(b)); err != nil {
			w.c.s.counters.Malformed.Add(1)
			go w.c.disconnect(ipc.StatusMalformed, err.Error())
			w.c.closeMemory()
			return false
		}
	}
	w.freedStart = copy(w.freedBuf[:], w.freedBuf[complete:n])
	return complete > 0
}

// flush writes the buffer as far as the socket accepts it.
func (w *eventWriter) flush() {
	if len(w.buf) > 0 && !w.closed {
		w.writeRecords(w.buf)
	}
	w.buf = nil
	if w.pooled != nil && cap(*w.pooled) <= keptBytes {
		recordBuffers.Put(w.pooled)
	}
	w.pooled = nil
}

func (w *eventWriter) writeRecords(b []byte) {
	counters := &w.c.s.counters
	counters.EventBytes.Add(uint64(len(b)))
	if w.inShared && len(b) >= minSharedWrite {
		counters.SharedBytes.Add(uint64(len(b)))
		block := ipc.SharedBlock{Position: w.c.memory.Commit(len(b)), Bytes: uint32(len(b))}
		w.notice = block.AppendTo(w.notice[:0])
		b = w.notice
	}
	if w.full {
		w.unsent = append(w.unsent, b...)
		return
	}
	n, result := w.c.events.write(b)
	if result == writeFull {
		w.full, w.unsent = true, append(w.unsent[:0], b[n:]...)
	}
	w.note(result)
}

// note notes the result of a write.
func (w *eventWriter) note(result writeResult) {
	w.behind = result == writeQueued
	switch result {
	case writeTooFar:
		w.closed = true
		w.c.endTooFar()
	case writeFailed:
		w.closed = true // its requests are served until it closes that socket too
	}
}

// writeUnsent writes unsent. If the cluster is to wait for the client, it waits until the socket has accepted all.
func (w *eventWriter) writeUnsent() {
	if !w.c.hold {
		w.note(w.c.events.enqueue(w.unsent))
	} else if err := w.c.events.writeAll(w.unsent); err != nil {
		w.closed = true
	}
	w.full = false
	if cap(w.unsent) > keptBytes {
		w.unsent = nil
	}
}

func (c *client) closeMemory() {
	if c.memory != nil {
		c.memory.Close()
		c.memory = nil
	}
}
