package udpcost

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// receiverVariable makes a test program a receiver. It has the way, the sizes and the
// length of a burst.
const receiverVariable = "UDPCOST_RECEIVER"

// patience ends a round in which a datagram was lost.
const patience = time.Minute

// Cost is the CPU time for one datagram in nanoseconds, in user space and in the kernel.
type Cost struct{ Send, Receive float64 }

// turnTime is how long one way sends before the next one does. It is short, so that all
// ways meet the same disturbances.
const turnTime = 20 * time.Millisecond

// Round lets the ways take turns, so many each, and returns what their datagrams cost. Each
// way sends to a process of its own. This is the running program, which must call Serve.
func Round(sizes Sizes, turns int, ways ...Way) ([]Cost, error) {
	runs := make([]*run, len(ways))
	for i, w := range ways {
		r := &run{way: w, sizes: sizes}
		defer r.stop()
		if err := r.start(); err != nil {
			return nil, r.fail(err)
		}
		runs[i] = r
	}
	runtime.GC() // or the first way would pay for the garbage of all
	for left := turns; left > 0; left-- {
		for _, r := range runs {
			if err := r.turn(left == 1); err != nil {
				return nil, r.fail(err)
			}
		}
	}
	costs := make([]Cost, len(runs))
	for i, r := range runs {
		var receiving int64
		if _, err := fmt.Fscanln(r.answers, &receiving); err != nil {
			return nil, r.fail(err)
		}
		costs[i] = Cost{float64(r.sending) / float64(r.sent), float64(receiving) / float64(r.sent)}
	}
	return costs, nil
}

// run is the sender of one way in a round. Its receiver answers with its address, then
// with a dot for each burst that has arrived, and at last with its CPU time.
type run struct {
	way   Way
	sizes Sizes

	receiver  *exec.Cmd
	answers   *bufio.Reader
	complaint strings.Builder
	to        netip.AddrPort

	endpoint Endpoint
	load     *load
	burst    []Datagram
	sent     uint64
	sending  int64 // CPU time in ns
}

func (r *run) start() error {
	length, err := burstLength()
	if err != nil {
		return err
	}
	r.load, r.burst = newLoad(r.sizes), make([]Datagram, length)
	headers := make([]byte, length*headerBytes)
	for i := range r.burst {
		r.burst[i].Header = headers[i*headerBytes:][:headerBytes]
	}
	if err = r.startReceiver(); err != nil {
		return err
	}
	r.endpoint, err = r.way.Open()
	return err
}

func (r *run) startReceiver() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), fmt.Sprint(receiverVariable, "=", r.way.Name, " ", r.sizes, " ", len(r.burst)))
	cmd.Stderr = &r.complaint
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err = cmd.Start(); err != nil {
		return err
	}
	r.receiver, r.answers = cmd, bufio.NewReader(pipe)
	if err = pipe.(*os.File).SetReadDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	var address string
	if _, err = fmt.Fscanln(r.answers, &address); err != nil {
		return err
	}
	r.to, err = netip.ParseAddrPort(address)
	return err
}

// turn sends for turnTime, and waits until everything has arrived.
func (r *run) turn(last bool) error {
	begin, end := cpuTime(), time.Now().Add(turnTime)
	inFlight := 0
	for more := true; more; inFlight++ {
		if inFlight == burstsInFlight {
			if _, err := r.answers.Discard(1); err != nil {
				return err
			}
			inFlight--
		}
		var total uint64
		if more = time.Now().Before(end); !more && last {
			total = r.sent + uint64(len(r.burst))
		}
		r.load.fill(r.burst, r.sent, total)
		if err := r.endpoint.Send(r.to, r.burst); err != nil {
			return err
		}
		r.sent += uint64(len(r.burst))
	}
	_, err := r.answers.Discard(inFlight)
	r.sending += cpuTime() - begin
	return err
}

// fail stops r, and adds to err what its receiver has complained about.
func (r *run) fail(err error) error {
	r.stop()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errors.New("datagrams were lost")
	}
	return fmt.Errorf("%s, %s sizes: %w\n%s", r.way.Name, r.sizes, err, r.complaint.String())
}

func (r *run) stop() {
	if r.endpoint != nil {
		r.endpoint.Close()
	}
	if r.receiver != nil {
		r.receiver.Process.Kill()
		r.receiver.Wait()
	}
	r.endpoint, r.receiver = nil, nil
}

// burstsInFlight is the number of bursts that the sender may be ahead of the receiver.
const burstsInFlight = 3

// burstLength returns the number of datagrams in one Send: at most 500, and so few that
// the bursts in flight fill half of the receive buffer that the system grants.
func burstLength() (int, error) {
	const charge = 2304 // what a single datagram of MaxBytes takes of the buffer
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

// Serve must be called first in TestMain, with all ways that Round may get. In a process
// that Round has started, it receives and then exits. In others it does nothing.
func Serve(ways ...Way) {
	job, ok := os.LookupEnv(receiverVariable)
	if !ok {
		return
	}
	var name string
	var sizes Sizes
	var burst uint64
	fmt.Sscan(job, &name, &sizes, &burst)
	i := slices.IndexFunc(ways, func(w Way) bool { return w.Name == name })
	if i < 0 || burst == 0 {
		log.Fatalf("%s=%s: Serve does not know this way", receiverVariable, job)
	}
	if err := receive(ways[i], newChecker(sizes), burst, os.Stdout); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

func receive(w Way, c *checker, burst uint64, sender io.Writer) error {
	e, err := w.Open()
	if err != nil {
		return err
	}
	defer e.Close()
	runtime.GC()
	fmt.Fprintln(sender, e.Local())
	check, dot := c.check, []byte{'.'}
	begin := cpuTime()
	for confirmed := uint64(0); !c.done(); {
		if err := e.Receive(check); err != nil {
			return err
		}
		if c.err != nil {
			return c.err
		}
		for ; confirmed+burst <= c.got; confirmed += burst {
			if _, err := sender.Write(dot); err != nil {
				return err
			}
		}
	}
	_, err = fmt.Fprintf(sender, "%d\n", cpuTime()-begin)
	return err
}

// cpuTime returns the CPU time of all threads of this process in nanoseconds.
func cpuTime() int64 {
	var t unix.Timespec
	unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // fails only for an unknown clock
	return t.Nano()
}
