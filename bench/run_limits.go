package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"stampede/bench/internal/worker"
	"stampede/internal/lab"
)

// This file has the runs on links with a limited rate.

const defaultPortBuffer = 128 // kB

func (s *Scenario) portBuffer() int { return cmp.Or(s.PortBuffer, defaultPortBuffer) }

func (s *Scenario) validateLimits(refuse func(bool, string, ...any)) {
	if s.LinkRate == 0 {
		refuse(s.SlowPort != 0 || s.PortBuffer != 0 || s.BulkTCP != 0,
			"slow-port, port-buffer and bulk-tcp need --link-rate")
		return
	}
	refuse(!s.Lab || s.Hosts < 2, "link-rate %g needs --lab, and at least two hosts", s.LinkRate)
	refuse(!(s.LinkRate >= 1 && s.LinkRate <= 100_000), "link-rate %g is not within 1 to 100000 Mbit/s", s.LinkRate)
	refuse(s.SlowPort != 0 && !(s.SlowPort >= 1 && s.SlowPort <= s.LinkRate),
		"slow-port %g is not within 1 to link-rate, %g Mbit/s", s.SlowPort, s.LinkRate)
	refuse(s.portBuffer() < 4 || s.PortBuffer > 100_000, "port-buffer %d is not within 4 to 100000 kB", s.PortBuffer)
	refuse(s.BulkTCP < 0 || s.BulkTCP > 64, "bulk-tcp %d is not within 0 to 64 streams", s.BulkTCP)
}

// probed reports whether small messages are timed beside a flood.
func (s *Scenario) probed() bool { return s.LinkRate > 0 && s.Rate == 0 && !s.disturbed() }

// capacity returns the Mbit/s that each host could deliver if packets had no headers, and all senders sent alike.
func (s *Scenario) capacity(unicast bool) float64 {
	slowest, senders := cmp.Or(s.SlowPort, s.LinkRate), float64(s.Senders)
	in, out := slowest, s.LinkRate*senders
	if s.Senders == s.Hosts { // a host's own messages do not pass its port
		in *= senders / (senders - 1)
	}
	if unicast {
		out /= float64(s.Hosts - 1)
	}
	return min(in, out)
}

// shapeLinks gives the links of a lab the properties that s asks for.
func shapeLinks(ctx context.Context, l *lab.Lab, s *Scenario) (err error) {
	if s.Cut || s.LinkRate > 0 {
		err = l.CutTrains(ctx)
	}
	if s.Rejoin && err == nil {
		err = l.RejoinTrains(ctx)
	}
	for i := 0; s.LinkRate > 0 && i < len(l.Hosts) && err == nil; i++ {
		rate := s.LinkRate
		if i == s.Hosts-1 {
			rate = cmp.Or(s.SlowPort, rate)
		}
		err = l.Hosts[i].Limit(ctx, rate, 1000*s.portBuffer())
	}
	return err
}

// LinkUse is how links with a limit were used in the measured time.
type LinkUse struct {
	SharePercent   float64 `json:"share_percent"`         // delivered payload as a share of the links' capacity
	TCPPercent     float64 `json:"tcp_percent,omitempty"` // payload of the bulk TCP as a share of its port's rate
	Dropped        uint64  `json:"dropped"`               // packets that all ports dropped together
	DroppedPercent float64 `json:"dropped_percent"`       // share of its packets that the worst port dropped
}

// linkWatch makes the traffic beside a run, and measures the links. Its sockets are on the lab's hosts.
type linkWatch struct {
	lab   *lab.Lab
	s     *Scenario
	t     *worker.Schedule
	ctx   context.Context
	fail  context.CancelCauseFunc
	tasks sync.WaitGroup

	use       LinkUse
	tcpBytes  atomic.Int64
	datagrams *hdrhistogram.Histogram
}

// watchLinks does nothing unless the links have a limit. The caller must call stop.
func watchLinks(ctx context.Context, l *lab.Lab, s *Scenario, t *worker.Schedule) *linkWatch {
	w := &linkWatch{lab: l, s: s, t: t, datagrams: worker.NewHistogram()}
	w.ctx, w.fail = context.WithCancelCause(ctx)
	if s.LinkRate > 0 {
		w.start(w.countDrops)
	}
	for range s.BulkTCP {
		w.start(w.streamTCP)
	}
	if s.probed() && !s.engine().embedded() {
		w.start(w.timeDatagrams)
	}
	return w
}

// start runs a task, for which the deadline of a socket is the normal end.
func (w *linkWatch) start(task func() error) {
	w.tasks.Go(func() {
		if err := task(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			w.fail(fmt.Errorf("beside the run: %w", err))
		}
	})
}

