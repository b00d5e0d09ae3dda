package worker

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"stampede/evs"
	"stampede/internal/diagnose/fabric"
)

// Order is a line that a worker reads. One of its fields is set.
type Order struct {
	Assignment *Assignment `json:",omitempty"`
	Schedule   *Schedule   `json:",omitempty"`
	Collect    bool        `json:",omitempty"`
	Preflight  bool        `json:",omitempty"` // makes the worker a prober of package fabric, which reads all further lines
}

// Assignment describes a worker and its host.
type Assignment struct {
	Plan      Plan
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

	// MustBeFree is set for a worker that only checks these sockets before a run.
	MustBeFree *ServerSockets `json:",omitempty"`

	// Target is where a stranger sends forged datagrams. If it is not valid, a stranger only
	// receives.
	Target netip.AddrPort
}

// sends reports whether the host is one of those that send.
func (a *Assignment) sends() bool { return a.Host <= a.Plan.Senders && !a.Plan.Gateway }

// Report is a line that a worker writes. One of its fields is set.
type Report struct {
	Ready    bool     `json:",omitempty"`
	Progress *Mark    `json:",omitempty"`
	Outcome  *Outcome `json:",omitempty"`
	Failed   *Failure `json:",omitempty"`
}

// Mark is a reading of a worker's counters at one moment.
type Mark struct {
	At        int64
	Delivered uint64 // number of messages delivered so far, summed over the worker's clients
	CPU       int64  // ns of CPU time that the worker process and any server of its own have used so far
	CPUWait   int64  `json:",omitempty"` // ns that the worker's threads have waited for a CPU; 0 in progress reports
	Datagrams uint64 `json:",omitempty"` // number of datagrams that the processor has received; set only in a nearly idle run
	Sequencer int    `json:",omitempty"` // host that is the sequencer; reported only by a host that is to be killed or paused
	Complete  bool   // whether sending is over, and everything that was sent has been delivered
}

// Failure is why a worker gives up.
type Failure struct {
	Reason string
	Again  bool // whether another attempt may succeed, for example because another program had the address
	Wrong  bool `json:",omitempty"` // whether the cause is errWrongDelivery
}

// errWrongDelivery is wrapped by the error of a client that checks each delivery at once, and has got a wrong one.
var errWrongDelivery = errors.New("wrong delivery")

// Outcome is the result of a worker.
type Outcome struct {
	Warm, End Mark
	Extended  bool `json:",omitempty"` // whether Warm and End span the whole run; see worker.measuredTooLittle
	Clients   []Client
	State     *State // properties and counters of the worker's processor or socket; nil if it has none
	Pinned    []int  `json:",omitempty"` // numbers of the CPUs to which the worker process was pinned; nil if it was not

	// RoundTrips has the mean round trip to each other host while the network has limited the senders, in a run with a rate.
	RoundTrips map[int]time.Duration `json:",omitempty"`

	Pauses     Pauses
	FileSystem string  `json:",omitempty"` // type of the file system on which a service has its data
	Probe      *Client `json:",omitempty"` // result of the client that times small messages beside a flood
}

// Client is the result of one client.
type Client struct {
	Group     int           `json:",omitempty"` // the group whose messages the client receives, from 0
	Sent      uint64        // number of messages that the client, or the sender of its host, sent to that group, including any end marker; for a service, of commands without the final one
	Delivered uint64        // number of messages delivered to the client in the whole run, without end markers; for a service, of answers
	Changes   uint64        // number of configuration changes that the client saw; a service counts them only if a host is killed
	Gap       int64         // longest pause between two deliveries in ns; measured only with a disturbance, such as a crash, or an outside client
	Joined    int64         // ns that the host needed to join the running service and get its state; else 0
	Backup    time.Duration `json:",omitempty"` // time that the outside client's backup of the service took; 0 without one
	Order     Digest
	Own, All  Bars    // histograms of latency in ns: of the messages that the client's host sent, and of all
	BySize    []Bars  `json:",omitempty"` // the part of All, or for a service of Own, that belongs to each size of a mix
	Reads     Bars    `json:",omitempty"` // the part of Own that belongs to the reads of a service
	Applied   Bars    `json:",omitempty"` // latency in ns until a replica without callers has applied the commands of others
	Late      Delay   // µs from a message's scheduled time to its sending; zero at full speed, in C, for services and with raw sockets
	Peaks     []int64 `json:",omitempty"` // highest latency (ns) of the host's own messages in each hundredth of the measured time; nil in C and raw
}

