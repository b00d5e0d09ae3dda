package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// beAgent makes this binary the agent of a test.
const beAgent = "be-the-agent"

// dayApart is the clock of agents: that of tests and a day.
const dayApart = int64(24 * 60 * 60 * 1e9)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == beAgent {
		if err := Serve(context.Background(), os.Stdin, os.Stdout, "a machine", func() int64 { return dayApart + 1000 }); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	testenv.RealPackage()
	os.Exit(m.Run())
}

func image(t *testing.T, path string, copies int) *Image {
	i, err := ReadImage(path, copies)
	testenv.Must(t, err)
	return i
}

// A program for many machines is packed, and runs there whether they have gzip or not.
func TestPackedImage(t *testing.T) {
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "gzip")
	i, bare := image(t, os.Args[0], fewCopies+1), t.TempDir()
	if len(i.packed()) > len(i.plain)*2/3 {
		t.Errorf("%d of %d bytes", len(i.packed()), len(i.plain))
	}
	for _, name := range []string{"sh", "uname", "mktemp", "rm", "head", "chmod"} {
		path, err := exec.LookPath(name)
		testenv.Must(t, err)
		testenv.Must(t, os.Symlink(path, filepath.Join(bare, name)))
	}
	for _, at := range []Launcher{nil, {"env", "PATH=" + bare}} {
		m, err := Connect(t.Context(), "node7", at, Program{Image: i, Arguments: []string{beAgent}}, func() int64 { return 0 })
		testenv.Must(t, err)
		m.Close()
	}
}

// connect reaches this machine through a shell, as ssh reaches another one.
func connect(t *testing.T) *Machine {
	t.Helper()
	testenv.NeedLinux(t)
	m, err := Connect(t.Context(), "node7", nil, Program{Image: image(t, os.Args[0], 1), Arguments: []string{beAgent}}, func() int64 { return 1000 })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

func TestMachineRunsProcesses(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	m := connect(t)
	if left, _ := filepath.Glob(os.Getenv("TMPDIR") + "/*"); string(m.About) != `"a machine"` || left != nil {
		t.Errorf("it is %s, and has files %q", m.About, left)
	}
	if at, _ := m.ClockOffset(); at != dayApart {
		t.Errorf("its clock shows %d", at)
	}
	p, err := m.Start("host 7", "sh", "-c", `read line; echo "[$line]"; read line; echo no luck >&2; exit 3`)
	if err != nil {
		t.Fatal(err)
	}
	var got []int
	if err := p.Send(12345); err != nil {
		t.Fatal(err)
	}
	if err := p.Receive(&got); err != nil || got[0] != 12345 {
		t.Errorf("%v, %v", got, err)
	}
	Stop(0, p)
	if err := p.Receive(&got); err == nil || !strings.HasPrefix(err.Error(), "host 7 died: ") {
		t.Errorf("%v", err)
	}
	for _, command := range [][]string{{"./no-such-program"}, {"sh", "-c", "echo no luck >&2; exit 3"}} {
		if text, err := m.Output(command...); err == nil {
			t.Errorf("%s wrote %q", command, text)
		}
	}
}

func TestMachineKeepsFiles(t *testing.T) {
	m := connect(t)
	program, err := m.Keep([]byte("#!/bin/sh\necho \"$1\"\n"), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := m.Output(program, "hello"); err != nil || string(text) != "hello\n" {
		t.Errorf("%q, %v", text, err)
	}
	directory, err := m.Directory("", "test-")
	if err == nil {
		_, err = m.Output("touch", directory+"/data")
	}
	if err != nil {
		t.Fatal(err)
	}
	m.Close()
	for _, path := range []string{program, directory} {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s is left", path)
		}
	}
}

// Programs can also be kept where files in memory cannot be run.
func TestMachineWithoutProgramsInMemory(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "unshare")
	if _, err := os.Stat("/proc/sys/vm/memfd_noexec"); err != nil {
		testenv.Skip(t, "the kernel runs all files in memory")
	}
	for _, value := range []string{"1", "2"} {
		c := exec.CommandContext(t.Context(), "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
			`echo $0 > /proc/sys/vm/memfd_noexec && exec "$@"`, value, os.Args[0], "-test.run=^TestMachineKeepsFiles$")
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("vm.memfd_noexec = %s: %v: %s", value, err, out)
		}
	}
}

// A signal reaches the process itself, and the end of the connection ends all.
func TestMachineEndsProcesses(t *testing.T) {
	m := connect(t)
	start := func() (*Process, int) {
		p, err := m.Start("host 7", "sh", "-c", "echo $$; exec sleep 1000")
		if err != nil {
			t.Fatal(err)
		}
		var pid int
		if err := p.Receive(&pid); err != nil {
			t.Fatal(err)
		}
		return p, pid
	}
	first, _ := start()
	if first.Kill(); !strings.Contains(first.Death().Error(), "killed") {
		t.Errorf("%v", first.Death())
	}
	second, pid := start()
	m.link.Kill() // as if the cable was cut
	<-second.Ended()
	if err := second.Death(); !strings.Contains(err.Error(), "host 7 died: the connection has ended") {
		t.Errorf("%v", err)
	}
	for syscall.Kill(pid, 0) == nil { // until the agent notices
		if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err != nil || strings.Contains(string(stat), ") Z ") {
			break
		}
	}
	if _, err := m.Start("host 7", "true"); err == nil {
		t.Error("started a process without a connection")
	}
}

