package corosync

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// shape describes a cluster.
type shape struct {
	hosts, listed int    // hosts that run, and hosts in the node list
	quorum        string // more lines of that section
}

// cluster runs the suites of the conformance test.
type cluster struct {
	*rig.Cluster
	shape
	t *testing.T
}

func newCluster(t *testing.T, l rig.Layer, s shape) *cluster {
	c := &cluster{rig.New(t, rig.Options{Lab: rig.Lab(t, s.hosts, 1), Layer: l}), s, t}
	c.configure(7)
	c.StartDaemons()
	return c
}

// configure writes corosync.conf. The timeout is long, so that a busy machine causes no change of hosts.
func (c *cluster) configure(version int) {
	totem := "cluster_name: conform\nconfig_version: %d\ntoken: 5000\ncrypto_cipher: none\ncrypto_hash: none"
	if c.Layer.IsCorosync() {
		// By default, the links of a restarted host come up seconds apart, just when the token times out.
		totem += "\ninterface {\nlinknumber: 0\nknet_ping_interval: 200\nknet_ping_timeout: 5000\n}"
	}
	var nodes string
	for id := 1; id <= c.listed; id++ {
		nodes += rig.CorosyncNode(id, "quorum_votes: 1\nring0_addr: 10.77.0.%d", id)
	}
	c.Configure(rig.CorosyncConf(fmt.Sprintf(totem, version), c.quorum, nodes))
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
		testenv.Must(c.t, c.Lab.Cut(c.t.Context(), lab.Between([]int{1, 2}, []int{number})...))
	case "heal":
		testenv.Must(c.t, c.Lab.Heal(c.t.Context()))
	case "start":
		c.Hosts[number-1].StartDaemon()
	case "await":
		c.Hosts[number-1].Daemon.Wait(c.t)
	case "pause", "continue", "kill", "stop":
		signals := map[string]syscall.Signal{"pause": syscall.SIGSTOP, "continue": syscall.SIGCONT, "kill": syscall.SIGKILL, "stop": syscall.SIGTERM}
		daemon := c.Hosts[number-1].Daemon
		testenv.Must(c.t, daemon.Signal(signals[verb]))
		if verb != "pause" && verb != "continue" {
			if err := daemon.Wait(c.t); verb == "stop" {
				testenv.Must(c.t, err)
			}
		}
	default:
		c.t.Fatalf("unknown action %q", action)
	}
}

// run runs a suite of the conformance test on all hosts, and acts on its steps. The environment variable ROW selects one row.
func (c *cluster) run(program, suite string) (failure error) {
	type step struct {
		host   int
		action string // with a newline; "" if the program has ended
	}
	steps := make(chan step, 2*len(c.Hosts))
	var programs []*exec.Cmd
	var inputs []io.Writer
	var pids string
	defer func() {
		for i, p := range programs {
			if failure != nil || c.t.Failed() {
				p.Process.Kill()
			}
			if err := p.Wait(); err != nil {
				failure = errors.Join(failure, fmt.Errorf("%s on host %d: %w\n%s", suite, i+1, err, p.Stderr))
			}
		}
	}()
	for i, h := range c.Hosts {
		p := h.Command(append([]string{program, suite, strconv.Itoa(i + 1)}, strings.Fields(os.Getenv("ROW"))...)...)
		p.Stderr = new(bytes.Buffer)
		in, out := testenv.Pipes(c.t, p)
		programs, inputs, pids = append(programs, p), append(inputs, in), fmt.Sprintln(pids, p.Process.Pid)
		go func() {
			for err := error(nil); err == nil; {
				var line string
				line, err = out.ReadString('\n')
				steps <- step{i + 1, line}
			}
		}()
	}
	for _, h := range c.Hosts {
		testenv.Must(c.t, os.WriteFile(h.Path("/run/pids"), []byte(pids), 0o644))
	}
	for action := ""; action != "end\n"; {
		for i := range c.Hosts {
			var s step
			select {
			case s = <-steps:
			case <-time.After(4 * time.Minute):
				return fmt.Errorf("a program hangs; the last step was %q", action)
			}
			if s.action == "" || i > 0 && s.action != action {
				return fmt.Errorf("host %d has ended or is at step %q; the last step was %q", s.host, s.action, action)
			}
			action = s.action
		}
		c.act(strings.TrimSpace(action))
		for _, in := range inputs {
			in.Write([]byte{'\n'})
		}
	}
	return nil
}
