package bench

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/evs"
)

// order is a line that a worker reads. One of its fields is set.
type order struct {
	Assignment *assignment `json:",omitempty"`
	Schedule   *schedule   `json:",omitempty"`
	Collect    bool        `json:",omitempty"`
}

// assignment describes a worker and its host.
type assignment struct {
	Scenario  Scenario
	Host      int // number of the worker's host, from 1, which is also the id of its processor
	Cluster   string
	Bind      netip.AddrPort
	Multicast netip.AddrPort // multicast group and port of the cluster; not valid if the hosts use unicast
	Interface string
	Links     []evs.Link `json:",omitempty"` // the host's addresses on its further networks, after the first
	Peers     []netip.AddrPort
	KeyFile   string `json:",omitempty"` // path of the file with the cluster key; "" without encryption
	NewKey    string `json:",omitempty"` // path of the file with the key that replaces the first one mid-run; "" = none

	// Socket is the address of the host's daemon, or "" if its programs use none.
	// Daemon is set for the worker that runs that daemon.
	Socket string `json:",omitempty"`
	Daemon bool   `json:",omitempty"`

	// Directory is where a replicated service keeps its data; "" is in memory.
	Directory string `json:",omitempty"`

	// Replicas are the TCP addresses at which a replicated service serves its gateway, if it has one.
	Replicas []netip.AddrPort `json:",omitempty"`

	// Target is where a stranger sends forged datagrams. If it is not valid, a stranger only
	// receives.
	Target netip.AddrPort
}

// sends reports whether the host is one of those that send.
func (a *assignment) sends() bool { return a.Host <= a.Scenario.Senders && !a.Scenario.hasGateway() }

// schedule has the times of a run, in ns of the clock that all hosts share. The client in C reads the fields in this order.
type schedule struct {
	Start, Warm, End int64   // times in ns: hosts send from Start to End, and measure from Warm to End
	First            int64   // time at which the worker's first message is due, in ns
	Interval         float64 // ns between the scheduled send times of a client's messages; 0 = as fast as possible
	Grace            int64   // ns after End for which a sender may still catch up with its schedule
	Offset           int64   // ns by which the clock of the worker's machine is ahead of the shared clock
}

// clockOffset is the Offset of this worker's schedule. The shared clock is that of the parent.
var clockOffset atomic.Int64

// over reports whether a sender stops instead of sending the message that is due at slot.
func (t *schedule) over(slot, present int64) bool { return slot >= t.End || present >= t.End+t.Grace }

// of returns the schedule of one of a host's clients, which count from 0. The clients send in turn.
func (t schedule) of(client, clients int) *schedule {
	t.First += int64(t.Interval * float64(client) / float64(clients))
	return &t
}

// report is a line that a worker writes. One of its fields is set.
type report struct {
	Ready    bool     `json:",omitempty"`
	Progress *mark    `json:",omitempty"`
	Outcome  *outcome `json:",omitempty"`
	Failed   *failure `json:",omitempty"`
}

// mark is a reading of a worker's counters at one moment.
type mark struct {
	At        int64
	Delivered uint64 // number of messages delivered so far, summed over the worker's clients
	CPU       int64  // ns of CPU time that the worker process has used so far
	CPUWait   int64  `json:",omitempty"` // ns that the worker's threads have waited for a CPU; 0 in progress reports
	Datagrams uint64 `json:",omitempty"` // number of datagrams that the processor has received; set only in a nearly idle run
	Sequencer int    `json:",omitempty"` // host that has the role; reported only by a host that is to be killed or paused
	Complete  bool   // whether sending is over, and everything that was sent has been delivered
}

// failure is why a worker gives up.
type failure struct {
	Reason string
	Again  bool // whether another attempt may succeed, for example because another program had the address
}

// outcome is the result of a worker.
type outcome struct {
	Warm, End mark
	Clients   []client
	State     *state // properties and counters of the worker's processor or socket; nil if it has none
	Pinned    []int  `json:",omitempty"` // numbers of the CPUs to which the worker process was pinned; nil if it was not

	Pauses     pauses
	FileSystem string  `json:",omitempty"` // type of the file system on which a service has its data
	Probe      *client `json:",omitempty"` // result of the client that times small messages beside a flood
}

// client is the result of one client.
type client struct {
	Sent      uint64        // number of messages that the client sent, including any end marker; for a service, of commands without the final one
	Delivered uint64        // number of messages delivered to the client in the whole run, without end markers; for a service, of answers
	Changes   uint64        // number of configuration changes that the client saw; a service counts them only if a host is killed
	Gap       int64         // longest pause between two deliveries in ns; measured only with a disturbance, such as a crash, or an outside client
	Joined    int64         // ns that the host needed to join the running service and get its state; else 0
	Backup    time.Duration `json:",omitempty"` // time that the outside client's backup of the service took; 0 without one
	Order     digest
	Own, All  bars    // histograms of latency in ns: of the messages that the client's host sent, and of all
	Late      Delay   // µs from a message's scheduled time to its sending; zero at full speed, in C, for services and with raw sockets
	Peaks     []int64 `json:",omitempty"` // highest latency (ns) of the host's own messages in each hundredth of the measured time; nil in C and raw
}

