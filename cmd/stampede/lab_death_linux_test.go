package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"stampede/bench"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// long is a program that benches until something ends it.
type long struct {
	cmd    *exec.Cmd
	stdout *strings.Builder
	stderr *bufio.Reader
	alive  io.Reader // ends when the program and all that it started have ended
	hosts  []int     // process ids
}

// startLong returns when the hosts are at work.
func startLong(t *testing.T, arg ...string) *long {
	t.Helper()
	l := &long{cmd: program(t, append([]string{"bench", "--size", "64", "--rate", "100", "--duration", "1h"}, arg...)...), stdout: &strings.Builder{}}
	l.cmd.Stdout = l.stdout
	stderr, err := l.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	l.stderr = bufio.NewReader(stderr)
	alive, inherited, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { alive.Close() })
	l.alive = alive
	l.cmd.ExtraFiles = []*os.File{inherited} // its children inherit it too
	if err := l.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	inherited.Close()
	if line, err := l.stderr.ReadString('\n'); err != nil || !strings.Contains(line, "messages/s") {
		t.Fatalf("progress %q, %v", line, err)
	}
	if l.hosts = children(t, l.cmd.Process.Pid); len(l.hosts) < 3 {
		t.Fatalf("the program has the children %v", l.hosts)
	}
	return l
}

// children are the processes that pid has started and that live.
func children(t *testing.T, pid int) (all []int) {
	t.Helper()
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, path := range tasks {
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		for field := range strings.FieldsSeq(string(text)) {
			child, err := strconv.Atoi(field)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, child)
		}
	}
	return all
}

// end waits until nothing of the program is left.
func (l *long) end(t *testing.T) (status int, stderr string) {
	t.Helper()
	text, err := io.ReadAll(l.stderr)
	if err != nil {
		t.Error(err)
	}
	if _, err := io.ReadAll(l.alive); err != nil {
		t.Error(err)
	}
	l.cmd.Wait()
	return l.cmd.ProcessState.ExitCode(), string(text)
}

func TestDeadHostIsTold(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := startLong(t)
	if err := syscall.Kill(l.hosts[1], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	status, stderr := l.end(t)
	if status != 1 || !strings.Contains(l.stdout.String(), "died: signal: killed") {
		t.Errorf("status %d: %s%s", status, l.stdout, stderr)
	}
}

func TestHostsEndWithTheirParent(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	signals := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT}
	if !signal.Ignored(syscall.SIGHUP) { // as with nohup
		signals = append(signals, syscall.SIGHUP)
	}
	for _, s := range signals {
		startLong(t).stop(t, s)
	}
}

// stop sends a signal to the program, and checks how it ends and that it leaves no lab behind.
func (l *long) stop(t *testing.T, signal syscall.Signal) {
	t.Helper()
	testenv.Must(t, l.cmd.Process.Signal(signal))
	status, stderr := l.end(t) // which the hosts' ends are needed for
	wantNoLabs(t, l.cmd.Process.Pid)
	if signal == syscall.SIGKILL {
		return
	}
	if status != 1 || !strings.Contains(stderr, "after 0 of 1 runs") {
		t.Errorf("%v: status %d: %s", signal, status, stderr)
	}
}

func TestLabEndsWithItsMaker(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedLab(t)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT} {
		startLong(t, "--lab").stop(t, signal)
	}
}

// A host that the bench itself has killed is missed by nobody: the others end
// like any.
func TestFailoverEndsWithItsBench(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedLab(t)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGINT} {
		kept := filepath.Join(t.TempDir(), "kept")
		l := startLong(t, "--kill", "sequencer", "--warmup", "0s", "--lab", "--record", kept)
		for workers(t, l.cmd.Process.Pid) == 3 {
			if _, err := l.stderr.ReadString('\n'); err != nil { // a line a second
				t.Fatal(err)
			}
		}
		l.stop(t, signal)
		if left, _ := filepath.Glob(filepath.Join(kept, "*")); len(left) > 0 && signal != syscall.SIGKILL {
			t.Errorf("%v: there is a record without results: %s", signal, left)
		}
	}
}

// workers returns the number of workers of a bench that run.
func workers(t *testing.T, bench int) (n int) {
	for _, pid := range children(t, bench) {
		if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); strings.Contains(string(line), benchWorker) {
			n++
		}
	}
	return n
}

