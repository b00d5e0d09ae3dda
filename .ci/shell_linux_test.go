package ci

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/container"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// untilSignal returns a context that ends with a signal. From the first call on, a signal no longer ends the process, so
// that the tests fail and clean up. SIGPIPE comes if the go command has ended first.
var untilSignal = sync.OnceValue(func() context.Context {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	return ctx
})

// A result is the outcome of a shell script.
type result struct {
	script         string
	stdout, stderr string // without the last newline
	status         int    // -1 if the script did not start, or was killed
	err            error
}

func execute(script string, cmd *exec.Cmd) result {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	return result{script, strings.TrimSuffix(stdout.String(), "\n"), strings.TrimSuffix(stderr.String(), "\n"), cmd.ProcessState.ExitCode(), err}
}

// want ends the test unless ok is true, and shows the script with its output.
func (r result) want(t *testing.T, ok bool, format string, arg ...any) result {
	t.Helper()
	if !ok {
		t.Fatalf("want %s from: %s\nerror: %v\nstdout: %s\nstderr: %s", fmt.Sprintf(format, arg...), r.script, r.err, r.stdout, r.stderr)
	}
	return r
}

func (r result) wantSuccess(t *testing.T) result {
	t.Helper()
	return r.want(t, r.err == nil, "success")
}

func (r result) wantOutput(t *testing.T, text string) {
	t.Helper()
	r.want(t, r.stdout == text, "the output %q", text)
}

func (r result) wantInOutput(t *testing.T, text string) {
	t.Helper()
	r.want(t, strings.Contains(r.stdout, text), "%q in stdout", text)
}

func (r result) wantInErrors(t *testing.T, text string) {
	t.Helper()
	r.want(t, strings.Contains(r.stderr, text), "%q in stderr", text)
}

// onHost runs a script for bash that must succeed, in the module's directory. The script has namespaces for processes and
// mounts and a TMPDIR of its own, so that it leaves nothing behind even if it is killed.
func onHost(t *testing.T, script string, arg ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(untilSignal(), 20*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", append([]string{"-euo", "pipefail", "-c", "mount -t proc proc /proc; " + script, "bash"}, arg...)...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "TMPDIR="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return execute(fmt.Sprintf("%s, with the arguments %q", script, arg), cmd).wantSuccess(t)
}

// A machine runs the commands that a user would type.
type machine struct{ *container.Machine }

func (m machine) try(script string) result {
	return execute(script, m.Command("export DEBIAN_FRONTEND=noninteractive; "+script))
}

// run runs a script that must succeed.
func (m machine) run(t *testing.T, script string) result {
	t.Helper()
	return m.try(script).wantSuccess(t)
}

// fails runs a command that must fail. A command that is missing or killed does not count.
func (m machine) fails(t *testing.T, command string) result {
	t.Helper()
	r := m.try(command)
	return r.want(t, 0 < r.status && r.status < 125, "a failure")
}

// write writes lines to a file, each with a newline at its end.
func (m machine) write(t *testing.T, file string, lines ...string) {
	t.Helper()
	m.run(t, "cat >"+file+" <<\\END\n"+strings.Join(lines, "\n")+"\nEND")
}
