package corosync

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/proof/testenv"
)

// The timeout is long, so that a busy machine causes no change of hosts.
const configuration = `
totem {
	version: 2
	cluster_name: conform
	config_version: %d
	token: 5000
	crypto_cipher: none
	crypto_hash: none
}
logging {
	to_stderr: yes
	to_syslog: no
	debug: off
}
system {
	sched_rr: no
	move_to_root_cgroup: no
	allow_knet_handle_fallback: yes
}
quorum {
	provider: corosync_votequorum
	%s
}
nodelist {
%s}
`

const nodeSection = "\tnode {\n\t\tnodeid: %d\n\t\tname: host%[1]d\n\t\tquorum_votes: 1\n\t\tring0_addr: 10.77.0.%[1]d\n\t}\n"

// privateFiles gives a host its own directories for sockets, shared memory and state, and keeps them until its input ends.
const privateFiles = `for dir in /run /dev/shm /var/lib; do mount -t tmpfs -o mode=0755 conform $dir || exit; done
mkdir /var/lib/corosync; echo; exec cat`

// layer is a daemon with its libraries.
type layer struct {
	daemon    []string // lacks the path of the configuration
	libraries string   // the directory, or "" for those of the system
}

// shape describes a cluster.
type shape struct {
	hosts, listed int    // hosts that run, and hosts in the node list
	quorum        string // more lines of that section
}

// cluster is a lab with a daemon on each host.
type cluster struct {
	t   *testing.T
	ctx context.Context
	layer
	shape
	lab   *lab.Lab
	nodes []*node
}

type node struct {
	holder int // a process in the host's namespaces
	daemon *exec.Cmd
	log    *os.File // of all its daemons
}

