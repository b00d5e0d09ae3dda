package libevs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
	"stampede/internal/verify/trace"
)

// witness is a process of examples/witness.c. It writes its trace to a pipe. The test keeps the
// trace in memory, and in a file for package verify.
type witness struct {
	name string
	path string // of the trace
	cmd  *exec.Cmd
	said *bytes.Buffer // on standard error

	mu     sync.Mutex
	ending sync.Cond
	events []trace.Event
	at     place
	ended  bool
	err    error // how it ended, once all of the trace is read
	killed bool
}

// place is the current configuration of a witness, with the messages it received there.
type place struct {
	members   []uint32 // of the last regular configuration
	moving    bool     // a transitional one follows it
	heard     map[uint32]int
	delivered int // in all
	lives     int
}

// startWitness starts a witness with a command, whose standard output is the trace.
func startWitness(t testing.TB, name, dir string, c *exec.Cmd, said *bytes.Buffer) *witness {
	t.Helper()
	w := &witness{name: name, path: filepath.Join(dir, name+".jsonl"), cmd: c, said: said}
	w.ending.L = &w.mu
	f, err := os.Create(w.path)
	testenv.Must(t, err)
	c.Stdout = nil
	_, out := testenv.Pipes(t, c)
	go func() {
		err := w.read(io.TeeReader(out, f))
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = errors.Join(err, f.Close(), c.Wait())
		w.ended = true
		w.ending.Broadcast()
	}()
	t.Cleanup(func() {
		w.kill()
		if t.Failed() {
			t.Logf("%s: %v, lives: %d, deliveries: %d\n%s", w.name, w.err, w.at.lives, w.at.delivered, w.said)
		}
	})
	return w
}

func (w *witness) read(from io.Reader) error {
	lines := trace.NewReader(from, w.path)
	for {
		var e trace.Event // its slices are the event's own
		if err := lines.Next(&e); err == io.EOF {
			return nil
		} else if err != nil {
			io.Copy(io.Discard, from) // it must not be held up
			return err
		}
		w.mu.Lock()
		w.events = append(w.events, e)
		w.at.take(&e)
		w.mu.Unlock()
	}
}

func (p *place) take(e *trace.Event) {
	switch {
	case e.Kind == trace.Start:
		p.members, p.heard, p.lives = nil, map[uint32]int{}, p.lives+1
	case e.Kind == trace.Change && e.View == trace.Transitional:
		p.moving = true
	case e.Kind == trace.Change:
		p.members, p.moving, p.heard = e.Members, false, map[uint32]int{}
	case e.Kind == trace.Deliver:
		p.heard[e.Message.Sender.ID]++
		p.delivered++
	}
}

// await waits until a condition holds for the witness, or until it ends.
func (w *witness) await(t testing.TB, what string, there func(*place) bool) {
	t.Helper()
	rig.Until(t, what+" ("+w.name+")", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		holds := there(&w.at)
		if !holds && w.ended {
			t.Fatalf("%s ended before %s: %v\n%s", w.name, what, w.err, w.said)
		}
		return holds
	})
}

// among waits until the witness is in a configuration of these members and has received a number
// of messages from each of them there.
func (w *witness) among(t testing.TB, messages int, members ...uint32) {
	t.Helper()
	w.await(t, fmt.Sprint("it heard all of ", members), func(p *place) bool {
		if p.moving || !slices.Equal(p.members, members) {
			return false
		}
		for _, id := range members {
			if p.heard[id] < messages {
				return false
			}
		}
		return true
	})
}

// more waits until the witness has received n more messages.
func (w *witness) more(t testing.TB, messages int) {
	t.Helper()
	w.mu.Lock()
	messages += w.at.delivered
	w.mu.Unlock()
	w.await(t, "it was told more", func(p *place) bool { return p.delivered >= messages })
}

// kill kills the process with SIGKILL.
func (w *witness) kill() {
	w.mu.Lock()
	w.killed = true
	w.mu.Unlock()
	w.cmd.Process.Kill()
	w.end()
}

// stop ends the witness and checks that it received all its own messages.
func (w *witness) stop(t testing.TB) {
	t.Helper()
	w.cmd.Process.Signal(syscall.SIGTERM)
	if err := w.end(); err != nil {
		t.Errorf("%s: %v\n%s", w.name, err, w.said)
	}
}

func (w *witness) end() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.ended {
		w.ending.Wait()
	}
	return w.err
}
