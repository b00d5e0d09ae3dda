// Package node runs one processor by itself, to see a cluster at work and to judge it.
// It joins a group, sends numbered messages at a fixed rate, records what it sends and
// receives as a trace (internal/verify/trace), and leaves the cluster when it is stopped or has
// done its part.
//
// One goroutine sends. Another one receives and writes the trace, so that a slow or full
// file holds back the handle, and with it the senders' credit, but never the processor's
// loop, unless the node polls.
package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"stampede/evs"
	"stampede/internal/verify/trace"
)

// Options describe what a node does. The fields have the names of the flags of `stampede node`.
type Options struct {
	Config evs.Config
	// Dial is the socket of a daemon whose processor is used. Config is not used then. No
	// other program may send through that daemon, since a short message has no room for
	// its count.
	Dial       string
	SocketOnly bool   // whether to talk to the daemon only through its socket, without shared memory (evs.HandleOptions.SocketOnly)
	Group      string // name of the group that the node joins and sends to
	Poll       bool   // whether to receive by busy-polling with Handle.Poll, which occupies a core

	Rate       float64         // messages to send per second; 0 = send none
	Size       int             // size of each message in bytes
	Guarantees []evs.Guarantee // delivery guarantees that the sent messages take in turn
	Count      uint64          // number of messages to send before leaving the cluster; 0 = no limit
	Deliver    uint64          // number of deliveries, from all senders, after which to leave the cluster; 0 = no limit

	// Visits is the interval at which another program of this processor joins a group and leaves it, so that
	// the trace shows the changes of a group's members. Messages must then have at least 8 bytes. 0 = never.
	Visits time.Duration

	// Service is a directory for a replica of a service of counters, and for the record of calls to it. "" =
	// none. Voters are the first voters of the service.
	Service string
	Voters  []evs.ProcessorID
	// ChangeVoters is the mean interval at which this node changes the set of voters. 0 = never.
	ChangeVoters time.Duration
	// VersionFile holds the highest version that the replica offers. When that rises, the node opens the replica again.
	// "" or no file = version 0.
	VersionFile string
	// Serve is the TCP address at which the replica serves clients outside the cluster, from version 1 on. "" = none.
	Serve string

	Trace  string // path of the file to which the trace of events is appended; "" = no trace
	Logger *slog.Logger
}

// MaxRate is the highest rate in messages/s. Beyond it a message has less time than a
// system call takes.
const MaxRate = 1e6

// Validate returns an error if the options are impossible. The error begins with the name
// of a flag.
func (o *Options) Validate() error {
	maxSize := o.Config.Limits.MaxMessageBytes
	if maxSize == 0 {
		maxSize = 1 << 20
	}
	switch _, err := evs.ParseGroup(o.Group); {
	case err != nil:
		return fmt.Errorf("group: %w", err)
	case !(o.Rate >= 0 && o.Rate <= MaxRate):
		return fmt.Errorf("rate %g is not within 0 to %g messages/s", o.Rate, MaxRate)
	case o.Size < 0 || o.Size > maxSize:
		return fmt.Errorf("size %d is not within 0 to %d bytes, the longest message", o.Size, maxSize)
	case o.Visits < 0 || o.Visits > 0 && o.Rate > 0 && o.Size < countBytes:
		return fmt.Errorf("visits %v: must not be negative, and need messages of at least %d bytes", o.Visits, countBytes)
	case o.Service != "" && o.Rate > 0 && o.Size < countBytes:
		return fmt.Errorf("service: needs messages of at least %d bytes", countBytes)
	case o.ChangeVoters < 0:
		return fmt.Errorf("change-voters %v is negative", o.ChangeVoters)
	case o.Service != "" && len(o.Voters) == 0:
		return errors.New("service: needs --voters")
	case o.Service == "" && o.VersionFile != "":
		return errors.New("version-file: needs --service")
	case o.Serve != "" && o.VersionFile == "":
		return errors.New("serve: needs --version-file")
	case o.Count > 0 && o.Rate == 0:
		return fmt.Errorf("count %d needs a rate", o.Count)
	}
	return nil
}