// Only the bench itself may kill its sequencer, and only when it is time.
func TestDeathBeforeItsTimeIsTold(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := startLong(t, "--kill", "sequencer", "--warmup", "1h")
	if err := syscall.Kill(l.hosts[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	status, stderr := l.end(t)
	if status != 1 || !strings.Contains(l.stdout.String(), "died: signal: killed") || strings.Contains(l.stdout.String(), " ok") {
		t.Errorf("status %d: %s%s", status, l.stdout, stderr)
	}
}

// Corosync's daemons and clients, and the mounts that they live among, end
// with whoever started them.
func TestPeersEndWithTheirBench(t *testing.T) {
	testenv.Long(t) // each of the daemons fills hundreds of megabytes
	t.Parallel()
	needCorosync(t)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGINT} {
		l := startLong(t, "--lab", "--engine", "corosync-knet")
		rooms := roomsOf(t, l.cmd.Process.Pid)
		if len(rooms) < 3 {
			t.Fatalf("%d mount namespaces with daemons of three hosts", len(rooms))
		}
		l.stop(t, signal)
		rig.Await(t, "the killed processes have ended", func() error {
			for pid, room := range mountNamespaces() {
				if rooms[room] {
					return fmt.Errorf("process %d still lives in a host's mounts", pid)
				}
			}
			return nil
		})
	}
}

// roomsOf are the mount namespaces of the daemons below a process.
func roomsOf(t *testing.T, pid int) map[string]bool {
	t.Helper()
	rooms, all := map[string]bool{}, mountNamespaces()
	for _, host := range children(t, pid) {
		for _, daemon := range children(t, host) {
			if room := all[daemon]; room != "" && room != all[pid] {
				rooms[room] = true
				// While it is open, no namespace of another test gets its number.
				held, err := os.Open(fmt.Sprintf("/proc/%d/ns/mnt", daemon))
				testenv.Must(t, err)
				t.Cleanup(func() { held.Close() })
			}
		}
	}
	return rooms
}

// mountNamespaces are those of all processes, by id.
func mountNamespaces() map[int]string {
	all := map[int]string{}
	links, _ := filepath.Glob("/proc/[0-9]*/ns/mnt")
	for _, link := range links {
		pid, err := strconv.Atoi(strings.Split(link, "/")[2])
		if room, linkErr := os.Readlink(link); err == nil && linkErr == nil {
			all[pid] = room
		}
	}
	return all
}

// When nobody reads the table any more, bench ends. It keeps the results of the finished runs, and leaves nothing behind.
func TestBenchOutlivesItsReader(t *testing.T) {
	path, temporary := filepath.Join(t.TempDir(), "results.json"), t.TempDir()
	cmd := program(t, "bench", "--engine", "replica", "--size", "64", "--warmup", "0s", "--duration", "50ms", "--repeat", "1000", "--json", path)
	cmd.Env = append(cmd.Env, "TMPDIR="+temporary)
	table, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(table); lines.Scan() && !strings.HasSuffix(lines.Text(), " ok"); {
	}
	table.Close()
	cmd.Wait()
	var all []bench.Result
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &all) != nil || len(all) == 0 || cmd.ProcessState.ExitCode() != failed {
		t.Errorf("%v: %v, and the file has %.40q", cmd.ProcessState, err, text)
	}
	if left, _ := filepath.Glob(temporary + "/*"); left != nil {
		t.Errorf("left behind: %q", left)
	}
}

// The agent removes its directories when the connection is lost, though its processes still write.
func TestAgentOutlivesItsConnection(t *testing.T) {
	cmd, temporary := program(t, benchAgent), t.TempDir()
	cmd.Env = append(cmd.Env, "TMPDIR="+temporary)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(in, `{"Number": 1, "Prefix": "data-"} {"Number": 2, "Command": ["yes"]}`)
	for lines := bufio.NewScanner(out); lines.Scan() && !strings.HasPrefix(lines.Text(), `{"Number":2,"Output"`); {
	}
	out.Close()
	in.Close()
	cmd.Wait()
	if left, _ := filepath.Glob(temporary + "/*"); left != nil {
		t.Errorf("%v, and left behind: %q", cmd.ProcessState, left)
	}
}
