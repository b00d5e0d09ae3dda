package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/bench/internal/worker"
	"stampede/internal/remote/hosts"
)

// cluster is all workers of a run, as the parent sees them.
type cluster struct {
	scenario     *Scenario
	progress     *progress
	workers      []*process
	reports      chan message
	stopped      chan struct{}
	readers      sync.WaitGroup // the goroutines that read the workers' reports, one for each worker process
	lastDelivery time.Time      // time at which any worker last reported new deliveries; before the first report, the scheduled end of sending
	strangers    uint64         // number of forged datagrams that were received by a host outside the cluster
	networkFault string         // what the preflight has found wrong between the hosts, or ""
}

// process is the process of a worker.
type process struct {
	*hosts.Process
	host      int // number of the host on which the worker runs, from 1
	isDaemon  bool
	killed    atomic.Bool  // whether the bench has killed the worker process on purpose
	sequencer atomic.Int64 // host that was the sequencer in the worker's latest report; 0 = not known
	start     int64        // time at which the worker starts to send, in ns
	stage     stage        // how far the worker has come in the run, according to its reports
	last      worker.Mark
	rate      float64 // messages/s that the worker delivered between its last two progress reports; -1 = not known
	outcome   *worker.Outcome
}

// stage is how far a worker is in the conversation.
type stage int

const (
	started stage = iota
	ready
	complete
	collected
	gone // the worker process was killed on purpose, and has ended
)

func (s stage) String() string {
	return [...]string{"started", "ready", "finished with delivering what was sent", "done", "gone"}[s]
}

// message is what a worker wrote, or how it ended.
type message struct {
	from *process
	worker.Report
	err error
}

func newCluster(s *Scenario, p *progress) *cluster {
	return &cluster{scenario: s, progress: p, reports: make(chan message), stopped: make(chan struct{})}
}

// add adds a worker and listens to it.
func (c *cluster) add(host int, isDaemon bool, p *hosts.Process) {
	w := &process{Process: p, host: host, isDaemon: isDaemon, rate: -1}
	c.workers = append(c.workers, w)
	c.readers.Go(func() {
		for {
			m := message{from: w}
			m.err = w.Receive(&m.Report)
			select {
			case c.reports <- m:
			case <-c.stopped:
				return
			}
			if m.err != nil {
				return
			}
		}
	})
}

// stop ends all workers: by the end of their input or, if that does not
// help, by force.
func (c *cluster) stop() {
	close(c.stopped)
	var all []*hosts.Process
	for _, w := range c.workers {
		all = append(all, w.Process)
	}
	hosts.Stop(3*time.Second, all...)
	c.readers.Wait()
}

// disturbHost kills or pauses a host at the given time, if the scenario asks for that. finish must be called in any case.
// It returns an error if the fault was not the one that was asked for.
func (c *cluster) disturbHost(ctx context.Context, at int64) (finish func() error) {
	s := c.scenario
	host := max(s.killed(), s.paused())
	if host == 0 {
		return func() error { return nil }
	}
	done := make(chan error, 1)
	timer := time.AfterFunc(time.Duration(at-worker.Now()), func() {
		w := c.workers[host-1]
		var moved error
		if id := w.sequencer.Load(); id > 1 {
			moved = fmt.Errorf("host %d had become the sequencer before the fault, in place of host 1", id)
		}
		if s.Pause > 0 {
			done <- errors.Join(moved, w.pause(ctx, s.Pause))
			return
		}
		w.killed.Store(true)
		done <- errors.Join(moved, w.Signal(os.Kill))
	})
	return func() error {
		if timer.Stop() {
			return errors.New("the run ended before its fault")
		}
		return <-done
	}
}

func (w *process) pause(ctx context.Context, d time.Duration) error {
	if err := w.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return w.Signal(syscall.SIGCONT)
}