// An agent that is reached by ssh outlives the connection. Whatever its processes write then, it removes its directories.
func TestLostConnectionLeavesNoFiles(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "setsid")
	at := Launcher{"sh", "-c", `setsid "$0" | cat`}
	m, err := Connect(t.Context(), "node7", at, Program{Image: image(t, os.Args[0], 1), Arguments: []string{beAgent}}, func() int64 { return 0 })
	if err != nil {
		t.Fatal(err)
	}
	directory, err := m.Directory("", "test-")
	if err != nil {
		t.Fatal(err)
	}
	pid, err := m.Output("sh", "-c", "echo $PPID")
	if err != nil {
		t.Fatal(err)
	}
	p, err := m.Start("host 7", "yes", "1")
	if err != nil {
		t.Fatal(err)
	}
	var got int
	if err := p.Receive(&got); err != nil {
		t.Fatal(err)
	}
	m.link.Kill() // the agent cannot write any more
	m.Close()     // and has nothing more to read
	for agent := "/proc/" + strings.TrimSpace(string(pid)); ; time.Sleep(10 * time.Millisecond) {
		if stat, err := os.ReadFile(agent + "/stat"); err != nil || strings.Contains(string(stat), ") Z ") { // init may reap it late
			break
		}
	}
	if _, err := os.Stat(directory); err == nil {
		os.RemoveAll(directory)
		t.Errorf("%s is left", directory)
	}
}

func TestUnfitMachines(t *testing.T) {
	testenv.NeedLinux(t)
	here := Program{Image: image(t, os.Args[0], 1), Arguments: []string{beAgent}}
	says := func(answers string) Launcher { return Launcher{"sh", "-c", answers} }
	dynamic := filepath.Join(t.TempDir(), "program") // as one that needs a C library which is not there
	if err := os.WriteFile(dynamic, []byte("#!/no/such/loader\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		at      Launcher
		program Program
		want    string
	}{
		{says("echo no route >&2; exit 255"), here, "node7 cannot be reached: no route"},
		{says(`read line; echo stampede Darwin arm64; cat >/dev/null`), here, "node7 runs Darwin, not Linux"},
		{says(`read line; echo stampede Linux vax; cat >/dev/null`), here, "node7 has a processor of the kind vax"},
		{nil, Program{There: "/no/such/program"}, "/no/such/program"},
		{nil, Program{There: "/it's not there"}, "/it's not there"},
		{nil, Program{Image: image(t, dynamic, 1)}, "build this program with CGO_ENABLED=0"},
		{Launcher{"env", "TMPDIR=/proc/self/fdinfo"}, here, "give its path with --program"},
	} {
		_, err := Connect(t.Context(), "node7", c.at, c.program, func() int64 { return 0 })
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %q", err, c.want)
		}
	}
}

// What a login prints does not matter.
func TestGreeting(t *testing.T) {
	testenv.NeedLinux(t)
	at := Launcher{"sh", "-c", `printf 'Welcome\n{"7 users"\nno newline'; exec sh`}
	m, err := Connect(t.Context(), "node7", at, Program{Image: image(t, os.Args[0], 1), Arguments: []string{beAgent}}, func() int64 { return 0 })
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if text, err := m.Output("echo", "here"); err != nil || string(text) != "here\n" {
		t.Errorf("%q, %v", text, err)
	}
}

func TestMachineThatDoesNotAnswer(t *testing.T) {
	at, p := Launcher{"sh", "-c", "cat >/dev/null"}, Program{answerTimeout: 10 * time.Millisecond}
	if _, err := Connect(t.Context(), "node7", at, p, func() int64 { return 0 }); err == nil || err.Error() != "node7 has not answered within 10ms" {
		t.Errorf("%v", err)
	}
}

// Wherever a connection is interrupted, no file and no process is left.
func TestInterruptedConnectLeavesNothing(t *testing.T) {
	testenv.NeedLinux(t)
	t.Setenv("TMPDIR", t.TempDir())
	for n := range 20 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n)*5*time.Millisecond)
		// Here the launcher is the shell itself, which must not be killed on a busy machine.
		p := Program{Image: image(t, os.Args[0], 1), Arguments: []string{beAgent}, endTimeout: time.Hour}
		m, err := Connect(ctx, "node7", nil, p, func() int64 { return 0 })
		if cancel(); err == nil {
			m.Close()
		}
		if left, _ := filepath.Glob(os.Getenv("TMPDIR") + "/*"); left != nil {
			t.Fatalf("after %d ms: %q", n*5, left)
		}
	}
}
