//go:build unix

package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// A Host runs a daemon and its programs. In a lab it has its own name, /run, /dev/shm and /var/lib, so programs find
// their daemon where they would on a machine.
type Host struct {
	*lab.Host // nil without a lab

	ID       int      // from 1
	Name     string   // host1, host2 and so on
	Settings string   // the path of the daemon's settings
	Socket   string   // the path of the daemon's socket, or "" for the default
	Daemon   *Process // the one that was started last

	c       *Cluster
	log     *os.File
	ctx     context.Context // kills the commands when it ends
	cancel  context.CancelFunc
	spawned sync.WaitGroup
	pid     string // of the process that keeps the namespaces; "" while there is none
	halt    func() // ends that process
}

func newHost(c *Cluster, id int, dir string) *Host {
	name := fmt.Sprint("host", id)
	log, err := os.Create(filepath.Join(dir, name+".log"))
	testenv.Must(c.t, err)
	h := &Host{ID: id, Name: name, Settings: filepath.Join(dir, name), c: c, log: log, halt: func() {}}
	if c.Lab != nil {
		h.Host = &c.Lab.Hosts[id-1]
	}
	c.t.Cleanup(func() {
		h.PowerOff()
		if text := h.Log(); c.t.Failed() {
			c.t.Logf("the log of %s ends with:\n%s", name, text[max(0, len(text)-6000):])
		}
		log.Close()
	})
	h.Boot()
	return h
}

// bootScript sets up new namespaces, prints its process id as the machine knows it, and runs until its input ends.
const bootScript = `
read -r pid _ </proc/self/stat
[ $$ != 1 ] || mount -t proc proc /proc
echo "$0" >/proc/sys/kernel/hostname
mount -t tmpfs rig /dev/shm
mount -t tmpfs -o mode=755 rig /run
mount -t tmpfs -o mode=755 rig /var/lib
mkdir /var/lib/corosync
echo "$pid"
cat; exit # while the shell waits for cat, it reaps orphans`

// Boot undoes PowerOff. The host's own directories are empty afterwards.
func (h *Host) Boot() {
	h.ctx, h.cancel = context.WithTimeout(context.Background(), 20*time.Minute) // ends a program that hangs
	if h.Host == nil {
		return
	}
	arg := append(h.namespaces(), "--fork", "--kill-child", "sh", "-ec", bootScript, h.Name)
	cmd := h.Host.Command(h.ctx, "unshare", arg...)
	cmd.Stderr = h.log
	in, out := testenv.Pipes(h.c.t, cmd)
	h.halt = func() {
		in.Close()
		cmd.Wait()
	}
	if _, err := fmt.Fscanln(out, &h.pid); err != nil {
		h.c.t.Fatalf("%s has not booted: %v", h.Name, err)
	}
}

// namespaces returns flags for unshare and nsenter.
func (h *Host) namespaces() []string {
	if h.c.ownProcesses {
		return []string{"--mount", "--uts", "--ipc", "--pid"}
	}
	return []string{"--mount", "--uts"}
}

// PowerOff kills all commands of the host.
func (h *Host) PowerOff() {
	h.halt()
	h.cancel()
	h.spawned.Wait()
	h.pid = ""
}

// Path returns the path at which the test finds a file of a host in a lab. It does not exist while the host is off.
func (h *Host) Path(name string) string { return filepath.Join("/proc", h.pid, "root", name) }

// Configure writes the settings of the daemon.
func (h *Host) Configure(text string) {
	testenv.Must(h.c.t, os.WriteFile(h.Settings, []byte(text), 0o600))
}

// Log returns what the daemons and the other processes of Spawn have written.
func (h *Host) Log() string {
	text, err := os.ReadFile(h.log.Name())
	testenv.Must(h.c.t, err)
	return string(text)
}

// Command returns a command that runs on the host, with the libraries of the layer and without the test's environment.
func (h *Host) Command(command ...string) *exec.Cmd {
	if h.Host != nil {
		command = slices.Concat([]string{"nsenter", "--target", h.pid, "--net", "--wd"}, h.namespaces(), command)
	}
	cmd := exec.CommandContext(h.ctx, command[0], command[1:]...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LD_LIBRARY_PATH=" + h.c.Layer.Libraries,
		"UBSAN_OPTIONS=halt_on_error=1:print_stacktrace=1", "TSAN_OPTIONS=halt_on_error=1"}
	if h.Socket != "" {
		cmd.Env = append(cmd.Env, "STAMPEDE_SOCKET="+h.Socket)
	}
	cmd.WaitDelay = 20 * time.Second // a child in the background may keep the output open
	return cmd
}

// Output runs a command on the host, and returns its standard output. An error includes all that it has written.
func (h *Host) Output(command ...string) (string, error) {
	cmd := h.Command(command...)
	cmd.Stderr = new(strings.Builder)
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w: %s%s", h.Name, strings.Join(command, " "), err, out, cmd.Stderr)
	}
	return string(out), err
}

// StartDaemon starts the daemon of the layer, and does not wait for it.
func (h *Host) StartDaemon() {
	var priority []string
	if h.c.highPriority {
		priority = []string{"nice", "-n", "-15"}
	}
	h.Daemon = h.Spawn(slices.Concat(priority, h.c.Layer.Daemon, []string{h.Settings})...)
}

// Spawn starts a command that writes to the host's log. With OwnProcesses, signals reach only its parent nsenter.
func (h *Host) Spawn(command ...string) *Process {
	p := startProcess(h.c.t, h.Command(command...), h.log)
	h.spawned.Go(func() { <-p.Ended })
	return p
}
