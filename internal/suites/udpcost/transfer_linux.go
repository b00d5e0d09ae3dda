package udpcost

import (
	"bufio"
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// turnTime is how long one way sends before the next one does. It is short, so that all
	// ways meet the same disturbances.
	turnTime = 20 * time.Millisecond
	// burstsInFlight is the number of bursts that the sender may be ahead of the receiver.
	burstsInFlight = 3
	// warmBursts come before the turns and are not measured: they touch the buffers first.
	warmBursts = 12
)

// burstLength returns the number of datagrams in one Send: at most 500, and so few that
// the bursts in flight fill half of the receive buffer that the system grants.
func burstLength() (int, error) {
	const charge = 2304 // bytes of the receive buffer that the kernel charges for one datagram of MaxBytes
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	if err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bufferBytes); err != nil {
		return 0, err
	}
	granted, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	return min(max(granted/2/charge/burstsInFlight, 1), 500), err
}

// sender sends the datagrams of one way.
type sender struct {
	endpoint Endpoint
	to       netip.AddrPort
	arrivals *bufio.Reader // output of the receiving process, which writes one byte for each burst that has arrived
	load     *load
	burst    []Datagram
	sent     uint64
}

// send takes a turn for each dot from in. It writes its address to out, then a dot after
// each turn, and at last the Cost.
func send(e Endpoint, j job, burst int, in io.Reader, out io.Writer) (err error) {
	s := sender{endpoint: e, load: newLoad(j.sizes), burst: make([]Datagram, burst)}
	headers := make([]byte, burst*headerBytes)
	for i := range s.burst {
		s.burst[i].Header = headers[i*headerBytes:][:headerBytes]
	}
	var receiver process
	defer func() { err = receiver.explain(err) }()
	j.role = "receive"
	if s.to, err = receiver.start(j); err != nil {
		return err
	}
	s.arrivals = receiver.out

	if err = s.transfer(func() bool { return s.sent < uint64((warmBursts-1)*burst) }, false); err != nil {
		return err
	}
	ready(e, out)
	begin, warm := cpuTime(), s.sent
	for left := j.turns; left > 0; left-- {
		if _, err = in.Read(make([]byte, 1)); err != nil {
			return err
		}
		end := time.Now().Add(turnTime)
		if err = s.transfer(func() bool { return time.Now().Before(end) }, left == 1); err != nil {
			return err
		}
		out.Write(dot)
	}
	sending, receiving := cpuTime()-begin, int64(0)
	if _, err = fmt.Fscanln(receiver.out, &receiving); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, float64(sending)/float64(s.sent-warm), float64(receiving)/float64(s.sent-warm))
	return err
}

// transfer sends bursts while proceed returns true, and then one more, which ends the round
// if last is set. It waits until everything has arrived.
func (s *sender) transfer(proceed func() bool, last bool) error {
	inFlight := 0
	for more := true; more; inFlight++ {
		if inFlight == burstsInFlight {
			if _, err := s.arrivals.Discard(1); err != nil {
				return err
			}
			inFlight--
		}
		var total uint64
		if more = proceed(); !more && last {
			total = s.sent + uint64(len(s.burst))
		}
		s.load.fill(s.burst, s.sent, total)
		if err := s.endpoint.Send(s.to, s.burst); err != nil {
			return err
		}
		s.sent += uint64(len(s.burst))
	}
	_, err := s.arrivals.Discard(inFlight)
	return err
}

// receive checks all datagrams. It writes its address to out, then a dot for each burst,
// and at last its CPU time.
func receive(e Endpoint, j job, burst int, out io.Writer) error {
	c := newChecker(j.sizes)
	check := c.check
	ready(e, out)
	var begin int64
	for next := uint64(burst); !c.done(); {
		if err := e.Receive(check); err != nil {
			return err
		}
		if c.err != nil {
			return c.err
		}
		for ; next <= c.got; next += uint64(burst) {
			if next == uint64(warmBursts*burst) {
				begin = cpuTime()
			}
			out.Write(dot)
		}
	}
	_, err := fmt.Fprintln(out, cpuTime()-begin)
	return err
}

// ready ends the preparation of a process.
func ready(e Endpoint, out io.Writer) {
	runtime.GC()
	fmt.Fprintln(out, e.Local())
}

// cpuTime returns the CPU time of all threads of this process in nanoseconds.
func cpuTime() int64 {
	var t unix.Timespec
	unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // fails only for an unknown clock
	return t.Nano()
}
