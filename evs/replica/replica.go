package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"stampede/evs"
	"stampede/internal/logqueue"
	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// Machine is the state of a service. All replicas apply the same commands in the same order, and so
// have the same state. Calls never overlap, and none of them may use the Replica. docs/services.md has a table of what
// can run at the same time as them.
type Machine interface {
	// Apply changes the state as the command says, and returns the result for the caller of Do.
	// Both may depend on nothing but the state and the command: not on the time, on chance, on
	// the order of a map, or on this host. An error is a result like any other. The command must not be
	// changed; copy the parts of it that the state keeps, because it is part of a longer block of memory.
	// The result is copied, so the next call may use its memory again.
	Apply(command []byte) (result []byte)
	// Snapshot writes the state, and must not change it. Meanwhile this replica applies no commands and
	// answers nobody; the others do. If that takes too long for your callers, see Freezer.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state by one that Snapshot has written. With Options.Dir, a replica takes a snapshot before its
	// first command, and calls Restore at every later start. So a Machine may keep its state in a file, which Restore replaces.
	Restore(r io.Reader) error
}

// Freezer is a Machine with a large state, which applies commands even while its state is being written.
type Freezer interface {
	Machine
	// Freeze is called instead of Snapshot. It returns a function that writes the state as it is now, in the
	// same format. That function runs on another goroutine, at the same time as Apply. So Freeze must copy
	// everything that Apply changes in place. For example, if the state is a map and Apply only replaces its
	// values, copy the map but not the values. The function is called once, and has returned before Restore
	// begins and before Replica.Close returns.
	Freeze() (snapshot func(w io.Writer) error)
}

// Digester is a Machine whose state has a checksum. Replicas compare it, and so notice a difference that no result shows.
type Digester interface {
	Machine
	// Digest returns a checksum of the state. Equal states have equal checksums, whatever has led to them, on any host. It is called
	// after every 64 entries of the log, for snapshots, and when replicas have found each other again, while callers
	// wait. So if the state is large, keep the sum up to date in Apply: for example, add a checksum of each key
	// with its value, and subtract it when the value goes.
	Digest() uint64
}

// Options describe a replica. Name is required, and Voters is required at the first voters.
type Options struct {
	// Name is the name of the service in its cluster, at most 21 bytes, without / and #.
	Name string
	// Voters are the first voters of the service: give the same list to each of them. Once the service exists, only
	// ChangeVoters and SetVoters change the voters. A replica that joins later needs no list. If it has one, this must still be the list
	// of the first voters: otherwise the replica ends, because it could be of another service with this name.
	Voters []evs.ProcessorID
	// Dir is the directory for the log and the snapshots. It is made if it does not exist. Its disk needs room for
	// 500 MB and five times the state. If Dir is empty, everything is kept in memory: then a command is answered when
	// a majority of the voters has it in memory, and is lost if a majority ends at the same time.
	Dir string
	// NoWait makes Do and Read return ErrNoQuorum instead of waiting for voters that are not there. They still wait some
	// ms after a crash, while the remaining majority agrees on how to go on, and after a start, until this replica has compared its state.
	NoWait bool
	// Logger gets a warning with the reason when the service has answered no commands for some seconds, or has
	// never answered one, and an error with the reason when the replica has ended by itself. Default: slog.Default.
	Logger *slog.Logger
	// MinVersion and MaxVersion are the lowest and the highest version of the service's rules that this program has. Every service begins at
	// version 0, in which commands go to Machine.Apply. Higher versions need a Stepper. The service switches, at one entry of the log, to the
	// highest version that all voters and all other running replicas have. It never switches back.
	//
	// Below MinVersion, callers at this replica wait. A replica ends with ErrConflict before it applies a command, a switch or a snapshot
	// of a version that it lacks. For a new service with a Stepper, set both to 1.
	MinVersion, MaxVersion int
	// KeepBytes is how much of the latest output of Step.Emit is kept for followers, in memory and in snapshots. An event counts 16 bytes
	// more than its length. Default: 64 MiB.
	KeepBytes int64
	// LogBytes is how much the log grows between two snapshots at least. The log is also in memory, where it takes up to
	// twice as much, and half the size of the state. Default: 64 MiB.
	LogBytes int64
	// Spin makes the replica occupy a core, to answer sooner: one goroutine calls [evs.Handle.Poll], and acknowledges,
	// applies and answers commands without waking another thread. Nothing else changes, also if the Machine is slow.
	// Each replica can choose for itself. See docs/latency.md.
	Spin bool
}

