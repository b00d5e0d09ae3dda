package worker

import (
	"context"
	"errors"
	"math"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// bareEcho is one host of an echo run with the engine roundtrip: a connected UDP socket, and one system call for each
// datagram. It does not use package sock, whose costs belong to Stampede's side of the comparison. Nothing is repaired.
type bareEcho struct {
	*Assignment
	conn    *net.UDPConn
	fd      int // file descriptor of the UDP socket, in non-blocking mode
	spins   bool
	payload []byte
	window  uint64 // limit on unanswered requests, chosen so that they fit the smallest usual receive buffer

	t         *Schedule
	total     uint64 // number of requests that are due in the whole run
	sent      uint64
	ended     atomic.Bool   // whether the last request has been sent
	askedAt   int64         // time of the latest request
	abandoned uint64        // requests below this sequence number no longer count against the window
	next      atomic.Uint64 // one more than the highest sequence number received
	got       atomic.Uint64 // number of datagrams of the right length that were received
	order     Digest
	roundTrip *hdrhistogram.Histogram
}

// An unanswered request counts as lost when a later one is answered, or after one of these times.
const (
	fullWindowTimeout = int64(200 * time.Millisecond) // This applies while it keeps further requests from being sent.
	lastAnswerTimeout = int64(2 * time.Second)        // This applies at the end of the run.
)

func openBareEcho(a *Assignment) (*System, error) {
	conn, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(a.Bind), net.UDPAddrFromAddrPort(a.Peers[2-a.Host]))
	if err != nil {
		return nil, err
	}
	s := &a.Plan
	h := &bareEcho{
		Assignment: a, conn: conn, spins: s.Spins, payload: NewPayload(s.Size, s.Filler), roundTrip: NewHistogram(),
		window: uint64(max(1, 128<<10/(2*s.Size+1024))),
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { h.fd = int(fd) })
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	wait := "block"
	if h.spins {
		wait = "spin"
	}
	return &System{Clients: []Runner{h}, Close: conn.Close, State: func() *State { return &State{GSO: "off", GRO: "off", Wait: wait} }}, nil
}

// Delivered counts requests and answers, as the other engines do.
func (h *bareEcho) Delivered() uint64 { return 2 * h.got.Load() }

func (h *bareEcho) Complete() bool {
	if h.Host == answerer {
		return true
	}
	if !h.ended.Load() {
		return false
	}
	got := h.got.Load()
	return got == h.sent || EnoughAnswers(got, h.sent) && Now()-h.askedAt > lastAnswerTimeout
}

// EnoughAnswers reports whether an echo of bare UDP has a figure. If most requests are lost, the network is broken.
func EnoughAnswers(answers, requests uint64) bool { return answers > requests/2 }

func (h *bareEcho) Report() Client {
	got := Seen{Distinct: h.got.Load()}
	h.order.Senders = []Seen{got, got}
	return Client{Sent: h.sent, Delivered: h.Delivered(), Order: h.order, Own: BarsOf(h.roundTrip)}
}

func (h *bareEcho) Run(ctx context.Context, t *Schedule) error {
	h.t, h.total = t, uint64(max(1, math.Round(float64(t.End-t.Start)/t.Interval)))
	buf := make([]byte, len(h.payload)+1)
	if h.spins {
		return h.spin(ctx, buf)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(ctx, func() { h.conn.SetReadDeadline(time.Now()) })
	if h.Host == asker {
		go func() {
			if err := h.askAll(ctx); err != nil {
				cancel(err)
			}
		}()
	}
	for ctx.Err() == nil {
		n, err := h.conn.Read(buf)
		if err == nil {
			err = h.take(buf[:n])
		}
		if err != nil {
			cancel(err)
		}
	}
	return context.Cause(ctx)
}

func (h *bareEcho) spin(ctx context.Context, buf []byte) error {
	for ctx.Err() == nil {
		if h.Host == asker && h.mayAsk() && h.due() <= Now() {
			if err := h.ask(); err != nil {
				return err
			}
		}
		n, err := readNow(h.fd, buf)
		if err == nil {
			err = h.take(buf[:n])
		}
		if err != nil && err != syscall.EAGAIN {
			return err
		}
	}
	return ctx.Err()
}

// askAll sends all requests, and sleeps between them.
func (h *bareEcho) askAll(ctx context.Context) error {
	a, err := newAlarm()
	if err != nil {
		return err
	}
	defer a.Close()
	for err == nil && !h.ended.Load() && ctx.Err() == nil {
		switch present := Now(); {
		case h.due() > present:
			err = a.await(h.due())
		case h.mayAsk():
			err = h.ask()
		default:
			err = a.await(present + burst)
		}
	}
	return err
}

func (h *bareEcho) due() int64 { return h.t.Due(h.sent) }

func (h *bareEcho) windowIsFull() bool { return h.sent >= max(h.next.Load(), h.abandoned)+h.window }

func (h *bareEcho) mayAsk() bool {
	return !h.ended.Load() && (!h.windowIsFull() || Now()-h.askedAt > fullWindowTimeout)
}

func (h *bareEcho) ask() error {
	if h.windowIsFull() {
		h.abandoned = h.sent
	}
	Label(h.payload, h.sent, h.due())
	err := h.send(h.payload)
	h.askedAt = Now()
	h.ended.Store(h.sent == h.total || h.askedAt >= h.t.End+h.t.Grace)
	return err
}

// send sends a datagram. It waits only if the send buffer is full.
func (h *bareEcho) send(b []byte) error {
	h.sent++
	_, err := writeNow(h.fd, b)
	if err == syscall.EAGAIN {
		_, err = h.conn.Write(b)
	}
	return err
}

// take checks a datagram, and answers or times it.
func (h *bareEcho) take(b []byte) (err error) {
	switch slot := SlotOf(b); {
	case len(b) != len(h.payload):
		h.order.Damaged++
		return nil
	case h.Host == answerer:
		err = h.send(b)
	case slot >= h.t.Warm && slot < h.t.End:
		h.roundTrip.RecordValue(min(max(1, Now()-slot), MaxLatency))
	}
	if sequence := beginning(b); sequence < h.next.Load() {
		h.order.Disordered++
	} else {
		h.next.Store(sequence + 1)
	}
	h.got.Add(1)
	return err
}