// State has the properties and counters of a processor or a socket.
type State struct {
	GSO, GRO string // state of the UDP offloads for sending and receiving: "on", or why not
	Fallback string `json:",omitempty"` // why an ordinary UDP socket is used in place of the requested kind; else ""
	Portable bool   // whether the socket uses package net, with a system call for each datagram
	Wait     string
	BusyPoll string
	Batch    int // most packets that one system call receives
	Datagram int // size of a full datagram in bytes
	Buffer   int // size of the socket's receive buffer in bytes

	SmallBuffer bool          `json:",omitempty"` // whether the receive buffer holds less than the window, and so reduces it
	WindowWait  time.Duration `json:",omitempty"` // time for which data has waited for the window, in the whole run

	Retransmits       uint64
	Missed            uint64 // number of datagrams of other hosts whose retransmission the processor had to request
	Kept              uint64 // number of different datagrams of other hosts that have arrived, at once or retransmitted
	SentBytes         uint64 // without the headers of IP and UDP
	SendCalls         uint64
	SentDatagrams     uint64
	SentData          uint64 // number of datagrams with messages, without retransmissions
	ReceiveCalls      uint64
	ReceivedTrains    uint64
	ReceivedDatagrams uint64
	Overruns          uint64
	Dropped           uint64 // number of arriving datagrams that were dropped on purpose, to simulate loss
	Refused           uint64 // number of datagrams that were refused as foreign, damaged or forged

	Writes *Delay  `json:",omitempty"` // how long a replica took to write and sync its log, in the whole run
	Delays *Delays `json:",omitempty"` // delays of messages at each stage of their way; only from a worker with the processor of the engine stampede
}

// System is what a worker measures.
type System struct {
	Clients   []Runner
	probe     *probe // small messages beside a flood; nil = none
	State     func() *State
	stages    func() stages    // returns the processor's histograms of delays by stage; nil unless the worker has the processor of the engine stampede
	stats     func() evs.Stats // nil unless the worker has a processor
	spins     bool             // whether the host busy-waits, and so needs a CPU of its own
	pinned    []int            // numbers of the CPUs to which the worker process is pinned; nil if it is not
	serverPID int              // process that the worker has started, and whose CPU time counts as its own; 0 = none
	Close     func() error
	disturb   func(ctx context.Context) error // causes the run's planned event, such as a key change, in the measured time; nil = none
}

// Runner is a client that sends, takes deliveries, checks and times them.
type Runner interface {
	// Run sends by the schedule and receives until ctx ends.
	Run(ctx context.Context, t *Schedule) error
	// Delivered returns the number of messages so far.
	Delivered() uint64
	// Complete reports whether everything that was sent has been delivered.
	Complete() bool
	// Report may be called after Run has returned.
	Report() Client
}

// OpenPinned is Open in a process that has only this worker, and so may be pinned.
func OpenPinned(ctx context.Context, a *Assignment) (x *System, err error) {
	var cpus []int
	if a.Plan.Spins && !a.IsStranger() && a.Socket == "" { // a daemon with one CPU does not spin
		if cpus, err = pin(a); err != nil {
			return nil, err
		}
	}
	if x, err = Open(ctx, a); err == nil {
		x.spins, x.pinned = a.Plan.Spins, cpus
	}
	return x, err
}