// await waits until all workers have reached a stage, or until over returns true.
func (c *cluster) await(ctx context.Context, s stage, timeout time.Duration, over func() bool) error {
	late, look := time.NewTimer(timeout), time.NewTicker(100*time.Millisecond)
	defer late.Stop()
	defer look.Stop()
	behind := func(w *process) bool { return w.stage < s }
	for slices.ContainsFunc(c.workers, behind) {
		select {
		case m := <-c.reports:
			if err := c.handleMessage(&m); err != nil {
				return err
			}
		case <-look.C:
			if over != nil && over() {
				return nil
			}
		case <-late.C:
			return c.timeoutError(filter(c.workers, behind), s, timeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// timeoutError says which workers have not reached a stage in time. If all are late, it names none, because they may
// all be waiting for one.
func (c *cluster) timeoutError(late []*process, s stage, timeout time.Duration) error {
	who := late[0].Name() + " was not"
	switch {
	case len(late) == len(c.workers):
		who = "no host was"
	case len(late) > 1:
		who = fmt.Sprintf("%s and %d more were not", late[0].Name(), len(late)-1)
	}
	hint := ""
	if s == ready && c.scenario.Machines > 0 {
		hint = "; " + cmp.Or(c.networkFault, "look at the firewalls, and test the network with stampede network")
	}
	return fmt.Errorf("%s %v within %v%s", who, s, timeout, hint)
}

// deliveryError is the failure of a worker that has got a wrong delivery.
type deliveryError struct{ error }

func (c *cluster) handleMessage(m *message) error {
	w, reached := m.from, started
	switch {
	case m.err != nil && w.killed.Load():
		reached = gone
	case m.err != nil:
		return m.err
	case m.Failed != nil && m.Failed.Again:
		return fmt.Errorf("%s: %w: %s", w.Name(), errAddressTaken, m.Failed.Reason)
	case m.Failed != nil && m.Failed.Wrong:
		return deliveryError{fmt.Errorf("%s: %s", w.Name(), m.Failed.Reason)}
	case m.Failed != nil:
		return fmt.Errorf("%s: %s", w.Name(), m.Failed.Reason)
	case m.Progress != nil:
		w.sequencer.Store(int64(m.Progress.Sequencer))
		c.show(w, m.Progress)
		if m.Progress.Complete && w.stage == ready && w.host != c.scenario.killed() { // the run waits until that host is killed
			w.stage = complete
		}
		return nil
	case m.Ready:
		reached = ready
	case m.Outcome != nil:
		reached, w.outcome = collected, m.Outcome
	}
	if reached <= w.stage {
		return fmt.Errorf("%s: unexpected report", w.Name())
	}
	w.stage = reached
	return nil
}

// show shows how fast the slowest host is.
func (c *cluster) show(w *process, m *worker.Mark) {
	if m.Delivered > w.last.Delivered {
		c.lastDelivery = time.Now()
	}
	if w.last.At > 0 && m.At > w.last.At {
		w.rate = float64(m.Delivered-w.last.Delivered) * 1e9 / float64(m.At-w.last.At)
	}
	w.last = *m
	if w.isDaemon || !c.delivers(w.host) {
		return
	}
	slowest := w.rate
	for _, other := range c.workers {
		if !other.isDaemon && other.stage != gone && c.delivers(other.host) {
			slowest = min(slowest, other.rate)
		}
	}
	if c.scenario.isInC() {
		slowest *= float64(c.scenario.handles()) // In C, each worker counts the messages of only one handle.
	}
	if slowest >= 0 {
		c.progress.show(c.scenario, float64(m.At-w.start)/1e9, slowest)
	}
}

// delivers reports whether a host counts deliveries. For a replicated service these are answers to commands, which
// arrive at the gateway or at the hosts with callers.
func (c *cluster) delivers(host int) bool {
	switch s := c.scenario; {
	case s.hasGateway():
		return host > s.Hosts
	case s.engine().service:
		return host <= s.Senders
	}
	return host <= c.scenario.Hosts
}

// ready waits until all workers are ready. Corosync's ring forms after several
// seconds, and later with many hosts or on a busy machine.
func (c *cluster) ready(ctx context.Context) error {
	store := time.Duration(c.scenario.Join+c.scenario.State) * 100 * time.Millisecond // the state
	timeout := time.Minute
	if c.networkFault != "" {
		timeout = faultyNetworkTimeout
	}
	timeout += store + time.Duration(c.scenario.Hosts)*c.scenario.engine().startPerHost
	return c.await(ctx, ready, timeout, nil)
}

// complete waits until everything that was sent has been delivered, or until
// nothing has come for so long that it will not come any more. What is missing then
// is found by comparison with what the senders sent.
func (c *cluster) complete(ctx context.Context, t *worker.Schedule, stalled time.Duration) error {
	end := time.Now().Add(time.Duration(t.End - worker.Now()))
	c.lastDelivery = end
	// The more hosts Corosync has, the longer they stand still after a crash. Congestion can stop any engine for long.
	if s := c.scenario; s.killed() > 0 && (s.engine().peer || s.Detect > 0) || s.LinkRate > 0 || s.Machines > 0 {
		stalled = max(time.Minute, s.recoveryTime())
	}
	if s := c.scenario; s.LinkRate > 0 { // a single long message may need that much
		stalled += time.Duration(float64(s.largest()*s.Senders) * 8e3 / s.capacity(!s.multicast()))
	}
	// Plain sockets are ready without hearing each other, so a fault of the network stops them only now.
	mayBeCutOff := c.networkFault != "" && c.scenario.engine().baseline
	if mayBeCutOff {
		stalled = faultyNetworkTimeout
	}
	err := c.await(ctx, complete, time.Until(end)+c.scenario.recoveryTime()+worker.MaxDrain, func() bool {
		return time.Since(c.lastDelivery) > stalled && time.Since(end) > stalled
	})
	if err == nil && mayBeCutOff && slices.ContainsFunc(c.workers, func(w *process) bool { return w.stage < complete }) {
		return errors.New(c.networkFault)
	}
	if err == nil && c.scenario.killed() > 0 && c.workers[c.scenario.killed()-1].stage != gone {
		return errors.New("the host that was killed still runs")
	}
	return err
}

// collect returns the outcomes of the workers of each host.
func (c *cluster) collect(ctx context.Context) ([][]*worker.Outcome, error) {
	for _, w := range c.workers {
		if w.stage != gone {
			if err := w.Send(worker.Order{Collect: true}); err != nil {
				return nil, err
			}
		}
	}
	if err := c.await(ctx, collected, time.Minute, nil); err != nil {
		return nil, err
	}
	hosts := make([][]*worker.Outcome, c.scenario.Hosts)
	if c.scenario.hasGateway() {
		hosts = append(hosts, nil)
	}
	for _, w := range c.workers {
		if w.stage == gone {
			continue
		}
		if w.host > len(hosts) {
			c.strangers += w.outcome.State.Refused
			continue
		}
		// With reads, a gateway's callers run side by side, and do not learn the order of their commands.
		hidesOrder := c.scenario.engine().hidesOrder || c.scenario.Reads > 0 && w.host > c.scenario.Hosts
		for _, client := range w.outcome.Clients {
			if n := len(client.Order.Senders); n != c.scenario.Senders && !hidesOrder {
				return nil, fmt.Errorf("%s: an outcome of %d senders, not %d", w.Name(), n, c.scenario.Senders)
			}
			if client.Group < 0 || client.Group >= c.scenario.handles() {
				return nil, fmt.Errorf("%s: an outcome of group %d, but the run has %d", w.Name(), client.Group+1, c.scenario.handles())
			}
		}
		hosts[w.host-1] = append(hosts[w.host-1], w.outcome)
	}
	return hosts, nil
}