// Errors that a program can tell apart with errors.Is.
var (
	// ErrNoQuorum: fewer than a majority of the voters are present, and Options.NoWait is set. The
	// command had no effect, and will have none.
	ErrNoQuorum = errors.New("replica: no majority of the voters is present")
	// ErrUnknown: the command was given to the service, but there is no answer. It may have taken effect,
	// or may take effect later, once. The text of the error has the reason. If a context has ended, the error
	// wraps that of the context, too.
	ErrUnknown = errors.New("replica: it is not known whether the command took effect")
	// ErrClosed: the replica has ended. If the program has not closed it, the text of the error has the
	// reason. The command had no effect, and will have none.
	ErrClosed = errors.New("replica: closed")
	// ErrForgotten: the client of DoAs has not been used for so long that its last result is gone.
	// The command had no effect now; it may have had one before.
	ErrForgotten = errors.New("replica: the service has forgotten this client")
	// ErrOldNumber: the client of DoAs has given a command with a higher number before.
	ErrOldNumber = errors.New("replica: the client has given a later command before")
	// ErrStopped: StopAll has ended all replicas. The error of Wait wraps it, and ErrClosed.
	ErrStopped = errors.New("all replicas were stopped, to start a new version")
	// ErrConflict: the replica has ended because it does not fit the others: it has another state, another history or another list of first
	// voters, or lacks the version of the service. The text of the error says what to do. Do not start it again before that: it could answer from a wrong state.
	// The error of Wait wraps this one, and ErrClosed.
	ErrConflict = errors.New("the replica does not fit the others")
	// ErrTooLarge: the command is longer than a message of the cluster can be.
	ErrTooLarge = evs.ErrTooLarge
)

// conflict is an ErrConflict with its reason as the text.
type conflict struct{ error }

func (c conflict) Is(target error) bool { return target == ErrConflict }
func (c conflict) Unwrap() error        { return c.error }

// Replica is one of the replicas of a service. Any goroutine may call its methods.
type Replica struct {
	// One goroutine receives from the handle, and is the processor's own if it is embedded; one writes to disk; one
	// applies commands; and one sends what did not fit into the send queue. They share the protocol's core under
	// one lock, which is never held while waiting. So neither a slow Machine nor a slow disk stops the processor.
	// With Options.Spin, the goroutine that applies also receives: see spinner.

	name     string
	noWait   bool
	inMemory bool
	dir      string
	log      *slog.Logger
	handle   *evs.Handle
	self     uint32
	life     uint64
	longest  int // length in bytes of the longest command that fits into a message
	began    time.Time
	server   server
	spinner  *spinner // nil without Options.Spin

	mu       sync.Mutex
	core     *replication.Core
	out      replication.Output
	callers  callers
	ended    ended
	disk     disk
	sender   sender
	clock    clock
	machine  machine
	vote     vote
	lack     lack
	progress progress
	lag      lag
	output   output
	failed   error
	stop     context.CancelFunc
	stopped  context.Context
	running  sync.WaitGroup
	closing  sync.Once
}

// Open opens a replica of a service on the processor of h. It reads the directory, but does not wait for other replicas: a new
// service has begun when the first Do has returned. The processor may run already, or start later. The handle belongs to the
// replica from now on, and is closed if Open fails. A service can have one replica on each processor; a second one ends with an
// error, see Wait. If ctx ends first, Open stops reading and returns its error; an open replica outlives ctx.
//
// m is the state before the first command, usually an empty one. It must be the same at all replicas and at every start, because
// the log is applied to it again. So change data only by commands, also at the beginning. To open a replica again in the same program,
// close the last one, and give Open the same Machine or a new one. If m is a pointer or a map that a replica has used before, Open first
// gives it back the state that it had before its first command.
func Open(ctx context.Context, h *evs.Handle, m Machine, o Options) (*Replica, error) {
	r := &Replica{name: o.Name, noWait: o.NoWait, inMemory: o.Dir == "", handle: h, self: uint32(h.Self().ID), life: rand.Uint64(), began: time.Now()}
	r.dir, r.log = o.Dir, cmp.Or(o.Logger, slog.New(logqueue.Default)).With("service", o.Name)
	r.stopped, r.stop = context.WithCancel(context.Background())
	origin := originOf(m)
	r.machine.origin = origin
	err := origin.take(r.stopped)
	if err == nil {
		if err = r.open(ctx, m, &o); err != nil {
			origin.busy.Unlock()
		}
	}
	if err != nil {
		r.stop()
		h.Close()
		return nil, fmt.Errorf("replica: %w", err)
	}
	return r, nil
}

