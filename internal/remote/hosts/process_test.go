package hosts

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

func start(t *testing.T, l Launcher, script string) *Process {
	t.Helper()
	testenv.NeedCommand(t, "sh")
	p, err := Start("host 1", l.Command("sh", "-c", script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { Stop(0, p) })
	return p
}

func TestProcessTalks(t *testing.T) {
	p := start(t, Launcher{"env", "WORD=hello"}, `read line; echo "[\"$WORD\",$line]"`)
	if err := p.Send(7); err != nil {
		t.Fatal(err)
	}
	var got []any
	if err := p.Receive(&got); err != nil || len(got) != 2 || got[0] != "hello" || got[1] != 7.0 {
		t.Errorf("%v, %v", got, err)
	}
}

// What a process reports can be shown as it is.
func TestReportsArePrintable(t *testing.T) {
	var got struct{ Kernel string }
	if err := start(t, nil, `printf '{"Kernel": "6\\u001b[2J\\nforged"}'`).Receive(&got); err != nil || got.Kernel != `6\x1b[2J\nforged` {
		t.Errorf("%q, %v", got.Kernel, err)
	}
}

func TestDeathIsExplained(t *testing.T) {
	for script, want := range map[string]string{
		"echo no luck >&2; exit 3":             "host 1 died: exit status 3: no luck",
		"kill -9 $$":                           "host 1 died: signal: killed",
		"exit 0":                               "host 1 died: it exited too early",
		`printf 'one\ntwo\033[2J' >&2; exit 1`: "host 1 died: exit status 1: one\n  two\\x1b[2J",
		"echo hello; read line":                "host 1 wrote something that is not a report",
	} {
		var v any
		if err := start(t, nil, script).Receive(&v); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v", script, err)
		}
	}
	if _, err := Start("host 1", exec.Command("./no-such-program")); err == nil || !strings.HasPrefix(err.Error(), "host 1: ") {
		t.Errorf("%v", err)
	}
}

// A process whose child keeps its standard error open has ended well all the same.
func TestEndWithoutTheEndOfItsOutput(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	p := start(t, nil, "sleep 10 & exit 0")
	if <-p.Ended(); p.Err() != nil {
		t.Error(p.Err())
	}
}

// One process heeds the end of its input, one does not, and one is a function.
func TestStopEndsAll(t *testing.T) {
	function := Func("host 2", func(ctx context.Context, in io.Reader, _ io.Writer) error {
		io.Copy(io.Discard, in)
		return errors.New("the input has ended")
	})
	all := []*Process{start(t, nil, "cat"), function, start(t, nil, "sleep 1000")}
	Stop(time.Hour, all[:2]...) // they end by themselves, however busy the machine is
	Stop(time.Millisecond, all...)
	for i, want := range []string{"", "the input has ended", "signal: killed"} {
		<-all[i].Ended()
		if err := all[i].Err(); (err == nil) != (want == "") || err != nil && err.Error() != want {
			t.Errorf("process %d: %v, want %q", i+1, err, want)
		}
	}
}

func TestTailKeepsBothEnds(t *testing.T) {
	var e tail
	e.Write([]byte("panic: first\n"))
	for range 1000 {
		e.Write([]byte(strings.Repeat("x", 100)))
	}
	e.Write([]byte("the last\n"))
	text := e.String()
	if !strings.HasPrefix(text, "panic: first") || !strings.HasSuffix(text, "the last") || !strings.Contains(text, " … ") || len(text) > 3*tailBytes {
		t.Errorf("%d bytes: %.40s … %s", len(text), text, text[len(text)-20:])
	}
}