type node struct {
	o      Options
	p      *evs.Processor // processor embedded in this process; nil if a daemon's processor is used
	h      *evs.Handle
	record *recorder
	group  evs.Group

	// Owned by the sending goroutine:
	sent uint64 // number of messages sent, which is also the count that the newest message carries

	// Owned by the receiving goroutine, until it has ended:
	delivered uint64 // number of messages delivered, from all senders
	own       uint64 // number of delivered messages that this processor has sent itself

	enough  context.Context // canceled when Options.Deliver messages, from all senders, have been delivered
	counted context.Context // canceled when Options.Count messages of this processor have been delivered back to it
	stop    context.CancelFunc
	count   context.CancelFunc
}

// Run runs a node with options that Validate has accepted, until it has done its part or
// ctx ends. In both cases it leaves the cluster and returns nil. It waits as long as the
// trace's file blocks.
func Run(ctx context.Context, o Options) (err error) {
	o.Config.Logger = o.Logger
	n := &node{o: o, group: evs.GroupNamed(o.Group)}
	n.enough, n.stop = context.WithCancel(context.Background())
	n.counted, n.count = context.WithCancel(context.Background())
	if n.record, err = openRecorder(o.Trace, n.group); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.record.close()) }()
	if err = n.open(ctx); err != nil {
		if ctx.Err() != nil {
			o.Logger.Warn("stopped", "error", err)
			return nil
		}
		return err
	}
	return n.run(ctx)
}

// ClientName is the name of a node among the clients of a daemon.
const ClientName = "node"

// open opens a processor, or a handle of a daemon. It waits for the daemon to start.
func (n *node) open(ctx context.Context) (err error) {
	if n.o.Dial == "" {
		if n.p, err = evs.New(n.o.Config); err != nil {
			return err
		}
		if n.h, err = n.p.Handle(evs.HandleOptions{GroupChanges: true}); err == nil {
			err = n.h.Join(ctx, n.group, visitors)
		}
		if err == nil {
			err = n.p.Start(ctx)
		}
		if err != nil {
			n.p.Close()
		}
		return err
	}
	for {
		n.h, err = evs.Dial(ctx, n.o.Dial, evs.HandleOptions{Name: ClientName, GroupChanges: true, SocketOnly: n.o.SocketOnly})
		if err == nil {
			return n.h.Join(ctx, n.group, visitors)
		}
		if !evs.Temporary(err) {
			return err
		}
		if err := await(ctx, time.After(5*time.Millisecond)); err != nil {
			return err
		}
	}
}

// run is the life of an open processor.
func (n *node) run(ctx context.Context) error {
	log := n.o.Logger
	self := n.h.Self()
	n.record.self = trace.Processor{ID: uint32(self.ID), Incarnation: self.Incarnation}
	log.Info("running", "group", n.o.Group, "rate", n.o.Rate, "size", n.o.Size, "trace", n.o.Trace)
	if err := n.record.write(&trace.Event{Kind: trace.Start}); err != nil {
		return errors.Join(err, n.leave())
	}
	defer context.AfterFunc(ctx, func() { log.Info("stopping") })()
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	received := make(chan error, 1)
	go func() {
		err := n.receive()
		stop(err)
		received <- err
	}()
	var others sync.WaitGroup
	others.Go(func() { n.visit(working) })
	if n.p != nil {
		others.Go(func() { n.logSequencer(working) })
	}
	others.Go(func() {
		if err := n.serve(working); err != nil {
			stop(fmt.Errorf("service: %w", err))
		}
	})
	err := n.work(working)
	stop(nil)
	others.Wait()
	if ctx.Err() != nil {
		err = nil // it was stopped
	}
	if e := n.leave(); e != nil {
		log.Warn("left", "error", e)
	}
	if e := <-received; !errors.Is(e, evs.ErrClosed) {
		return e // which has also ended the work
	}
	log.Info("left", "sent", n.sent, "delivered", n.delivered)
	if err != nil || n.p == nil { // a daemon's processor goes on
		return err
	}
	return n.record.write(&trace.Event{Kind: trace.Leave})
}

// leave takes the processor out of the cluster, or the program out of the daemon.
func (n *node) leave() error {
	if n.p == nil {
		return n.h.Close()
	}
	return n.p.Leave(context.Background())
}

// visitors is the group that visitors join. Nothing is sent to it.
var visitors = evs.GroupNamed("visitors")

