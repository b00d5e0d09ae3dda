package evs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/daemon/ipc"
	"stampede/internal/daemon/ipcio"
	"stampede/wire"
)

// incoming is the receiving side of a connection. The goroutine that receives reads the
// event socket itself. Records come through the socket, or, if they are many, in shared
// memory.
type incoming struct {
	c       *conn
	inbox   *ipc.Buffer // bytes read from the event socket
	direct  *ipcio.Reader
	shared  *shared      // memory shared with the daemon; nil if there is none
	pending atomic.Int64 // bytes of records that are not events yet
	err     error        // why nothing more can be read

	message ipc.Message
	groups  []Group // groups of the last message, in the memory of its record or in owned
	owned   []Group
	filter  *filter // filter with which groups were last compared
	joined  bool    // cached result of comparing groups with filter: messages to groups are for this handle

	// The end of a context ends a read by a deadline.
	watched <-chan struct{}
	mu      sync.Mutex  // guards the read deadline, unwatch and turn
	unwatch func() bool // makes the context no longer refer to the connection; never nil
	turn    uint64      // incremented for each watched context, so that an earlier one cannot set the deadline
}

func (in *incoming) init(c *conn) {
	in.c, in.inbox, in.direct = c, ipc.NewBuffer(c.welcome.MaxEventBytes()), ipcio.NewReader(c.rawEvents)
	in.unwatch = func() bool { return false }
	if in.shared != nil {
		in.shared.direct, in.shared.maxRecord = ipcio.NewWriter(c.rawEvents), c.welcome.MaxEventBytes()
	}
}

func (c *conn) receive(ctx context.Context, buf []Event, wait bool) (int, error) {
	in := &c.incoming
	if len(buf) == 0 {
		return 0, nil
	}
	in.release()
	for {
		if c.closed.Load() {
			in.over()
			return 0, ErrClosed
		}
		n, err := in.parse(buf)
		if n > 0 {
			c.received.Add(uint64(n))
			c.batches.Add(1)
			in.pending.Store(int64(in.left()))
			c.updatePollset()
			return n, nil
		}
		if err == nil {
			var more bool
			if more, err = in.read(ctx, wait); err == nil && !more {
				in.pending.Store(0) // at most a part of a record is here
				c.updatePollset()
				return 0, nil
			}
		}
		if err != nil {
			if ctx.Err() != nil {
				return 0, ctx.Err()
			}
			in.over()
			return 0, c.receiveError(err)
		}
	}
}

// receiveError returns the handle's error for one of the event socket.
func (c *conn) receiveError(err error) error {
	if !c.closed.Load() && (errors.Is(err, ipc.ErrLength) || errors.Is(err, errEvent)) { // Close may have closed the shared memory
		return fmt.Errorf("evs: daemon: %w", err)
	}
	return c.gone()
}

// parse turns the records that are here into events.
func (in *incoming) parse(buf []Event) (n int, err error) {
	for n < len(buf) && in.err == nil {
		b, err := in.next()
		if b == nil {
			in.err = err
			break
		}
		ok, err := in.event(b, &buf[n])
		if err != nil {
			in.err = fmt.Errorf("%w: %w", errEvent, err)
		}
		if ok {
			n++
		}
	}
	return n, in.err
}

// next returns the next record that is here, or nil.
func (in *incoming) next() ([]byte, error) {
	if in.shared.holdsRecords() {
		return in.shared.next()
	}
	return in.inbox.Next()
}

// left returns the bytes of records that are not events yet.
func (in *incoming) left() int { return in.inbox.Buffered() + in.shared.left() }

// release returns shared memory to the daemon if enough of it is free. The events of earlier
// calls were in it.
func (in *incoming) release() {
	if in.shared.due() {
		in.keepGroups()
		in.shared.release()
	}
}

// over releases all memory after the last event.
func (in *incoming) over() {
	in.groups = nil
	in.shared.close()
	in.watch(context.Background()) // otherwise a context would keep the connection in memory
}

var errEvent = errors.New("it has sent an event that is not valid")

// event turns a record into an event. ok is false if the record is not for the application.
func (in *incoming) event(b []byte, e *Event) (ok bool, err error) {
	switch kind := ipc.KindOf(b); kind {
	case ipc.KindDeliver:
		return in.deliver(b, e)
	case ipc.KindTransitional, ipc.KindRegular:
		var c ipc.ConfigChange
		if err := c.Parse(b); err != nil {
			return false, err
		}
		*e = Event{Kind: Kind(kind), Config: change(&c)}
		return true, nil
	case ipc.KindReleased:
		number, err := ipc.ParseReleased(b)
		*e = Event{Kind: Released, Number: number}
		return err == nil, err
	case ipc.KindGroup:
		var c ipc.GroupChange
		if err := c.Parse(b); err != nil {
			return false, err
		}
		*e = Event{Kind: GroupChanged, Sender: ProcessorID(c.Sender), Incarnation: c.Incarnation, Number: c.Number, GroupChange: groupChange(&c)}
		return true, nil
	case ipc.KindShared:
		return false, in.shared.open(b)
	}
	return false, nil // a later version has more kinds
}