// state has the properties and counters of a processor or a socket.
type state struct {
	GSO, GRO string // state of the UDP offloads for sending and receiving: "on", or why not
	Fallback string `json:",omitempty"` // why an ordinary UDP socket is used in place of the requested kind; else ""
	Wait     string
	Datagram int // size of a full datagram in bytes
	Buffer   int // size of the socket's receive buffer in bytes

	Retransmits       uint64
	ReceiveCalls      uint64
	ReceivedTrains    uint64
	ReceivedDatagrams uint64
	Overruns          uint64
	Dropped           uint64 // number of arriving datagrams that were dropped on purpose, to simulate loss
	Refused           uint64 // number of datagrams that were refused as foreign, damaged or forged

	Delays *Delays `json:",omitempty"` // delays of messages at each stage of their way; only from a worker with the processor of the engine stampede
}

// system is what a worker measures.
type system struct {
	clients   []runner
	probe     *probe // small messages beside a flood; nil = none
	state     func() *state
	stages    func() stages // returns the processor's histograms of delays by stage; nil unless the worker has the processor of the engine stampede
	sequencer func() int    // nil unless the worker has a processor
	spins     bool          // whether the host busy-waits, and so needs a CPU of its own
	pinned    []int         // numbers of the CPUs to which the worker process is pinned; nil if it is not
	close     func() error
	disturb   func(ctx context.Context) error // causes the run's planned event, such as a key change, in the measured time; nil = none
}

// runner is a client that sends, takes deliveries, checks and times them.
type runner interface {
	// run sends by the schedule and receives until ctx ends.
	run(ctx context.Context, t *schedule) error
	// delivered returns the number of messages so far.
	delivered() uint64
	// complete reports whether everything that was sent has been delivered.
	complete() bool
	// report may be called after run has returned.
	report() client
}

// Work takes part in a run: it does what it reads from in and writes to out how
// that went. It returns when in ends, or on a failure, which it has reported.
func Work(ctx context.Context, in io.Reader, out io.Writer) error {
	return work(ctx, in, out, openPinned)
}

// openPinned is open in a process that has only this worker, and so may be pinned.
func openPinned(ctx context.Context, a *assignment) (x *system, err error) {
	var cpus []int
	if a.Scenario.spins() && !a.isStranger() && !a.Scenario.via().daemon() { // a daemon with one CPU does not spin
		if cpus, err = pin(a); err != nil {
			return nil, err
		}
	}
	if x, err = open(ctx, a); err == nil {
		x.spins, x.pinned = a.Scenario.spins(), cpus
	}
	return x, err
}