// visit makes another program join a group and leave it, again and again. Every second program closes its
// handle without leaving the group.
func (n *node) visit(ctx context.Context) {
	for leaves := false; n.o.Visits > 0; leaves = !leaves {
		h, err := n.openHandle(ctx, "visitor")
		if err != nil {
			return // the processor has ended, which the node notices, too
		}
		err = h.Join(ctx, visitors)
		if err == nil {
			err = await(ctx, time.After(n.o.Visits/2))
		}
		if err == nil && leaves {
			err = h.Leave(ctx, visitors)
		}
		h.Close()
		if err != nil || await(ctx, time.After(n.o.Visits/2)) != nil {
			return
		}
	}
}

// openHandle opens a handle for another program of the same processor.
func (n *node) openHandle(ctx context.Context, name string) (*evs.Handle, error) {
	o := evs.HandleOptions{Name: name}
	if n.p != nil {
		return n.p.Handle(o)
	}
	return evs.Dial(ctx, n.o.Dial, o)
}

// work returns when the node is to leave.
func (n *node) work(ctx context.Context) error {
	if n.o.Rate > 0 {
		if err := n.send(ctx); err != nil {
			return err
		}
	}
	if n.o.Deliver > 0 || n.o.Rate == 0 { // without either it stays until ctx ends
		if err := await(ctx, n.enough.Done()); err != nil {
			return err
		}
	}
	if err := retry(ctx, func() error { return n.h.Flush(ctx) }); err != nil || n.o.Count == 0 {
		return err
	}
	return await(ctx, n.counted.Done())
}

// send sends at the rate that was asked for. Late messages are sent at once.
func (n *node) send(ctx context.Context) error {
	payload := newPayload(n.o.Size)
	start := time.Now()
	for n.o.Count == 0 && n.enough.Err() == nil || n.sent < n.o.Count {
		if late := time.Until(start.Add(time.Duration(float64(n.sent) * float64(time.Second) / n.o.Rate))); late > 0 {
			if err := await(ctx, time.After(late)); err != nil {
				return err
			}
		} else if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// The trace gets the message before it is sent.
		g, next := n.o.Guarantees[n.sent%uint64(len(n.o.Guarantees))], n.sent+1
		label(payload, next)
		if err := n.record.send(next, g); err != nil {
			return err
		}
		if err := retry(ctx, func() error { return n.sendOne(ctx, g, payload, next) }); err != nil {
			return fmt.Errorf("node: %w", err)
		}
		n.sent = next
	}
	return nil
}

// confirmEvery is how often a send waits for the daemon's confirmation, so that a daemon that hangs shows in the trace.
// The others do not, like those of most programs, so the lab can see whether they survive a stop.
const confirmEvery = 8

// sendOne sends the message with a count. One that has no room for its count is always confirmed, to check its number.
func (n *node) sendOne(ctx context.Context, g evs.Guarantee, payload []byte, count uint64) error {
	groups := []evs.Group{n.group}
	if len(payload) >= countBytes && count%confirmEvery != 0 {
		return n.h.McastGroups(ctx, g, groups, payload)
	}
	number, err := n.h.McastConfirmed(ctx, g, groups, payload)
	if _, ok := countOf(payload, number); err == nil && !ok {
		return fmt.Errorf("message %d was recorded as number %d: does another program send?", number, count)
	}
	return err
}

// retry repeats a call that would wait for the handle's own events. The receiving
// goroutine takes them, and is only late.
func retry(ctx context.Context, call func() error) error {
	for {
		err := call()
		if !errors.Is(err, evs.ErrWouldBlock) {
			return err
		}
		if err := await(ctx, time.After(time.Millisecond)); err != nil {
			return err
		}
	}
}

// await waits for a value, or for the end of a channel.
func await[T any](ctx context.Context, c <-chan T) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A message begins with its count among those of its node, u64, little endian, as far as its
// size permits. So a receiver can check that it got what was sent. The trace names messages by
// this count. Their numbers are not known before they are sent: the processor gives some to its
// own control messages.

const countBytes = 8

func newPayload(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

func label(b []byte, count uint64) {
	copy(b, binary.LittleEndian.AppendUint64(nil, count))
}

// countOf returns the count of the message b with a number. ok is false if b cannot be a message
// of a node with that number.
func countOf(b []byte, number uint64) (count uint64, ok bool) {
	if len(b) >= countBytes {
		count = binary.LittleEndian.Uint64(b)
		return count, 0 < count && count <= number
	}
	return number, bytes.Equal(b, binary.LittleEndian.AppendUint64(nil, number)[:len(b)])
}
