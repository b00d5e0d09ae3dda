package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	signals "os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// request is a line that an agent reads. The parent gives each process and each file a number.
type request struct {
	Number  int      `json:",omitempty"`
	Command []string `json:",omitempty"` // program and arguments of a process that the agent must start
	File    []byte   `json:",omitempty"` // content of a file that the agent must create; the agent answers with the path
	Mode    uint32   `json:",omitempty"` // permission bits of a file that the agent must create; 0 in other requests
	Prefix  string   `json:",omitempty"` // name prefix of a temporary directory that the agent must create; the agent answers with the path
	Parent  string   `json:",omitempty"` // where that directory must be; "" = among the temporary files
	Input   []byte   `json:",omitempty"`
	Close   bool     `json:",omitempty"` // whether the agent must close the standard input of the process
	Signal  int      `json:",omitempty"`
}

// answer is a line that an agent writes. An answer without a number has the time, in reply to a request without a number.
type answer struct {
	Number int             `json:",omitempty"`
	About  json.RawMessage `json:",omitempty"` // description of the agent's machine; set only in the agent's first line
	Clock  int64           `json:",omitempty"` // current time on the agent's machine, in ns
	Output []byte          `json:",omitempty"`
	Ended  *ending         `json:",omitempty"`
}

// ending is how a process ended: its exit error, and what it wrote to standard error.
type ending struct{ Reason, Said string }

// idleTimeout is how long an agent or its parent waits for a line from the other before it considers
// the connection lost. The parent requests the time every second.
const idleTimeout = 30 * time.Second

type agent struct {
	mu        sync.Mutex // serializes the writing of answers to the agent's output
	out       *json.Encoder
	processes map[int]*Process

	// These exist as long as the agent.
	files       []*os.File
	directories []string
}

// Serve is the agent of a Machine: it starts the processes that it is told to on in, and
// tells on out what they write and how they end. It returns when in ends or ctx is done, or when
// nothing has come for 30 s. Before that, it ends all processes and removes their directories. about
// describes the machine, and clock is the clock that its processes use.
func Serve(ctx context.Context, in io.Reader, out io.Writer, about any, clock func() int64) error {
	// If the connection is lost, out may be broken before in ends. By default the signal for that would end this
	// process, and its directories would be left.
	signals.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	a := &agent{out: json.NewEncoder(out), processes: map[int]*Process{}}
	defer func() {
		var all []*Process
		for _, p := range a.processes {
			all = append(all, p)
		}
		Stop(0, all...)
		for _, d := range a.directories {
			os.RemoveAll(d)
		}
	}()
	text, err := json.Marshal(about)
	if err != nil {
		return err
	}
	a.say(answer{About: text})
	requests := make(chan request)
	lines := json.NewDecoder(in)
	go func() {
		defer close(requests)
		for {
			var r request
			if lines.Decode(&r) != nil {
				return
			}
			select {
			case requests <- r:
			case <-ctx.Done():
				return
			}
		}
	}()
	for {
		select {
		case r, more := <-requests:
			switch {
			case !more:
				return nil
			case r.Number == 0:
				a.say(answer{Clock: clock()})
			default:
				a.handle(&r)
			}
		case <-time.After(idleTimeout):
			return fmt.Errorf("the connection is lost: nothing has come for %v", idleTimeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// say writes an answer. If that is impossible, the input will end too.
func (a *agent) say(w answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.out.Encode(w)
}

func (a *agent) handle(r *request) {
	p := a.processes[r.Number]
	switch {
	case r.Command != nil:
		a.start(r)
	case r.Mode != 0:
		path, err := a.keep(r.File, r.Mode)
		a.made(r.Number, path, err)
	case r.Prefix != "":
		path, err := os.MkdirTemp(r.Parent, r.Prefix)
		a.directories = append(a.directories, path)
		a.made(r.Number, path, err)
	case p == nil: // it could not be started
	case r.Signal != 0:
		p.Signal(syscall.Signal(r.Signal))
	case r.Close:
		p.input.Close()
	default:
		p.Write(r.Input) // if that fails, the process ends, which is told
	}
}

func (a *agent) start(r *request) {
	p, err := Start("", exec.Command(r.Command[0], r.Command[1:]...))
	if err != nil {
		a.end(r.Number, errors.Unwrap(err), "")
		return
	}
	a.processes[r.Number] = p
	go func() {
		buffer := make([]byte, 64<<10)
		for {
			n, err := p.output.Read(buffer)
			if n > 0 {
				a.say(answer{Number: r.Number, Output: buffer[:n]})
			}
			if err != nil {
				break
			}
		}
		Stop(time.Second, p) // it has ended, or has closed its output and ends soon
		a.end(r.Number, p.reason, p.stderr.text())
	}()
}

// made answers a request with the path of a new file or directory.
func (a *agent) made(number int, path string, err error) {
	a.say(answer{Number: number, Output: []byte(path)})
	a.end(number, err, "")
}

func (a *agent) end(number int, reason error, stderr string) {
	e := &ending{Said: stderr}
	if reason != nil {
		e.Reason = reason.Error()
	}
	a.say(answer{Number: number, Ended: e})
}

// keep returns the path of a file, of which nothing is left when the agent ends. It is in memory, if
// the machine permits that.
func (a *agent) keep(content []byte, mode uint32) (path string, err error) {
	f, err := memoryFile(mode&0o111 != 0)
	if errors.Is(err, syscall.EACCES) {
		directory, err := os.MkdirTemp("", "stampede-")
		if err != nil {
			return "", err
		}
		a.directories = append(a.directories, directory)
		path = filepath.Join(directory, "stampede")
		return path, errors.Join(os.WriteFile(path, content, 0o600), os.Chmod(path, os.FileMode(mode)))
	}
	if err != nil {
		return "", err
	}
	a.files = append(a.files, f)
	_, err = f.Write(content)
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()), errors.Join(err, f.Chmod(os.FileMode(mode)))
}
