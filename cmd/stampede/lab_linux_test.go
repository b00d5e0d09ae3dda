package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func needLab(t *testing.T) {
	t.Helper()
	testenv.NotShort(t)
	testenv.NeedLab(t, "nft")
}

// newLab returns a lab in which faults can be caused.
func newLab(t *testing.T, hosts int) *lab.Lab {
	t.Helper()
	needLab(t)
	return rig.Lab(t, hosts, 1)
}

// drillHosts runs three processors under load of all guarantees, through some
// seconds of faults that come close behind one another. What it leaves is in dir.
func drillHosts(t *testing.T, arg ...string) (o outcome, dir string) {
	t.Helper()
	return runLab(t, append([]string{"--hosts", "3", "--duration", "4s", "--rest", "300ms", "--settle", "3m",
		"--rate", "200", "--guarantee", everyGuarantee}, arg...)...)
}

// runLab runs the verb, with a directory of its own for what is temporary.
func runLab(t *testing.T, arg ...string) (o outcome, dir string) {
	t.Helper()
	needLab(t)
	dir = t.TempDir()
	return runWith(t, program(t, append([]string{"lab"}, arg...)...), "TMPDIR="+dir), dir
}

// With flags of their own the nodes leave, or do not even start: the lab tells
// who it was and what it said, and keeps its log.
func TestNodeThatEndsByItselfIsTold(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for flags, says := range map[string]string{
		"--count 20":   "it exited too early",
		"--rate bogus": `invalid argument "bogus"`,
	} {
		o, dir := drillHosts(t, append([]string{"--faults", "loss", "--"}, strings.Fields(flags)...)...)
		if o.status != 1 || !strings.Contains(o.stderr, "life 1 died: ") || !strings.Contains(o.stderr, says) {
			t.Errorf("%s: %+v", flags, o)
		}
		if logs, _ := filepath.Glob(filepath.Join(dir, "*", "host*.log")); len(logs) != 3 {
			t.Errorf("%s: logs that were kept: %s", flags, logs)
		}
	}
}

func TestDrillKeepsWhatItIsToldTo(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new")
	if o, _ := drillHosts(t, "--faults", "loss", "--dir", dir); o.status != 0 {
		t.Fatalf("%+v", o)
	}
	traces, _ := filepath.Glob(filepath.Join(dir, "host*-life1.jsonl"))
	if len(traces) != 3 {
		t.Fatalf("kept %s", traces)
	}
	succeeds(t, append([]string{"verify"}, traces...)...)
	if o, _ := drillHosts(t, "--faults", "loss", "--dir", dir); o.status != 1 || !strings.Contains(o.stderr, "not empty") {
		t.Errorf("once more: %+v", o)
	}
}

func TestDrillWarnsIfNoFaultFits(t *testing.T) {
	t.Parallel()
	if o, _ := drillHosts(t, "--duration", "500ms"); o.status != 0 || !strings.Contains(o.stderr, "no fault is injected") {
		t.Errorf("%+v", o)
	}
}

func TestDrillEndsWithItsMaker(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	needLab(t)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGKILL} {
		dir, cmd := t.TempDir(), program(t, "lab", "--hosts", "2", "--duration", "1h", "--faults", "loss", "--settle", "5m")
		cmd.Env = append(cmd.Env, "TMPDIR="+dir)
		w := watch(t, cmd)
		w.await(t, "in configuration")
		w.signal(t, signal)
		log, err := w.end() // of all that have its standard error, the reaper too
		if err == nil {
			t.Errorf("%v: it ended well: %s", signal, log)
		}
		wantNoLabs(t, w.cmd.Process.Pid)
		if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 && signal != syscall.SIGKILL {
			t.Errorf("%v: left %s", signal, left)
		}
	}
}