// Work takes part in a run with the system that open returns. It reads orders from in, and writes reports to out.
func Work(ctx context.Context, in io.Reader, out io.Writer, open func(context.Context, *Assignment) (*System, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &worker{orders: make(chan Order), out: json.NewEncoder(out), roundTrips: roundTrips{}}
	go func() {
		defer cancel()
		for lines := json.NewDecoder(in); ; {
			var o Order
			if lines.Decode(&o) != nil {
				return
			}
			if o.Preflight {
				fabric.Work(ctx, io.MultiReader(lines.Buffered(), in), out) // It reports its own failure.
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
	failure := Failure{Reason: err.Error(), Again: errors.Is(err, syscall.EADDRINUSE), Wrong: errors.Is(err, errWrongDelivery)}
	w.out.Encode(Report{Failed: &failure})
	return err
}

type worker struct {
	orders   chan Order
	out      *json.Encoder
	system   *System
	idle     bool // whether all hosts together send at most one message a second, to show the cost of an idle cluster
	hosts    int
	isTarget bool // whether the host is to be killed or paused

	roundTrips roundTrips

	start     reading // before the first message
	warm, end reading // at both ends of the measured time
	extended  bool    // see Outcome.Extended
}

// reading is a Mark that includes CPUWait and Datagrams, together with the processor's histograms of delays at that time.
type reading struct {
	Mark
	stages stages
}

var errOutOfTurn = errors.New("bench: unexpected line on standard input")

func (w *worker) next(ctx context.Context) (Order, error) {
	select {
	case o := <-w.orders:
		return o, nil
	case <-ctx.Done():
		return Order{}, ctx.Err()
	}
}

func (w *worker) work(ctx context.Context, open func(context.Context, *Assignment) (*System, error)) error {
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
	defer w.system.Close()
	storedOn := fileSystem(o.Assignment.Directory)
	w.idle, w.hosts = o.Assignment.Plan.Idle, o.Assignment.Plan.Hosts
	w.isTarget = o.Assignment.Host == max(o.Assignment.Plan.Killed, o.Assignment.Plan.Paused)
	if err := w.out.Encode(Report{Ready: true}); err != nil {
		return err
	}
	if o, err = w.next(ctx); err != nil {
		return err
	}
	if o.Schedule == nil {
		return errOutOfTurn
	}
	clockOffset.Store(o.Schedule.Offset)
	w.start = w.read()
	w.start.At = o.Schedule.Start
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended, disturbed := make(chan error, len(w.system.Clients)+1), make(chan error, 1)
	if w.system.disturb == nil {
		disturbed <- nil
	} else {
		time.AfterFunc(time.Duration(FaultTime(o.Schedule)-Now()), func() { disturbed <- w.system.disturb(running) })
	}
	var all sync.WaitGroup
	for i, c := range w.system.Clients {
		all.Go(func() { ended <- c.Run(running, o.Schedule.Of(i, len(w.system.Clients))) })
	}
	if p := w.system.probe; p != nil {
		all.Go(func() { ended <- p.Run(running, o.Schedule) })
	}
	var paused Pauses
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
	result := Outcome{Warm: w.warm.Mark, End: w.end.Mark, Extended: w.extended, State: w.system.State(), Pinned: w.system.pinned}
	result.Pauses, result.FileSystem = paused, storedOn
	result.RoundTrips = w.roundTrips.means()
	if p := w.system.probe; p != nil {
		result.Probe = new(p.Report())
	}
	if w.system.stages != nil && w.end.At != 0 {
		result.State.Delays = w.end.stages.since(w.warm.stages)
	}
	for _, c := range w.system.Clients {
		result.Clients = append(result.Clients, c.Report())
	}
	if err := w.out.Encode(Report{Outcome: &result}); err != nil {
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
func (w *worker) measure(ctx context.Context, t *Schedule, ended <-chan error) error {
	warm := t.Warm
	if w.system.spins { // a mark interrupts the spinning for some ms, which must not be timed
		warm = max(t.Start, warm-int64(markTime))
	}
	due := time.NewTimer(time.Duration(warm - Now())) // the next mark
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
				w.warm = w.read()
				due.Reset(time.Duration(t.End - Now()))
				continue
			}
			w.end = w.read()
			if w.system.spins {
				ticks.Reset(completionEvery)
			}
		case <-ticks.C:
			m := w.mark()
			if m.Complete && m.Delivered > 0 && w.measuredTooLittle(t) {
				w.extend()
			}
			if t.Interval > 0 && !w.idle && w.system.stats != nil {
				w.roundTrips.sample(w.system.stats())
			}
			if w.isTarget && w.system.stats != nil {
				m.Sequencer = int(w.system.stats().Sequencer)
			}
			if err := w.out.Encode(Report{Progress: &m}); err != nil {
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

// datagrams returns the value of Mark.Datagrams. Reading it would disturb a run that is not idle.
func (w *worker) datagrams() uint64 {
	if w.idle {
		if s := w.system.State(); s != nil {
			return s.ReceivedDatagrams
		}
	}
	return 0
}

// measuredTooLittle reports whether the readings warm and end are unfit for computing a rate, because the host has stalled:
// nothing was delivered between them, or they are less than half of the measured time apart. After extend it returns false.
func (w *worker) measuredTooLittle(t *Schedule) bool {
	return !w.extended && (w.end.Delivered == w.warm.Delivered || w.end.At-w.warm.At < (t.End-t.Warm)/2)
}

// extend makes the readings warm and end span the whole run. So a stall shows as a lower rate, whereas repeating the run
// would hide it.
func (w *worker) extend() {
	w.warm = w.start
	w.end = w.read()
	w.extended = true
}

func (w *worker) read() reading {
	r := reading{Mark: w.mark()}
	if pid := w.system.serverPID; pid != 0 {
		r.CPU += cpuTimeOf(pid)
	}
	r.CPUWait = cpuWait()
	r.Datagrams = w.datagrams()
	if w.system.stages != nil {
		r.stages = w.system.stages()
	}
	return r
}

func (w *worker) mark() Mark {
	m := Mark{At: Now(), CPU: cpuTime(), Complete: w.end.At != 0 && (w.system.probe == nil || w.system.probe.Complete())}
	for _, c := range w.system.Clients {
		m.Delivered += c.Delivered()
		m.Complete = m.Complete && c.Complete()
	}
	return m
}
