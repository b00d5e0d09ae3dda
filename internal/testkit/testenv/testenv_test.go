package testenv

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
)

// record is a testing.TB that notes how a test ended.
type record struct {
	testing.TB
	skipped, failed bool
}

func (r *record) Helper()               {}
func (r *record) Skip(...any)           { r.skipped = true; runtime.Goexit() }
func (r *record) Fatalf(string, ...any) { r.failed = true; runtime.Goexit() }

// outcome runs need the way a test would.
func outcome(t *testing.T, need func(testing.TB)) *record {
	defer func(b *backlog) { postponed = b }(postponed)
	postponed = new(backlog) // the skip is not that of t
	r := &record{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		need(r)
	}()
	<-done
	return r
}

func TestSkipFailsWhereAllIsRequired(t *testing.T) {
	for value, required := range map[string]bool{"": false, "0": false, "1": true} {
		t.Setenv(RequireAll, value)
		r := outcome(t, func(t testing.TB) { Skip(t, "no such thing here") })
		if r.failed != required || r.skipped == required {
			t.Errorf("%s=%s: skipped %v, failed %v", RequireAll, value, r.skipped, r.failed)
		}
	}
}

// The test runs itself with each kind of request, because the flags belong to the process.
func TestSlowTestsRunOnlyOnRequest(t *testing.T) {
	const child = "TESTENV_CHILD"
	if os.Getenv(child) != "" {
		NotShort(t)
		return
	}
	for _, c := range []struct{ variable, flags, want string }{
		{"", "", "SKIP"},
		{"", "-test.count=1", "SKIP"},
		{"", "-test.run=.", "PASS"},
		{"", "-test.run=. -test.short", "SKIP"},
		{"", "-own", "PASS"},
		{LongTests, "", "PASS"},
		{RequireAll, "-test.short", "PASS"},
	} {
		cmd := exec.Command(os.Args[0], strings.Fields("-test.v -test.skip=^Test([^S]|Skip) "+c.flags)...)
		cmd.Env = []string{child + "=1"}
		if c.variable != "" {
			cmd.Env = append(cmd.Env, c.variable+"=1")
		}
		if out := Output(t, cmd); !strings.Contains(out, "--- "+c.want+": "+t.Name()) {
			t.Errorf("with %q and %q, want %s:\n%s", c.variable, c.flags, c.want, out)
		}
	}
}

var _ = flag.Bool("own", false, "for TestSlowTestsRunOnlyOnRequest")

func TestNeedCommand(t *testing.T) {
	t.Setenv(RequireAll, "")
	for name, missing := range map[string]bool{"go": false, "no-such-command-here": true} {
		r := outcome(t, func(t testing.TB) { NeedCommand(t, name) })
		if r.skipped != missing {
			t.Errorf("%s: skipped %v, want %v", name, r.skipped, missing)
		}
	}
}

// Tests that run at the same time never get the same port.
func TestFreePortsAreReserved(t *testing.T) {
	a := FreePorts(t, "127.0.0.1", 1)[0]
	t.Run("another test", func(t *testing.T) {
		if reserve(t, a) == nil {
			t.Errorf("%v was given out twice", a)
		}
	})
}

func TestRetryLogsEachFailureAndGivesUp(t *testing.T) {
	for _, failures := range []int{0, 7, 8} {
		log := filepath.Join(t.TempDir(), "log")
		t.Setenv(RetryLog, log)
		synctest.Test(t, func(t *testing.T) {
			tries := 0
			r := outcome(t, func(t testing.TB) {
				Retry(t, func() error {
					if tries++; tries <= failures {
						return errors.New("too slow")
					}
					return nil
				})
			})
			text, _ := os.ReadFile(log)
			if r.failed != (failures == 8) || strings.Count(string(text), "of 8 has failed: too slow\n") != failures {
				t.Errorf("with %d failures, the test has failed: %v; the log:\n%s", failures, r.failed, text)
			}
		})
	}
}
