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
	"slices"
	"strings"
	"syscall"
	"time"
)

// Each way has a sender and a receiver process, so that the CPU time of the runtime's
// background work counts for the way that causes it. Round starts the sender, which starts
// the receiver:
//
//	Round ── begin a turn ──> sender ── datagrams ──> receiver
//	      <── it has ended ──        <── a burst has arrived ──

// jobVariable makes a test program a sender or a receiver.
const jobVariable = "UDPCOST_JOB"

// roundTimeout ends a round in which a datagram was lost.
const roundTimeout = time.Minute

// Cost is the CPU time for one datagram in nanoseconds, in user space and in the kernel.
type Cost struct{ Send, Receive float64 }

// Round lets the ways take turns, so many each, and returns what their datagrams cost. It
// starts copies of the running program, which must call Serve.
func Round(sizes Sizes, turns int, ways ...Way) ([]Cost, error) {
	senders, costs := make([]*process, len(ways)), make([]Cost, len(ways))
	fail := func(i int, err error) ([]Cost, error) {
		return nil, fmt.Errorf("%s, %s sizes: %w", ways[i].Name, sizes, senders[i].explain(err))
	}
	for i, w := range ways {
		senders[i] = new(process)
		defer senders[i].stop()
		if _, err := senders[i].start(job{"send", w.Name, sizes, turns}); err != nil {
			return fail(i, err)
		}
	}
	for range turns {
		for i, s := range senders {
			s.in.Write(dot) // if this fails, so does reading
			if _, err := s.out.Discard(1); err != nil {
				return fail(i, err)
			}
		}
	}
	for i, s := range senders {
		if _, err := fmt.Fscanln(s.out, &costs[i].Send, &costs[i].Receive); err != nil {
			return fail(i, err)
		}
	}
	return costs, nil
}

// dot is the signal between processes.
var dot = []byte{'.'}

// job is the value of jobVariable.
type job struct {
	role, way string
	sizes     Sizes
	turns     int
}

// Serve must be called first in TestMain, with all ways that Round may get. In a process
// that Round has started, it does the work and exits. In others it does nothing.
func Serve(ways ...Way) {
	text, ok := os.LookupEnv(jobVariable)
	if !ok {
		return
	}
	log.SetFlags(0)
	var j job
	fmt.Sscan(text, &j.role, &j.way, &j.sizes, &j.turns)
	i := slices.IndexFunc(ways, func(w Way) bool { return w.Name == j.way })
	if i < 0 {
		log.Fatalf("%s=%s: Serve does not know this way", jobVariable, text)
	}
	burst, err := burstLength()
	if err != nil {
		log.Fatal(err)
	}
	e, err := ways[i].Open()
	if err != nil {
		log.Fatal(err)
	}
	if j.role == "send" {
		err = send(e, j, burst, os.Stdin, os.Stdout)
	} else {
		err = receive(e, j, burst, os.Stdout)
	}
	if err = errors.Join(err, e.Close()); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// process is a sender or a receiver.
type process struct {
	cmd       *exec.Cmd // child process that sends or receives; nil if it is not running
	in        io.Writer
	out       *bufio.Reader
	complaint strings.Builder
}

// start starts the process, and waits until it is ready and tells its address.
func (p *process) start(j job) (address netip.AddrPort, err error) {
	program, err := os.Executable()
	if err != nil {
		return address, err
	}
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %s %d", jobVariable, j.role, j.way, j.sizes, j.turns))
	cmd.Stderr = &p.complaint
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if p.in, err = cmd.StdinPipe(); err != nil {
		return address, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return address, err
	}
	if err = cmd.Start(); err != nil {
		return address, err
	}
	p.cmd, p.out = cmd, bufio.NewReader(out)
	if err = out.(*os.File).SetReadDeadline(time.Now().Add(roundTimeout)); err != nil {
		return address, err
	}
	var text string
	if _, err = fmt.Fscanln(p.out, &text); err != nil {
		return address, err
	}
	return netip.ParseAddrPort(text)
}

// explain stops the process, and returns its complaint in place of err if it has one.
func (p *process) explain(err error) error {
	switch p.stop(); {
	case p.complaint.Len() > 0:
		return errors.New(strings.TrimSpace(p.complaint.String()))
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("datagrams were lost")
	}
	return err
}

func (p *process) stop() {
	if p.cmd != nil {
		p.cmd.Process.Kill()
		p.cmd.Wait()
		p.cmd = nil
	}
}