func (in *incoming) deliver(b []byte, e *Event) (ok bool, err error) {
	m := &in.message
	if err := m.Parse(b); err != nil {
		return false, err
	}
	f := in.c.filter.Load()
	if !m.SameGroups {
		in.groups = fromWire(m.Groups)
	}
	if !m.SameGroups || f != in.filter {
		in.filter, in.joined = f, in.c.changes || f.matches(in.groups)
	}
	if !in.joined {
		return false, nil
	}
	e.Kind, e.Guarantee, e.SenderHandle = Deliver, guaranteeOf(wire.Guarantee(m.Guarantee)), m.Origin
	e.Sender, e.Incarnation, e.Number = ProcessorID(m.Sender), m.Incarnation, m.Number
	e.Payload, e.groups, e.Config, e.GroupChange = m.Payload, in.groups, nil, nil
	e.parts = nil
	return true, nil
}

// read reads what the socket has. If that is nothing, it waits, or returns false.
func (in *incoming) read(ctx context.Context, wait bool) (more bool, err error) {
	in.keepGroups()
	room := in.inbox.Space()
	n, err := in.direct.Read(room)
	if errors.Is(err, os.ErrDeadlineExceeded) { // from the context of an earlier call
		in.watch(context.Background())
		n, err = in.direct.Read(room)
	}
	if err == syscall.EAGAIN {
		if !wait {
			return false, nil
		}
		in.c.waits.Add(1)
		if err := ctx.Err(); err != nil {
			return false, err
		}
		in.watch(ctx)
		if n, err = in.c.events.Read(room); err != nil && ctx.Err() != nil {
			in.watch(context.Background())
			return false, ctx.Err()
		}
	}
	in.inbox.Advance(n)
	return true, err
}

// keepGroups copies the groups of the last message before the memory of its record is used
// again: the next record may refer to them.
func (in *incoming) keepGroups() {
	if len(in.groups) > 0 && (len(in.owned) == 0 || &in.groups[0] != &in.owned[0]) {
		in.owned = append([]Group(nil), in.groups...)
		in.groups = in.owned
	}
}

// watch makes the end of ctx end a read, and the end of earlier contexts no longer. It costs
// nothing if ctx is the same as before.
func (in *incoming) watch(ctx context.Context) {
	done := ctx.Done()
	if done != nil && done == in.watched {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.unwatch()
	in.turn++
	turn := in.turn
	in.c.events.SetReadDeadline(time.Time{})
	in.watched = done
	if done == nil {
		return
	}
	in.unwatch = context.AfterFunc(ctx, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.turn == turn {
			in.c.events.SetReadDeadline(past)
		}
	})
}

func (c *conn) serve(ctx context.Context, f func([]Event) error) error {
	if c.serving.Swap(true) {
		return ErrServing
	}
	defer c.serving.Store(false)
	return serveHere(ctx, c, f)
}

// change converts a configuration.
func change(c *ipc.ConfigChange) *ConfigChange {
	return &ConfigChange{Kind: Kind(c.Kind), ID: configIDOf(c.ID), From: configIDOf(c.From), Members: members(c.Members), Left: members(c.Left), Joined: members(c.Joined)}
}

func groupChange(c *ipc.GroupChange) *GroupChange {
	members := func(list []ipc.GroupMember) []GroupMember {
		out := make([]GroupMember, len(list))
		for i, m := range list {
			out[i] = GroupMember{memberOf(m.Processor), m.Handle, int(m.PID), m.Name}
		}
		return out
	}
	return &GroupChange{Group(c.Group), Reason(c.Reason), members(c.Members), members(c.Joined), members(c.Left)}
}

// canShare reports whether the system supports shared memory.
const canShare = runtime.GOOS == "linux"

// freeBytes is how much shared memory must be free before the daemon is told: a quarter.
const freeBytes = 256 << 10

// shared is memory in which the daemon writes blocks of records, so that they are not copied
// through the kernel. Only the receiving goroutine may use it. Methods of nil do nothing,
// except open and next.
type shared struct {
	memory    *ipcio.MemoryReader
	direct    *ipcio.Writer // writes to the event socket without waiting
	maxRecord int

	block  []byte // the records of the present block that are not events yet
	end    uint64 // the position after the block
	told   bool   // a freed position has been reported to the daemon
	freed  uint64 // last position that was reported to the daemon as freed
	record []byte // scratch memory for the record that reports a freed position
}

// open goes to the next block. The one before is used up.
func (s *shared) open(record []byte) error {
	var p ipc.SharedBlock
	if err := p.Parse(record); err != nil {
		return err
	}
	if s == nil || p.Position < s.end {
		return ipcio.ErrBlock
	}
	b, err := s.memory.Block(p.Position, p.Bytes)
	s.block, s.end = b, p.Position+uint64(p.Bytes)
	return err
}

func (s *shared) holdsRecords() bool { return s != nil && len(s.block) > 0 }

func (s *shared) next() (record []byte, err error) {
	record, s.block, err = ipc.NextInBlock(s.block, s.maxRecord)
	return record, err
}

func (s *shared) left() int {
	if s == nil {
		return 0
	}
	return len(s.block)
}

// due reports whether so much memory is free that the daemon should know. It uses no shared
// memory before it is told for the first time: that tells it that this program reads its events.
func (s *shared) due() bool {
	return s != nil && (!s.told || s.position()-s.freed >= freeBytes)
}

// position returns the position of the next record. The memory before it is free.
func (s *shared) position() uint64 { return s.end - uint64(len(s.block)) }

// release tells the daemon which memory is free. If the socket has no room, a later call
// does it.
func (s *shared) release() {
	s.record = ipc.AppendFreed(s.record[:0], s.position())
	if n, err := s.direct.Write(s.record); err == nil && n == len(s.record) {
		s.told, s.freed = true, s.position()
	}
}

func (s *shared) close() {
	if s != nil {
		s.memory.Close()
	}
}
