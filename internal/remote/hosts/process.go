// Package hosts runs processes on hosts and talks with them over their standard
// input and output, a line of JSON at a time.
//
// A Launcher is the way to a host: the first words of a command that runs its other words
// there. "ip netns exec NAME" reaches a host of package lab. On another machine, which "ssh
// NAME" reaches, an agent starts the processes: see Machine. With one ssh for each process,
// signals would end ssh instead, srun would take a second each time, and files would stay behind.
//
// A process ends when its input ends, or when it is killed. It never outlives
// the process that started it.
package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"stampede/internal/text/printable"
	"strings"
	"sync"
	"time"
)

// Launcher is the beginning of a command that runs the rest of it on a host. The
// zero Launcher runs a command on this machine.
type Launcher []string

// Command returns a command that runs on the host when it is started.
func (l Launcher) Command(name string, arg ...string) *exec.Cmd {
	words := append(append(slices.Clone(l), name), arg...)
	return exec.Command(words[0], words[1:]...)
}

// Process is a process that was started. Its methods are safe for concurrent
// use, but only one goroutine may receive at a time.
type Process struct {
	name   string
	input  io.WriteCloser
	output io.Reader
	lines  *json.Decoder
	stderr tail // beginning and end of what the process has written to its standard error
	signal func(os.Signal) error
	ended  chan struct{} // closed when the process has ended and its exit error has been stored
	reason error
}

// Start starts a command. The name stands for the process in errors: "host 2".
// Its standard output is for Receive, unless cmd sends it somewhere else. What it
// writes to standard error goes to cmd.Stderr too, and its end becomes part of
// errors.
func Start(name string, cmd *exec.Cmd) (*Process, error) {
	return StartBy(name, cmd, (*exec.Cmd).Start)
}

// StartBy is Start with a function in place of cmd.Start.
func StartBy(name string, cmd *exec.Cmd, start func(*exec.Cmd) error) (*Process, error) {
	p := &Process{name: name, ended: make(chan struct{})}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.stderr
	} else {
		cmd.Stderr = io.MultiWriter(cmd.Stderr, &p.stderr)
	}
	// A child of the process may keep its standard error open, and a busy machine may read it late.
	cmd.WaitDelay = 2 * time.Second
	own(cmd)
	var err error
	if p.input, err = cmd.StdinPipe(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if cmd.Stdout == nil {
		// Not cmd.StdoutPipe: Wait would close it before all is read.
		out, in, err := os.Pipe()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		defer in.Close()
		cmd.Stdout, p.output, p.lines = in, out, json.NewDecoder(out)
	}
	if err := start(cmd); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	p.signal = func(s os.Signal) error { return signal(cmd.Process, s) }
	go func() {
		// After ErrWaitDelay only the end of the standard error is missing: the process has ended well.
		if err := cmd.Wait(); !errors.Is(err, exec.ErrWaitDelay) {
			p.reason = err
		}
		close(p.ended)
	}()
	return p, nil
}

// Func runs a function in place of a process, for tests. Killing it ends its
// context, and its input and output.
func Func(name string, run func(ctx context.Context, in io.Reader, out io.Writer) error) *Process {
	in, input := io.Pipe()
	output, out := io.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	p := &Process{name: name, input: input, output: output, lines: json.NewDecoder(output), ended: make(chan struct{})}
	p.signal = func(os.Signal) error { cancel(); return errors.Join(in.Close(), out.Close()) }
	go func() {
		p.reason = run(ctx, in, out)
		p.signal(os.Kill)
		close(p.ended)
	}()
	return p
}

// readTimeout is how long a process may take to read what is written to it.
const readTimeout = time.Minute

// Write writes to the standard input of the process. If that is impossible, the
// process has ended or hangs: it is killed, and the error says what happened.
func (p *Process) Write(b []byte) (int, error) {
	if f, ok := p.input.(*os.File); ok {
		f.SetWriteDeadline(time.Now().Add(readTimeout)) // an error means that there are no deadlines here
	}
	n, err := p.input.Write(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		p.Kill()
		return n, fmt.Errorf("%s hangs: it has read nothing for %v", p.name, readTimeout)
	}
	if err != nil {
		p.Kill()
		err = p.Death()
	}
	return n, err
}

// Send writes v to the standard input of the process, as a line of JSON.
func (p *Process) Send(v any) error { return json.NewEncoder(p).Encode(v) }

// Receive reads the next line of JSON into v, and makes its texts printable. When the process has ended, the error
// says how.
func (p *Process) Receive(v any) error {
	err := p.receive(v)
	if err == nil {
		printable.Fields(v)
	}
	return err
}

func (p *Process) receive(v any) error {
	err := p.lines.Decode(v)
	if err == nil {
		return nil
	}
	if syntax, kind := (*json.SyntaxError)(nil), (*json.UnmarshalTypeError)(nil); errors.As(err, &syntax) || errors.As(err, &kind) {
		p.Kill()
		return fmt.Errorf("%s wrote something that is not a report: %w", p.name, err)
	}
	<-p.ended
	return p.Death()
}

// Name returns the name that was given to Start.
func (p *Process) Name() string { return p.name }

// Ended is closed when the process has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Err returns how the process ended, as exec.Cmd.Wait does. It may be called after
// Ended is closed.
func (p *Process) Err() error { return p.reason }

// Death returns an error that names the process, how it ended, and the last
// lines that it wrote to standard error. It may be called after Ended is closed.
func (p *Process) Death() error {
	err := p.reason
	if err == nil {
		err = errors.New("it exited too early")
	}
	if stderr := p.stderr.String(); stderr != "" {
		return fmt.Errorf("%s died: %w: %s", p.name, err, stderr)
	}
	return fmt.Errorf("%s died: %w", p.name, err)
}

// Signal sends a signal. It is not an error if the process has ended.
//
// The signal goes to the process that the launcher became. "ip netns exec"
// becomes the program that it runs; ssh does not. The signal for a process of a Machine goes to the
// process itself.
func (p *Process) Signal(s os.Signal) error {
	if err := p.signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return nil
}

// Kill ends the process at once, and its children, and returns when it has ended.
func (p *Process) Kill() {
	p.Signal(os.Kill)
	<-p.ended
}

// Stop closes the input of all processes, which asks them to end, and kills those
// that have not ended within the timeout. It returns when all have ended.
func Stop(timeout time.Duration, all ...*Process) {
	for _, p := range all {
		p.input.Close()
	}
	late := time.NewTimer(timeout)
	defer late.Stop()
	for _, p := range all {
		select {
		case <-p.ended:
		case <-late.C:
			late.Reset(0) // for the next one
			p.Kill()
		}
		if c, ok := p.output.(io.Closer); ok {
			c.Close()
		}
	}
}

// tail keeps the beginning and the end of what is written to it: a panic has its
// reason first, a log has it last.
type tail struct {
	mu          sync.Mutex
	first, last []byte
	cut         bool // whether output was dropped between the beginning and the end that are kept
}

const tailBytes = 2 << 10 // number of bytes kept from the beginning of a process's standard error, and again from its end

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	room := min(len(b), tailBytes-len(t.first))
	t.first = append(t.first, b[:room]...)
	t.last = append(t.last, b[room:]...)
	if over := len(t.last) - tailBytes; over > 0 {
		t.last = append(t.last[:0], t.last[over:]...)
		t.cut = true
	}
	return len(b), nil
}

func (t *tail) String() string { return printable.Lines(t.text()) }

// text returns what was written as it is.
func (t *tail) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	between := ""
	if t.cut {
		between = " … "
	}
	return strings.TrimSpace(string(t.first) + between + string(t.last))
}