// stop ends the tasks and closes their sockets.
func (w *linkWatch) stop() {
	w.fail(nil)
	w.tasks.Wait()
}

func (w *linkWatch) sleepUntil(at int64) {
	select {
	case <-time.After(time.Duration(at - worker.Now())):
	case <-w.ctx.Done():
	}
}

// openOn opens a socket on a host, from 1. It stays open until stop is called.
func openOn[T io.Closer](w *linkWatch, host int, open func() (T, error)) (socket T, err error) {
	entered := w.lab.Hosts[host-1].Enter(func() { socket, err = open() })
	if err = cmp.Or(entered, err); err == nil {
		context.AfterFunc(w.ctx, func() { socket.Close() })
	}
	return socket, err
}

// lastHost returns the address of the last host of the cluster, with any port.
func (w *linkWatch) lastHost() string { return w.lab.Hosts[w.s.Hosts-1].IPv4.String() + ":0" }

func (w *linkWatch) dial(from int, to net.Addr) (net.Conn, error) {
	return openOn(w, from, func() (net.Conn, error) { return new(net.Dialer).DialContext(w.ctx, to.Network(), to.String()) })
}

func (w *linkWatch) end() time.Time { return time.Now().Add(time.Duration(w.t.End - worker.Now())) }

func (w *linkWatch) countDrops() error {
	w.sleepUntil(w.t.Warm)
	before, err := w.lab.Ports(w.ctx)
	if err != nil {
		return err
	}
	w.sleepUntil(w.t.End)
	after, err := w.lab.Ports(w.ctx)
	for name, port := range after {
		drops, sent := port.Drops-before[name].Drops, port.Packets-before[name].Packets
		w.use.Dropped += drops
		w.use.DroppedPercent = max(w.use.DroppedPercent, 100*ratio(float64(drops), float64(drops+sent)))
	}
	return err
}

// streamTCP sends from the lab's further host to the last host of the cluster.
func (w *linkWatch) streamTCP() error {
	l, err := openOn(w, w.s.Hosts, func() (net.Listener, error) { return net.Listen("tcp", w.lastHost()) })
	if err != nil {
		return err
	}
	out, err := w.dial(len(w.lab.Hosts), l.Addr())
	if err != nil {
		return err
	}
	in, err := openOn(w, w.s.Hosts, l.Accept)
	if err != nil {
		return err
	}
	w.start(func() error {
		w.sleepUntil(w.t.Start)
		err := out.SetDeadline(w.end())
		for b := make([]byte, 64<<10); err == nil; {
			_, err = out.Write(b)
		}
		return err
	})
	err = in.SetDeadline(w.end())
	for b, n := make([]byte, 64<<10), 0; err == nil; {
		if n, err = in.Read(b); worker.Now() >= w.t.Warm {
			w.tcpBytes.Add(int64(n))
		}
	}
	return err
}

// timeDatagrams replaces the probe for engines that cannot have one. It sends bare UDP from the first host to the last.
func (w *linkWatch) timeDatagrams() error {
	in, err := openOn(w, w.s.Hosts, func() (net.PacketConn, error) { return net.ListenPacket("udp", w.lastHost()) })
	if err != nil {
		return err
	}
	out, err := w.dial(1, in.LocalAddr())
	if err != nil {
		return err
	}
	w.start(func() (err error) {
		for b, at := make([]byte, worker.ProbeBytes), w.t.Warm; at < w.t.End && err == nil; at += int64(worker.ProbeInterval) {
			w.sleepUntil(at)
			worker.Label(b, 0, worker.Now())
			_, err = out.Write(b)
		}
		return err
	})
	err = in.SetDeadline(w.end().Add(time.Second)) // the last ones may still be in a queue
	for b := make([]byte, worker.ProbeBytes); err == nil; {
		if _, _, err = in.ReadFrom(b); err == nil {
			err = w.datagrams.RecordValue(worker.Now() - worker.SlotOf(b))
		}
	}
	return err
}

// addTo waits for the tasks, and adds their figures to a result that has its throughput.
func (w *linkWatch) addTo(r *Result) error {
	if w.tasks.Wait(); w.s.LinkRate > 0 {
		tcp := float64(w.tcpBytes.Load()) * 8e-6 / w.s.Duration.Seconds()
		w.use.TCPPercent = 100 * tcp / cmp.Or(w.s.SlowPort, w.s.LinkRate)
		w.use.SharePercent = 100 * 8 * r.MBPerS / w.s.capacity(r.Transport == "unicast")
		r.Link, r.ProbeUDPUS = new(w.use), quantiles(w.datagrams)
	}
	return context.Cause(w.ctx)
}