func work(ctx context.Context, in io.Reader, out io.Writer, open func(context.Context, *assignment) (*system, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &worker{orders: make(chan order), out: json.NewEncoder(out)}
	go func() {
		defer cancel()
		for lines := json.NewDecoder(in); ; {
			var o order
			if lines.Decode(&o) != nil {
				return
			}
			select {
			case w.orders <- o:
			case <-ctx.Done():
				return
			}
		}
	}()
	err := w.work(ctx, open)
	if ctx.Err() != nil {
		return nil // the parent has closed the input
	}
	w.out.Encode(report{Failed: &failure{err.Error(), errors.Is(err, syscall.EADDRINUSE)}})
	return err
}

type worker struct {
	orders    chan order
	out       *json.Encoder
	system    *system
	idle      bool // whether all hosts together send at most one message a second, to show the cost of an idle cluster
	hosts     int
	isTarget  bool // whether the host is to be killed or paused
	warm, end mark
	stages    [2]stages // the processor's histograms of delays, read at the start and at the end of the measured time
}

var errOutOfTurn = errors.New("bench: unexpected line on standard input")

func (w *worker) next(ctx context.Context) (order, error) {
	select {
	case o := <-w.orders:
		return o, nil
	case <-ctx.Done():
		return order{}, ctx.Err()
	}
}

func (w *worker) work(ctx context.Context, open func(context.Context, *assignment) (*system, error)) error {
	o, err := w.next(ctx)
	if err != nil {
		return err
	}
	if o.Assignment == nil {
		return errOutOfTurn
	}
	if w.system, err = open(ctx, o.Assignment); err != nil {
		return err
	}
	defer w.system.close()
	storedOn := fileSystem(o.Assignment.Directory)
	w.idle, w.hosts = o.Assignment.Scenario.idle(), o.Assignment.Scenario.Hosts
	w.isTarget = o.Assignment.Host == max(o.Assignment.Scenario.killed(), o.Assignment.Scenario.paused())
	if err := w.out.Encode(report{Ready: true}); err != nil {
		return err
	}
	if o, err = w.next(ctx); err != nil {
		return err
	}
	if o.Schedule == nil {
		return errOutOfTurn
	}
	clockOffset.Store(o.Schedule.Offset)
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended, disturbed := make(chan error, len(w.system.clients)+1), make(chan error, 1)
	if w.system.disturb == nil {
		disturbed <- nil
	} else {
		time.AfterFunc(time.Duration(killTime(o.Schedule)-now()), func() { disturbed <- w.system.disturb(running) })
	}
	var all sync.WaitGroup
	for i, c := range w.system.clients {
		all.Go(func() { ended <- c.run(running, o.Schedule.of(i, len(w.system.clients))) })
	}
	if p := w.system.probe; p != nil {
		all.Go(func() { ended <- p.run(running, o.Schedule) })
	}
	var paused pauses
	if !w.idle { // the wake-ups would be most of the CPU time
		all.Go(func() { paused = watchPauses(running, o.Schedule, pausePeriod*time.Duration(max(1, w.hosts/8))) })
	}
	if err := w.measure(ctx, o.Schedule, ended); err != nil {
		return err
	}
	if err := <-disturbed; err != nil {
		return err
	}
	stop()
	all.Wait()
	result := outcome{Warm: w.warm, End: w.end, State: w.system.state(), Pinned: w.system.pinned}
	result.Pauses, result.FileSystem = paused, storedOn
	if p := w.system.probe; p != nil {
		result.Probe = new(p.report())
	}
	if w.system.stages != nil && w.end.At != 0 {
		result.State.Delays = w.stages[1].since(w.stages[0])
	}
	for _, c := range w.system.clients {
		result.Clients = append(result.Clients, c.report())
	}
	if err := w.out.Encode(report{Outcome: &result}); err != nil {
		return err
	}
	<-ctx.Done() // others may still need this worker's processor
	return ctx.Err()
}

// The intervals between two reports of progress: the usual one, and that of a spinning host after sending has ended.
const (
	progressEvery   = 100 * time.Millisecond
	completionEvery = 20 * time.Millisecond
)

// markTime is an upper bound on the time that a worker needs to read its counters for a mark.
const markTime = 10 * time.Millisecond

// measure takes the marks and reports progress until the parent collects.
func (w *worker) measure(ctx context.Context, t *schedule, ended <-chan error) error {
	warm := t.Warm
	if w.system.spins { // a mark interrupts the spinning for some ms, which must not be timed
		warm = max(t.Start, warm-int64(markTime))
	}
	due := time.NewTimer(time.Duration(warm - now())) // the next mark
	defer due.Stop()
	ticks := time.NewTicker(progressEvery * time.Duration(max(1, w.hosts/8))) // many reports would load the machine
	defer ticks.Stop()
	if w.system.spins { // each report interrupts the spinning, here and wherever the parent runs
		ticks.Reset(time.Second)
	}
	for {
		select {
		case <-due.C:
			if w.warm.At == 0 {
				w.warm = w.mark()
				w.warm.CPUWait = cpuWait()
				w.warm.Datagrams = w.datagrams()
				w.noteStages(0)
				due.Reset(time.Duration(t.End - now()))
				continue
			}
			w.end = w.mark()
			w.end.CPUWait = cpuWait()
			w.end.Datagrams = w.datagrams()
			w.noteStages(1)
			if w.system.spins {
				ticks.Reset(completionEvery)
			}
		case <-ticks.C:
			m := w.mark()
			if w.isTarget && w.system.sequencer != nil {
				m.Sequencer = w.system.sequencer()
			}
			if err := w.out.Encode(report{Progress: &m}); err != nil {
				return err
			}
		case err := <-ended:
			return err
		case o := <-w.orders:
			if !o.Collect {
				return errOutOfTurn
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// datagrams returns the value of mark.Datagrams. Reading it would disturb a run that is not idle.
func (w *worker) datagrams() uint64 {
	if w.idle {
		if s := w.system.state(); s != nil {
			return s.ReceivedDatagrams
		}
	}
	return 0
}

func (w *worker) noteStages(i int) {
	if w.system.stages != nil {
		w.stages[i] = w.system.stages()
	}
}

func (w *worker) mark() mark {
	m := mark{At: now(), CPU: cpuTime(), Complete: w.end.At != 0 && (w.system.probe == nil || w.system.probe.complete())}
	for _, c := range w.system.clients {
		m.Delivered += c.delivered()
		m.Complete = m.Complete && c.complete()
	}
	return m
}