func newCluster(t *testing.T, l layer, s shape) *cluster {
	testenv.NeedRoot(t)
	for _, name := range []string{"ip", "nft", "unshare", "nsenter"} {
		testenv.NeedCommand(t, name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute) // for a whole suite
	t.Cleanup(cancel)
	c := &cluster{t: t, ctx: ctx, layer: l, shape: s}
	var err error
	c.lab, err = lab.New(c.ctx, s.hosts)
	testenv.Must(t, err)
	dir := t.TempDir()
	t.Cleanup(c.close)
	for i := range c.lab.Hosts {
		holder := c.lab.Hosts[i].Command(c.ctx, "unshare", "--mount", "sh", "-c", privateFiles)
		_, out := c.launch(holder)
		_, err := out.ReadString('\n')
		testenv.Must(t, err)
		t.Cleanup(func() { holder.Process.Kill(); holder.Wait() })
		log, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
		testenv.Must(t, err)
		c.nodes = append(c.nodes, &node{holder: holder.Process.Pid, log: log})
	}
	c.configure(7)
	for _, n := range c.nodes {
		c.start(n)
	}
	return c
}

func (c *cluster) close() {
	for i, n := range c.nodes {
		if n.daemon != nil {
			n.daemon.Process.Kill()
			n.daemon.Wait()
		}
		n.log.Close()
		if text, _ := os.ReadFile(n.log.Name()); c.t.Failed() {
			c.t.Logf("daemon %d:\n%s", i+1, text[max(0, len(text)-2000):])
		}
	}
	testenv.Must(c.t, c.lab.Close())
}

// launch starts a command, and returns its input and output.
func (c *cluster) launch(cmd *exec.Cmd) (io.Writer, *bufio.Reader) {
	in, err := cmd.StdinPipe()
	testenv.Must(c.t, err)
	out, err := cmd.StdoutPipe()
	testenv.Must(c.t, err)
	testenv.Must(c.t, cmd.Start())
	return in, bufio.NewReader(out)
}

// command returns a command that runs on a host, with the libraries of the layer.
func (c *cluster) command(n *node, arg ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.ctx, "nsenter", append([]string{"--target", strconv.Itoa(n.holder), "--mount", "--net"}, arg...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LD_LIBRARY_PATH=" + c.libraries,
		"UBSAN_OPTIONS=halt_on_error=1:print_stacktrace=1", "TSAN_OPTIONS=halt_on_error=1"}
	return cmd
}

// write writes a file in /run on all hosts.
func (c *cluster) write(name, text string) {
	for _, n := range c.nodes {
		testenv.Must(c.t, os.WriteFile(fmt.Sprintf("/proc/%d/root/run/%s", n.holder, name), []byte(text), 0o644))
	}
}

func (c *cluster) configure(version int) {
	var list string
	for id := range c.listed {
		list += fmt.Sprintf(nodeSection, id+1)
	}
	c.write("corosync.conf", fmt.Sprintf(configuration, version, c.quorum, list))
}

// start starts a daemon with a high priority. On a busy machine it could otherwise stand still for longer than the timeout.
func (c *cluster) start(n *node) {
	n.daemon = c.command(n, slices.Concat([]string{"nice", "-n", "-15"}, c.daemon, []string{"/run/corosync.conf"})...)
	n.daemon.Stdout, n.daemon.Stderr = n.log, n.log
	testenv.Must(c.t, n.daemon.Start())
}

// act does what the programs have requested with the function step.
func (c *cluster) act(action string) {
	verb, argument, _ := strings.Cut(action, " ")
	number, _ := strconv.Atoi(argument)
	switch verb {
	case "", "compare", "end":
	case "tools":
		c.checkTools()
	case "version":
		c.configure(number)
	case "cut":
		testenv.Must(c.t, c.lab.Cut(c.ctx, lab.Between([]int{1, 2}, []int{number})...))
	case "heal":
		testenv.Must(c.t, c.lab.Heal(c.ctx))
	case "start":
		c.start(c.nodes[number-1])
	case "pause", "continue", "kill", "stop", "await":
		signals := map[string]syscall.Signal{"pause": syscall.SIGSTOP, "continue": syscall.SIGCONT, "kill": syscall.SIGKILL, "stop": syscall.SIGTERM}
		daemon := c.nodes[number-1].daemon
		testenv.Must(c.t, daemon.Process.Signal(signals[verb]))
		if verb != "pause" && verb != "continue" {
			if err := daemon.Wait(); verb == "stop" {
				testenv.Must(c.t, err)
			}
		}
	default:
		c.t.Fatalf("unknown action %q", action)
	}
}

// run runs a suite of the conformance test on all hosts, and acts on its steps. The environment variable ROW selects one row.
func (c *cluster) run(program, suite string) {
	type step struct {
		host   int
		action string // with a newline; "" if the program has ended
	}
	steps := make(chan step, 2*len(c.nodes))
	var programs []*exec.Cmd
	var inputs []io.Writer
	var pids string
	defer func() {
		for i, p := range programs {
			if c.t.Failed() {
				p.Process.Kill()
			}
			if err := p.Wait(); err != nil {
				c.t.Errorf("%s on host %d: %v\n%s", suite, i+1, err, p.Stderr)
			}
		}
	}()
	for i, n := range c.nodes {
		p := c.command(n, append([]string{program, suite, strconv.Itoa(i + 1)}, strings.Fields(os.Getenv("ROW"))...)...)
		p.Stderr = new(bytes.Buffer)
		in, out := c.launch(p)
		programs, inputs, pids = append(programs, p), append(inputs, in), fmt.Sprintln(pids, p.Process.Pid)
		go func() {
			for err := error(nil); err == nil; {
				var line string
				line, err = out.ReadString('\n')
				steps <- step{i + 1, line}
			}
		}()
	}
	c.write("pids", pids)
	for action := ""; action != "end\n"; {
		for i := range c.nodes {
			select {
			case s := <-steps:
				if s.action == "" || i > 0 && s.action != action {
					c.t.Fatalf("host %d has ended or is at step %q; the last step was %q", s.host, s.action, action)
				}
				action = s.action
			case <-c.ctx.Done():
				c.t.Fatalf("no progress after step %q", action)
			}
		}
		c.act(strings.TrimSpace(action))
		for _, in := range inputs {
			in.Write([]byte{'\n'})
		}
	}
}