func (r *Replica) open(ctx context.Context, m Machine, o *Options) error {
	voters := numbers(o.Voters)
	var err error
	if len(voters) > 0 {
		if voters, err = replication.CheckVoters(voters); err != nil {
			return fmt.Errorf("Options.Voters: %w", err)
		}
	}
	if err := checkName(o.Name); err != nil {
		return fmt.Errorf("Options.Name: %w", err)
	}
	if o.LogBytes < 0 || o.LogBytes > 1<<40 {
		return fmt.Errorf("Options.LogBytes is %d: it must be from 0 to 1 TiB", o.LogBytes)
	}
	if err := r.machine.setRules(m, o); err != nil {
		return err
	}
	all := evs.GroupNamed(replication.GroupOfAll(o.Name))
	r.server.init()
	r.sender.init(all)
	if o.Spin {
		r.spinner = newSpinner(r)
	}
	r.callers.init(r.spinner)
	r.longest = r.handle.MaxMessageBytes() - replication.MessageOverhead - replication.BatchOverhead - replication.CommandOverhead
	if r.handle.MaxMessageBytes() < 4096 {
		return fmt.Errorf("Limits.MaxMessageBytes of the processors is %d: at least 4096 are needed", r.handle.MaxMessageBytes())
	}
	detach := context.AfterFunc(ctx, r.stop) // which ends the reading of a snapshot
	defer detach()
	store, stored := journal.InMemory(), replication.Stored{}
	if o.Dir != "" {
		if store, stored, err = journal.Open(ctx, o.Dir, r.address(r.self)); err != nil {
			return cmp.Or(ctx.Err(), r.diskError(err))
		}
	}
	r.disk.init(store)
	r.machine.logBytes = cmp.Or(o.LogBytes, logBytes)
	if err := r.machine.init(m, r, stored.Snapshot); !detach() || err != nil {
		store.Close()
		return cmp.Or(ctx.Err(), err)
	}
	r.core = replication.New(r.now(), replication.Config{
		Self: r.self, Life: r.life, Founders: voters, Memory: r.inMemory, Stored: stored,
		PartBytes: min(partBytes, r.longest), TrailBytes: int(min(int64(trailBytes), r.machine.logBytes/4+1)), Started: uint64(r.began.UnixMilli()),
		Versions: r.machine.sessions.Rules.Versions, Wall: func() int64 { return time.Now().UnixNano() },
	})
	r.core.Stepped(r.machine.sessions.Progress())
	if err := r.handle.Join(ctx, all, evs.GroupNamed(r.address(r.self))); err != nil {
		store.Close()
		return err
	}
	r.start()
	r.running.Go(func() { r.watch(r.log) })
	return nil
}

func checkName(name string) error {
	if name == "" || len(name) > replication.MaxName || strings.ContainsAny(name, "/#") {
		return fmt.Errorf("%q is not possible: it must have 1 to %d bytes, without / and #", name, replication.MaxName)
	}
	return nil
}

const partBytes = 256 << 10

// address is the name of the group to which one replica listens, and of its directory.
func (r *Replica) address(id uint32) string { return replication.GroupOf(r.name, id) }

func (r *Replica) start() {
	r.clock.init(r)
	r.vote.wake = make(chan struct{}, 1)
	r.running.Go(r.receive)
	r.running.Go(r.write)
	r.running.Go(r.apply)
	r.running.Go(r.send)
	r.running.Go(r.announceVote)
	r.mu.Lock()
	r.step()
	r.mu.Unlock()
}

func (r *Replica) now() int64 { return int64(time.Since(r.began)) + 1 }

// receive takes the handle's events until the replica or the handle ends. Then it closes the handle, because the
// cluster would wait for a handle that nobody receives from.
func (r *Replica) receive() {
	if r.spinner != nil {
		r.spinner.standBy()
	} else {
		r.endReceiving(r.handle.Serve(r.stopped, r.events))
	}
	r.handle.Close()
}

