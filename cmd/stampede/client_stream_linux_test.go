package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// lineTime is the simulated time that printBacklog takes for an event.
const lineTime = 100 * time.Millisecond

// printBacklog prints waiting events slowly, from a source that ignores ctx while it has any, as a handle does.
func printBacklog(ctx context.Context, waiting int) (out, notices string, err error) {
	var outText, noticeText strings.Builder
	p := eventPrinter{out: &outText, notices: &noticeText, write: func(w *bufio.Writer, _ *evs.Event, _ time.Time) (bool, error) {
		time.Sleep(lineTime)
		_, err := w.WriteString("line\n")
		return true, err
	}}
	err = p.print(ctx, func(ctx context.Context, events []evs.Event) (int, error) {
		if waiting == 0 {
			<-ctx.Done()
			return 0, ctx.Err()
		}
		n := min(waiting, len(events))
		waiting -= n
		return n, nil
	})
	synctest.Sleep(2 * backlogGrace) // No notice may follow the end.
	return outText.String(), noticeText.String(), err
}

func TestTimeoutEndsABacklogAfterTheGrace(t *testing.T) {
	const timeout = 2*time.Second + lineTime/2
	for waiting, printed := range map[int]int{0: 0, 25: 25, 100: 31, 10_000: 31} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			out, notices, err := printBacklog(ctx, waiting)
			if err != context.DeadlineExceeded || out != strings.Repeat("line\n", printed) || notices != "" {
				t.Errorf("%d of %d lines, want %d; error %v, notices %q", strings.Count(out, "\n"), waiting, printed, err, notices)
			}
		})
	}
}

func TestOnlyALongBacklogCausesANoticeAfterASignal(t *testing.T) {
	for waiting, want := range map[int]int{0: 0, 9: 0, 11: 1, 1000: 1} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			out, notices, err := printBacklog(ctx, waiting)
			if err != context.Canceled || out != strings.Repeat("line\n", waiting) || strings.Count(notices, "second signal") != want {
				t.Errorf("%d of %d lines; error %v, notices %q", strings.Count(out, "\n"), waiting, err, notices)
			}
		})
	}
}

func TestSignalPrintsTheBacklogUnlessASecondFollows(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	d := startDaemon(t, daemon.ServerOptions{})
	h := d.member(t, "other")
	message := strings.Repeat("x", 900<<10) // more than a pipe holds
	for signals := 1; signals <= 2; signals++ {
		group := fmt.Sprint("g", signals)
		cmd := d.command(t, "recv", "--raw", group)
		cmd.Env = append(cmd.Env, withoutGrace+"=1")
		stderr, err := cmd.StderrPipe()
		testenv.Must(t, err)
		g := &going{cmd: cmd}
		g.in, g.out = testenv.Pipes(t, cmd)
		d.awaitGroup(t, group)
		d.send(t, h, group, message)
		_, err = g.out.Peek(1)
		testenv.Must(t, err)
		g.signal(t, syscall.SIGTERM)
		notices := bufio.NewReader(stderr)
		if notice, err := notices.ReadString('\n'); !strings.Contains(notice, "a second signal ends the program at once") {
			t.Fatalf("the notice is %q: %v", notice, err)
		}
		if signals == 1 {
			if o := g.end(t); o.status != 0 || o.stdout != message+"\n" {
				t.Errorf("status %d after %d of %d bytes", o.status, len(o.stdout), len(message)+1)
			}
			continue
		}
		signalUntilEnded(t, cmd.Process)
		if notice, err := notices.ReadString('\n'); !strings.Contains(notice, "are lost") {
			t.Errorf("the forced exit says %q: %v", notice, err)
		}
		if o := g.end(t); o.status != -1 {
			t.Errorf("status %d, want death by a signal", o.status)
		}
	}
}

