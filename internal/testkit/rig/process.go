package rig

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// A Process is a command that runs in the background.
type Process struct {
	*os.Process
	Cmd     *exec.Cmd
	LogFile string          // the path of the file with both outputs
	Ended   <-chan struct{} // closed when the process has ended

	err error
}

// Spawn starts a command, and kills it at the end of the test. A test that has failed prints the command's output.
func Spawn(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	log, err := os.CreateTemp(t.TempDir(), "log")
	testenv.Must(t, err)
	defer log.Close()
	p := startProcess(t, cmd, log)
	t.Cleanup(func() {
		p.Stop(t, os.Kill)
		if text, err := os.ReadFile(p.LogFile); t.Failed() && err == nil {
			t.Logf("%s: %v\n%s", cmd, cmd.ProcessState, text[max(0, len(text)-1<<16):])
		}
	})
	return p
}

func startProcess(t testing.TB, cmd *exec.Cmd, log *os.File) *Process {
	t.Helper()
	cmd.Stdout, cmd.Stderr = log, log
	testenv.Must(t, cmd.Start())
	ended := make(chan struct{})
	p := &Process{Process: cmd.Process, Cmd: cmd, LogFile: log.Name(), Ended: ended}
	go func() {
		p.err = cmd.Wait()
		close(ended)
	}()
	return p
}

// Log returns the content of LogFile.
func (p *Process) Log(t testing.TB) string {
	text, err := os.ReadFile(p.LogFile)
	testenv.Must(t, err)
	return string(text)
}

// Await waits until the log matches a regular expression, and returns the last submatch, or else the whole match.
// It ends the test if the process ends first.
func (p *Process) Await(t testing.TB, pattern string) string {
	t.Helper()
	var match []string
	Until(t, fmt.Sprintf("%s writes %s", p.Cmd, pattern), func() bool {
		ended := p.HasEnded()
		if match = regexp.MustCompile(pattern).FindStringSubmatch(p.Log(t)); match == nil && ended {
			t.Fatalf("%s has ended without %s", p.Cmd, pattern)
		}
		return match != nil
	})
	return match[len(match)-1]
}

// HasEnded reports whether the process has ended.
func (p *Process) HasEnded() bool {
	select {
	case <-p.Ended:
		return true
	default:
		return false
	}
}

// Wait returns how the process ends. It ends the test if that takes longer than Await would wait.
func (p *Process) Wait(t testing.TB) error {
	t.Helper()
	select {
	case <-p.Ended:
	case <-time.After(patience):
		t.Fatalf("process %d does not end", p.Pid)
	}
	return p.err
}

// Stop sends a signal to the process if it still runs, and waits for its end.
func (p *Process) Stop(t testing.TB, signal os.Signal) {
	t.Helper()
	p.Signal(signal)
	p.Wait(t)
}