// endReceiving ends the replica with the error of a receiving call.
func (r *Replica) endReceiving(err error) {
	if err == evs.ErrClosed { // the program has closed the processor
		err = nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fail(err)
}

// events gives the handle's events to the core. It must not block: the processor does nothing else meanwhile, if it
// is embedded.
func (r *Replica) events(events []evs.Event) error {
	if len(events) == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	for i := range events {
		switch e := &events[i]; e.Kind {
		case evs.Deliver:
			if replication.IsQuestion(e.Payload) {
				r.answerQuestion(e.Payload)
				continue
			}
			r.core.Deliver(now, uint32(e.Sender), e.Guarantee == evs.Agreed, e.Payload)
		case evs.Transitional:
			r.core.Transitional()
		case evs.Regular:
			members := make([]uint32, len(e.Config.Members))
			for i, m := range e.Config.Members {
				members[i] = uint32(m.ID)
			}
			id := e.Config.ID
			r.core.Regular(now, replication.ConfigID{Epoch: id.Epoch, Rep: uint32(id.Rep), RepIncarnation: id.RepIncarnation}, members)
		}
	}
	r.step()
	return r.failed
}

// step does what the core wants. The caller holds r.mu, and calls it after each input to the core.
func (r *Replica) step() {
	if r.failed != nil {
		return
	}
	r.submit()
	o := &r.out
	r.core.Take(o)
	if o.Failed != nil {
		r.fail(conflict{o.Failed})
		return
	}
	for i := range o.Messages {
		r.deliver(&o.Messages[i])
	}
	for _, serial := range o.Dropped {
		r.callers.take(serial)
		r.callers.pipelines.finish(0, serial, nil, ErrUnknown)
	}
	r.disk.add(o)
	r.machine.add(o)
	r.vote.set(r.core.Votes())
	r.clock.set(r.core.Deadline())
	if r.noWait {
		r.judge()
	}
	if r.callers.due() && r.core.Ready() { // there is room for calls that waited, and perhaps no other event comes
		r.step()
	}
}

// lack records since when and why the service has no working majority, for Options.NoWait.
type lack struct {
	since int64 // time (ns) since which the service cannot answer commands; 0 while it can, and without Options.NoWait
	err   error // ErrNoQuorum with its reason, for refusing calls; nil while a majority is present, or may still agree in time
}

// agreementTimeout is how long replicas may take to agree before NoWait counts it as the lack of a majority.
const agreementTimeout = int64(time.Second)

// judge refuses the calls that would have to wait for a majority. The caller holds r.mu.
func (r *Replica) judge() {
	now := r.now()
	if r.core.Ready() || r.core.Comparing() {
		r.lack = lack{}
		return
	}
	if r.lack.since == 0 {
		r.lack.since = now
	}
	s := r.core.Status()
	present, others := 0, 0
	for _, o := range s.Replicas {
		if o.Voter && o.Present {
			present++
		} else if o.Present {
			others++
		}
	}
	if r.lack.err = nil; now-r.lack.since < agreementTimeout && (2*present > len(s.Voters) || present+others == 0) {
		r.clock.set(r.lack.since + agreementTimeout)
		return
	}
	r.lack.err = fmt.Errorf("%w: %s", ErrNoQuorum, s.Problem)
	r.callers.refuse(r.lack.err)
	r.giveUp(errors.New(s.Problem))
}

// fail ends the replica, with nil if the program closes it. The caller holds r.mu.
func (r *Replica) fail(err error) {
	if r.failed != nil {
		return
	}
	if r.failed = ErrClosed; err != nil {
		r.failed = fmt.Errorf("%w: %w", ErrClosed, err)
	}
	r.stop()
	r.clock.timer.Stop()
	r.callers.refuse(r.failed)
	r.giveUp(r.failed)
}

// Close ends the replica and closes its handle. Calls that wait return ErrUnknown or ErrClosed. Commands that the service
// has answered are safe: the other replicas go on, and this one can be opened again. Close waits for a call of the Machine
// that is under way; if it reads or writes a snapshot, it gets an error. Closing again does nothing.
func (r *Replica) Close() (err error) {
	r.closing.Do(func() {
		r.mu.Lock()
		r.fail(nil)
		r.mu.Unlock()
		r.running.Wait() // receive closes the handle
		err = r.disk.store.Close()
	})
	return err
}

// Wait blocks until the replica has ended, and returns an error that wraps ErrClosed and has the reason. If ctx ends
// before that, Wait returns the error of ctx.
func (r *Replica) Wait(ctx context.Context) error {
	select {
	case <-r.stopped.Done():
	case <-ctx.Done():
		if r.stopped.Err() == nil {
			return ctx.Err()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

// clock calls Core.Tick when its deadline is reached.
type clock struct {
	r     *Replica
	timer *time.Timer
	due   int64 // time (ns) at which the timer for the replication protocol's next tick fires; 1<<62 if none is planned
}

func (c *clock) init(r *Replica) {
	c.r, c.due = r, 1<<62
	c.timer = time.AfterFunc(time.Duration(c.due), c.tick)
}

// set makes tick run at the deadline or before. An earlier one costs less than setting the timer for each message.
func (c *clock) set(deadline int64) {
	if deadline < c.due {
		c.due = deadline
		c.timer.Reset(time.Duration(max(0, deadline-c.r.now())))
	}
}

func (c *clock) tick() {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	c.due = 1 << 62
	c.r.core.Tick(c.r.now())
	c.r.step()
}
