package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"stampede/internal/diagnose/doctor"
	"stampede/internal/diagnose/reach"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// reached is the output of check --reach --json.
type reached struct {
	Findings   []doctor.Finding
	Reach      *reach.Result
	ReachLinks []*reach.Result `json:"reach_links"`
	status     int
}

func (r *reached) bad() (found []string) {
	for _, f := range r.Findings {
		if f.Grade == doctor.Bad {
			found = append(found, f.Found)
		}
	}
	return found
}

// reachAll runs all of cmds at the same time.
func reachAll(t *testing.T, cmds []*exec.Cmd) []reached {
	t.Helper()
	all := make([]reached, len(cmds))
	var wg sync.WaitGroup
	for i, cmd := range cmds {
		wg.Go(func() {
			var stdout, stderr bytes.Buffer
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			cmd.Run()
			all[i].status = cmd.ProcessState.ExitCode()
			if err := json.Unmarshal(stdout.Bytes(), &all[i]); err != nil || all[i].Reach == nil {
				t.Errorf("%d: %v: %s%s", i+1, err, stdout.String(), stderr.String())
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return all
}

func TestCheckReachOverLoopback(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	var cmds []*exec.Cmd
	for i := range 3 { // neither the kernel nor testenv.FreePorts gives out these ports
		cmds = append(cmds, program(t, "check", "--reach", "--json", "--expect", "3", "--for", "1m", "--bind", fmt.Sprintf("127.0.0.1:%d", 30551+i),
			"--peers", "127.0.0.1:30551,127.0.0.1:30552,127.0.0.1:30553"))
	}
	cmds[0].Args = append(cmds[0].Args, "--id", "7")
	names := map[uint16]string{30551: "processor 7", 30552: "host", 30553: "host"} // never the name of the host
	for i, r := range reachAll(t, cmds) {
		if r.status != 0 || r.bad() != nil || len(r.Reach.Links) != 6 || r.Reach.Hosts[0].Address.Port() != uint16(30551+i) {
			t.Fatalf("%d: %+v", i+1, r)
		}
		for _, h := range r.Reach.Hosts {
			if want := names[h.Address.Port()]; h.Name != want {
				t.Errorf("%d: %v has the name %q, want %q", i+1, h.Address, h.Name, want)
			}
		}
	}
}

func TestCheckReachPrintsJSONWhenThePortIsBusy(t *testing.T) {
	t.Parallel()
	busy, err := net.ListenPacket("udp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer busy.Close()
	own := busy.LocalAddr().String()
	cmd := program(t, "check", "--reach", "--json", "--bind", own, "--peers", own)
	cmd.Env = append(cmd.Environ(), "STAMPEDE_DAEMON_SOCKET="+t.TempDir()+"/none")
	out, _ := cmd.Output()
	var r reached
	if err := json.Unmarshal(out, &r); err != nil || cmd.ProcessState.ExitCode() != failed || !strings.Contains(strings.Join(r.bad(), "\n"), "--shift") {
		t.Errorf("%v, %v: %s", cmd.ProcessState, err, out)
	}
}

func TestCheckReachRefusesBadUsage(t *testing.T) {
	t.Parallel()
	for _, arg := range []string{"--for 1s", "--reach --for 1ms", "--reach --expect -1", "--reach --expect 1000",
		"--reach --shift 70000", "--reach --bind 127.0.0.1:0 --peers 127.0.0.1:5501"} {
		if o := run(t, append([]string{"check"}, strings.Fields(arg)...)...); o.status != 2 || o.stdout != "" || o.stderr == "" {
			t.Errorf("%q: %+v", arg, o)
		}
	}
}

// Running daemons take part with their own ports, which are the only ones that the firewalls let pass. Where a daemon runs, it says whom
// it hears.
func TestCheckReachWithDaemons(t *testing.T) {
	t.Parallel()
	testenv.NeedCommand(t, "nft")
	l := newLab(t, 3)
	dir := t.TempDir()
	on := func(i int, verb string, arg ...string) *exec.Cmd {
		h := &l.Hosts[i]
		cmd := programOn(t, h, append([]string{verb, "--config=", "--insecure", "--id", fmt.Sprint(i + 1), "--expect", "1,2,3",
			"--bind", h.IPv4.String() + ":5501", "--multicast", "239.192.7.1:5500"}, arg...)...)
		cmd.Env = append(cmd.Env, fmt.Sprintf("STAMPEDE_DAEMON_SOCKET=%s/%d", dir, i+1))
		return cmd
	}
	for i := range l.Hosts {
		rig.On(t, &l.Hosts[i], "nft add table inet t; add chain inet t in { type filter hook input priority 0; }; "+
			"add rule inet t in udp dport 5500-5501 accept; add rule inet t in meta l4proto udp drop")
	}
	for i := range 2 {
		watch(t, on(i, "daemon", "--detect", "20s")).await(t, "msg=configuration", fmt.Sprint("members=", i+1))
	}
	check := func(i int) (r reached) {
		t.Helper()
		cmd := on(i, "check", "--reach", "--json", "--for", "1m")
		out, _ := cmd.Output()
		if err := json.Unmarshal(out, &r); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		r.status = cmd.ProcessState.ExitCode()
		return r
	}
	if r := check(2); r.status != 0 || r.bad() != nil || len(r.Reach.Links) != 6 {
		t.Errorf("beside two daemons: %+v", r)
	} else if hosts := fmt.Sprint(r.Reach.Hosts); !strings.Contains(hosts, "processor 1") || !strings.Contains(hosts, "processor 2") {
		t.Errorf("the daemons must tell their ids in place of the names of their hosts: %s", hosts)
	}
	if r := check(0); r.status != 1 || !strings.Contains(strings.Join(r.bad(), "\n"), "misses processor 3") || strings.Contains(strings.Join(r.bad(), "\n"), "misses processor 2") {
		t.Errorf("on the host of a daemon: %+v", r)
	}
}

// reachInLab runs check --reach on all hosts of a lab.
func reachInLab(t *testing.T, l *lab.Lab, arg string) []reached {
	t.Helper()
	var cmds []*exec.Cmd
	for i := range l.Hosts {
		h := &l.Hosts[i]
		cmd := programOn(t, h, append([]string{"check", "--reach", "--json", "--bind", h.IPv4.String() + ":0",
			"--multicast", "239.192.7.1:5500", "--insecure"}, strings.Fields(arg)...)...)
		cmds = append(cmds, cmd)
	}
	return reachAll(t, cmds)
}

// In a lab: all hosts hear each other; then one host does not hear another.
func TestCheckReachInTheLab(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := newLab(t, 3)
	for i, r := range reachInLab(t, l, "--expect 3 --for 1m") {
		if r.status != 0 || r.bad() != nil || len(r.Reach.Links) != 6 {
			t.Errorf("host %d: %+v", i+1, r)
		}
	}
	if err := l.Cut(t.Context(), lab.OneWay([]int{1}, []int{2})...); err != nil {
		t.Fatal(err)
	}
	for i, r := range reachInLab(t, l, "--for 10s") {
		want := fmt.Sprintf("(%v", l.Hosts[0].IPv4)
		if i == 1 {
			want = "hosts that others hear and this one does not: 1"
		}
		if r.status != 1 || !strings.Contains(strings.Join(r.bad(), "\n"), want) {
			t.Errorf("host %d is cut off: status %d, %q", i+1, r.status, r.bad())
		}
	}
}

func TestCheckReachFindsASmallerMTU(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := newLab(t, 3)
	rig.On(t, &l.Hosts[2], "ip link set "+lab.Interface+" mtu 1400")
	for i, r := range reachInLab(t, l, "--for 10s") {
		if bad := strings.Join(r.bad(), "\n"); i < 2 && (r.status != 1 || !strings.Contains(bad, "datagrams of 1472 bytes") || !strings.Contains(bad, "1372 bytes do")) {
			t.Errorf("host %d beside one with a smaller MTU: status %d, %q", i+1, r.status, bad)
		}
	}
}