func TestSecondSignalEndsProcess1AsAFailure(t *testing.T) {
	testenv.OnRequest(t)
	testenv.NeedRoot(t)
	t.Parallel()
	d := startDaemon(t, daemon.ServerOptions{})
	cmd := d.command(t, "recv", "--raw", "g")
	cmd.Env = append(cmd.Env, withoutGrace+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	g := &going{cmd: cmd}
	g.in, g.out = testenv.Pipes(t, cmd)
	d.awaitGroup(t, "g")
	d.send(t, d.member(t, "other"), "g", strings.Repeat("x", 900<<10)) // more than a pipe holds
	_, err := g.out.Peek(1)
	testenv.Must(t, err)
	signalUntilEnded(t, cmd.Process)
	if o := g.end(t); o.status != failed {
		t.Errorf("status %d, want %d", o.status, failed)
	}
}

// signalUntilEnded repeats SIGTERM, because the earliest signals count as copies of the first.
func signalUntilEnded(t *testing.T, p *os.Process) {
	rig.Until(t, "a further signal has ended the program", func() bool {
		p.Signal(syscall.SIGTERM)
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid))
		return strings.Contains(string(stat), ") Z ")
	})
}

func TestStreamOfAQuietGroupEndsWithItsReader(t *testing.T) {
	t.Parallel()
	d := startDaemon(t, daemon.ServerOptions{})
	h := d.member(t, "other")
	for _, arg := range [][]string{{"recv", "a"}, {"recv", "--count", "5", "b"}, {"monitor", "c"}} {
		group := arg[len(arg)-1]
		cmd := d.command(t, append(arg, "--timeout", "4m")...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		testenv.Must(t, err)
		testenv.Must(t, cmd.Start())
		d.awaitGroup(t, group)
		d.send(t, h, group, "hello")
		for lines := bufio.NewScanner(out); lines.Scan() && !strings.Contains(lines.Text(), "hello"); {
		}
		out.Close()
		if err := cmd.Wait(); err != nil || stderr.Len() > 0 {
			t.Errorf("%q: %v: %s", arg, err, &stderr)
		}
	}
}

func TestRecvOutlivesAReaderOfANamedPipe(t *testing.T) {
	t.Parallel()
	d := startDaemon(t, daemon.ServerOptions{})
	path := filepath.Join(t.TempDir(), "pipe")
	testenv.Must(t, syscall.Mkfifo(path, 0o600))
	openReader := func() *os.File {
		r, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		testenv.Must(t, err)
		return r
	}
	first := openReader()
	w, err := os.OpenFile(path, os.O_WRONLY, 0)
	testenv.Must(t, err)
	first.Close()
	cmd := d.command(t, "recv", "--raw", "--count", "1", "g")
	cmd.Stdout = w
	testenv.Must(t, cmd.Start())
	w.Close()
	d.awaitGroup(t, "g")
	second := openReader()
	defer second.Close()
	d.send(t, d.member(t, "other"), "g", "hello")
	testenv.Must(t, cmd.Wait())
	if text, err := io.ReadAll(second); string(text) != "hello\n" {
		t.Errorf("the second reader got %q: %v", text, err)
	}
}

func TestSlowRecvIsToldOfHold(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	d := startDaemon(t, daemon.ServerOptions{Policy: daemon.Policy{QueueBytes: 1 << 20}})
	h := d.member(t, "other")
	g := d.start(t, "recv", "--raw", "g")
	d.awaitGroup(t, "g")
	message := strings.Repeat("x", 500<<10)
	rig.Until(t, "the daemon has disconnected recv", func() bool {
		d.send(t, h, "g", message)
		var list []daemon.Joined
		d.asked(t, "groups", &list)
		for _, joined := range list {
			if joined.Name == "g" && len(joined.Clients) > 0 {
				return false
			}
		}
		return true
	})
	if o := g.end(t); o.status != noDaemon || !strings.Contains(o.stderr, "--hold") {
		t.Errorf("status %d: %s", o.status, o.stderr)
	}
}

func TestSendRemovesAFinalCRFromEachLine(t *testing.T) {
	t.Parallel()
	d := startDaemon(t, daemon.ServerOptions{})
	g := d.start(t, "recv", "--raw", "--separator", "|", "--count", "3", "g")
	d.awaitGroup(t, "g")
	if o := d.run(t, "a\r\nb\rc\r\r\nd\r", "send", "--group", "g", "--lines"); o.status != 0 {
		t.Fatalf("%+v", o)
	}
	if o := g.end(t); o.stdout != "a|b\rc\r|d|" {
		t.Errorf("%+v", o)
	}
}
