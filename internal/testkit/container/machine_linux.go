package container

import (
	"context"
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

//go:embed boot.sh
var bootScript string

// A Machine is a container with its own systemd.
type Machine struct {
	pid  int             // the host's number for the machine's process 1
	life context.Context // ends when the machine has ended, with the output of process 1 as the cause
}

// Boot starts one machine for each given directory, which is /mnt there, and waits until all are up. The machines see
// the files of root, and write to memory. They end with the test, or earlier with ctx.
func Boot(ctx context.Context, t *testing.T, root string, given ...string) (machines []*Machine) {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, filepath.Join(root, "lib/systemd/systemd"), "ip", "unshare", "nsenter", "pivot_root")
	for _, dir := range given {
		machines = append(machines, start(ctx, t, root, dir))
	}
	for _, m := range machines {
		m.awaitBoot(t)
	}
	return machines
}

func start(ctx context.Context, t *testing.T, root, given string) *Machine {
	group, err := os.Open(newControlGroup(t))
	testenv.Must(t, err)
	defer group.Close()
	// The root of a cgroup namespace is the cgroup of the process that makes it, so a process
	// in the new cgroup has to make it.
	cmd := exec.CommandContext(ctx, "unshare", "--cgroup", "sh", "-c", bootScript, "boot.sh", t.TempDir(), given, root)
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		UseCgroupFD: true, CgroupFD: int(group.Fd()), Pdeathsig: syscall.SIGKILL,
	}
	life, end := context.WithCancelCause(context.Background())
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig comes when this thread ends, so no other test may take it and end it
		started <- cmd.Start()
		err := cmd.Wait()
		end(fmt.Errorf("the machine has ended: %v\n%s", err, &log))
	}()
	testenv.Must(t, <-started)
	t.Cleanup(func() {
		cmd.Process.Kill() // and with it all that is in the machine
		<-life.Done()
	})
	return &Machine{cmd.Process.Pid, life}
}

func (m *Machine) awaitBoot(t *testing.T) {
	t.Helper()
	m.Await(t, "its systemd runs", m.hasSystemd)
	m.Await(t, "it is up", func() bool {
		state, _ := m.Command("systemctl is-system-running --wait").Output()
		if string(state) == "degraded\n" {
			t.Fatalf("a unit has failed during the boot:\n%s", m.Journal())
		}
		return string(state) == "running\n"
	})
}

// hasSystemd reports whether boot.sh has finished. Before that, to enter the machine would be to enter the host.
func (m *Machine) hasSystemd() bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", m.pid))
	return string(name) == "systemd\n"
}

// newControlGroup makes a cgroup, and removes it at the end of the test.
func newControlGroup(t *testing.T) string {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mounts")
	testenv.Must(t, err)
	for line := range strings.Lines(string(mounts)) {
		f := strings.Fields(line)
		if len(f) < 3 || f[2] != "cgroup2" {
			continue
		}
		dir, err := os.MkdirTemp(f[1], "stampede-test-")
		if err != nil {
			testenv.Skip(t, "needs a cgroup of its own: "+err.Error())
		}
		t.Cleanup(func() { removeControlGroup(t, dir) })
		return dir
	}
	testenv.Skip(t, "needs cgroup2")
	return ""
}

// removeControlGroup removes the directories of a cgroup. The files need not be removed.
func removeControlGroup(t *testing.T, dir string) {
	var dirs []string
	filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			dirs = append(dirs, path)
		}
		return nil
	})
	for _, d := range slices.Backward(dirs) {
		if err := os.Remove(d); err != nil {
			t.Error(err)
		}
	}
}

// Command returns a command that runs a shell script in the machine's directory /mnt, as root, for at most six minutes.
func (m *Machine) Command(script string) *exec.Cmd {
	cmd := exec.CommandContext(m.life, "nsenter", "--target", fmt.Sprint(m.pid), "--mount", "--pid", "--cgroup", "--net", "--uts", "--ipc",
		"--root", "--wd", "timeout", "--verbose", "--signal=KILL", "6m", "sh", "-euc", "cd /mnt; "+script)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.WaitDelay = time.Minute // a process in the background may keep the output open
	return cmd
}

// Await repeats a check until it succeeds, for at most five minutes.
func (m *Machine) Await(t *testing.T, what string, check func() bool) {
	t.Helper()
	err := rig.Poll(5*time.Minute, func() error {
		if check() {
			return nil
		}
		if m.life.Err() != nil {
			t.Fatalf("waiting until %s: %v", what, context.Cause(m.life))
		}
		return os.ErrDeadlineExceeded
	})
	if err != nil {
		t.Fatalf("waiting until %s: five minutes have passed\n%s", what, m.Journal())
	}
}

// Journal returns the end of the journal, the failed units and the state of stampede.service, for the report of a failure.
func (m *Machine) Journal() string {
	if !m.hasSystemd() {
		return "systemd does not run"
	}
	out, _ := m.Command("journalctl --no-pager --lines 40; systemctl --failed; systemctl status stampede.service").CombinedOutput()
	return string(out)
}

// Connect gives the machines a network, with the addresses 10.88.0.1, 10.88.0.2 and so on, and the names node1, node2 and so on.
func Connect(t *testing.T, machines ...*Machine) {
	t.Helper()
	ip := func(m *Machine, format string, arg ...any) { // with the host's program, because the machine may have none
		line := fmt.Sprintf("--target %d --net ip ", m.pid) + fmt.Sprintf(format, arg...)
		testenv.Output(t, exec.CommandContext(m.life, "nsenter", strings.Fields(line)...))
	}
	names := ""
	for i := range machines {
		names += fmt.Sprintf("10.88.0.%d node%[1]d\n", i+1)
	}
	ip(machines[0], "link add eth0 type bridge mcast_snooping 0")
	for i, m := range machines {
		if i > 0 {
			ip(machines[0], "link add port%d up master eth0 type veth peer name eth0 netns %d", i+1, m.pid)
		}
		ip(m, "address add 10.88.0.%d/24 dev eth0", i+1)
		ip(m, "link set eth0 up")
		ip(m, "route add 224.0.0.0/4 dev eth0")
		testenv.Output(t, m.Command("printf '"+names+"' >>/etc/hosts"))
	}
}
