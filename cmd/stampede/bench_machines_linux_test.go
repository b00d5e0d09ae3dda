package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/bench"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// site is three hosts of a lab that are reached by ssh, and a fourth one from which they are.
type site struct {
	*lab.Lab
	dir    string // for keys, and for the hosts' temporary files
	launch string
}

// newSite starts a real sshd on three hosts. The clock of the second is a day ahead.
func newSite(t *testing.T) *site {
	t.Helper()
	needLab(t)
	testenv.NeedCommand(t, "ssh", "ssh-keygen", "unshare")
	sshd, err := exec.LookPath("/usr/sbin/sshd")
	if err != nil {
		testenv.Skip(t, "needs sshd (Debian package openssh-server)")
	}
	l := rig.Lab(t, 4, 1)
	s := &site{Lab: l, dir: t.TempDir()}
	s.launch = "ssh -F " + s.path("config") + " {host}"
	testenv.Output(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", s.path("key")))
	s.write(t, "config", "IdentityFile "+s.path("key"), "BatchMode yes", "StrictHostKeyChecking no", "UserKnownHostsFile /dev/null", "LogLevel ERROR", "ConnectTimeout 60",
		"KexAlgorithms curve25519-sha256") // the default takes many times as long
	s.write(t, "sshd_config", "HostKey "+s.path("key"), "AuthorizedKeysFile "+s.path("key.pub"), "StrictModes no", "PermitRootLogin yes", "UsePAM no", "PidFile none", "LogLevel ERROR",
		"SetEnv "+asProgram+"=1 TMPDIR="+s.mkdir(t, "tmp")+" HOME="+s.dir) // each login would run root's .bashrc
	os.Mkdir("/run/sshd", 0o755) // where Debian's sshd wants to be locked up
	for i := range l.Hosts[:3] {
		command := []string{sshd, "-D", "-e", "-f", s.path("sshd_config")}
		if i == 1 {
			command = append([]string{"unshare", "--time", "--fork", "--kill-child", "--monotonic", "86400"}, command...)
		}
		rig.Spawn(t, l.Hosts[i].Command(t.Context(), command[0], command[1:]...))
		login := "exec " + strings.ReplaceAll(s.launch, "{host}", l.Hosts[i].IPv4.String()) + " true"
		rig.Await(t, "sshd answers", func() error { return l.Hosts[3].Command(t.Context(), "sh", "-c", login).Run() })
	}
	return s
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) write(t *testing.T, name string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(s.path(name), []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (s *site) mkdir(t *testing.T, name string) string {
	t.Helper()
	if err := os.Mkdir(s.path(name), 0o700); err != nil {
		t.Fatal(err)
	}
	return s.path(name)
}

// bench returns a command that runs the verb on the fourth host. The others find the program where it is, because it is
// long and they share the files; "--program=" has it copied.
func (s *site) bench(t *testing.T, on string, arg ...string) *exec.Cmd {
	arg = append(brief("--on", on, "--launch", s.launch, "--program", program(t).Path), arg...)
	return programOn(t, &s.Hosts[3], arg...)
}

// wantNothingLeft waits until only sshd runs on the hosts.
func (s *site) wantNothingLeft(t *testing.T) {
	t.Helper()
	for i := range s.Hosts {
		rig.Await(t, "the workers have ended", func() error {
			out, err := exec.Command("sh", "-c", `for pid in $(ip netns pids "$1"); do tr '\0' ' ' </proc/$pid/cmdline; echo; done 2>/dev/null | grep bench-`, "sh", s.Hosts[i].Namespace).Output()
			if err != nil { // grep found nothing
				return nil
			}
			return fmt.Errorf("host %d still runs %s", i+1, out)
		})
	}
	if left, _ := filepath.Glob(s.path("tmp/*")); left != nil {
		t.Errorf("left behind: %q", left)
	}
}

func TestBenchOnMachines(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	s := newSite(t)
	const all = "10.77.0.[1-3]"
	for _, arg := range first(2, "--size 1350 --program=", "--rate 200",
		"--size 64 --via daemon --clients 2",
		"--size 64 --ip 6 --key "+keyFile(t),
		"--size 64 --engine replica --clients 2") {
		all := resultsOf(t, runWith(t, s.bench(t, all, strings.Fields(arg)...)))
		r := &all[0]
		// With a wrong offset, the host whose clock is a day ahead would time only its own messages.
		if own, others := r.LatencyUS, r.LatencyOthersUS; r.Rate > 0 && own != nil &&
			(others.Count != 2*own.Count || r.ClockUncertaintyUS <= 0) {
			t.Errorf("%+v at the senders, and %+v ± %g at the others", own, others, r.ClockUncertaintyUS)
		}
		if len(r.PerHost) != 3 || r.PerHost[1].Name != "10.77.0.2" || r.LatencyAllUS != nil {
			t.Errorf("%s: %+v", arg, r)
		}
		if k := r.PerHost[1].Card; *k != (bench.Card{Interface: lab.Interface, Driver: "veth", Mbps: 10000, MTU: lab.MTU}) {
			t.Errorf("%s: card %+v", arg, k)
		}
		// A latency between two clocks would be that of a day.
		if strings.Contains(arg, "rate") && (r.LatencyUS == nil || r.LatencyUS.Max > 3600e6) {
			t.Errorf("%s: latency %+v", arg, r.LatencyUS)
		}
	}
	s.wantNothingLeft(t)
	for on, want := range map[string]string{
		"10.77.0.1,no-such-host":     "no-such-host cannot be reached: ssh: ",
		"10.77.0.1,127.0.0.1":        "127.0.0.1 cannot be reached: ssh: ",
		"10.77.0.1,::ffff:10.77.0.1": "10.77.0.1 and ::ffff:10.77.0.1 are the same machine",
	} {
		if o := runWith(t, s.bench(t, on)); o.status != 1 || !strings.Contains(o.stderr, want) || o.stdout != "" {
			t.Errorf("on %s: status %d, %s", on, o.status, o.stderr)
		}
	}
	s.wantNothingLeft(t)
}

// A machine that dies is named, and nothing is left on the others. Nor is after Ctrl-C.
func TestBenchLosesMachine(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	s := newSite(t)
	for _, c := range []struct{ how, engine, want string }{
		{"ctrl-c", "replica", "interrupt"}, // which has data on disk
		{"power", "stampede", "10.77.0.2"},
	} {
		cmd := s.bench(t, "10.77.0.[1-3]", "--size", "64", "--rate", "100", "--duration", "1h", "--engine", c.engine)
		w := watch(t, cmd)
		w.await(t, "/3600.0 s")
		if c.how == "power" {
			exec.Command("sh", "-c", `kill -9 $(ip netns pids "$1")`, "sh", s.Hosts[1].Namespace).Run()
		} else if err := cmd.Process.Signal(os.Interrupt); err != nil {
			t.Error(err)
		}
		if said, err := w.end(); err == nil || !strings.Contains(said, c.want) {
			t.Errorf("%s: %v\n%s", c.how, err, said)
		}
		s.wantNothingLeft(t)
	}
}

func TestBenchTestsTheNetworkFirst(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedCommand(t, "nft")
	t.Parallel()
	for name, c := range map[string]struct {
		closed string // UDP ports at which the firewall of the third host drops everything
		flags  string
		status int
		used   string
		want   []string
	}{
		"open":           {"7402", "", 0, "multicast", nil},
		"firewall":       {"7400-7401", "", failed, "multicast", []string{"failed", "within 10s; THIRD receives nothing", "firewall", "7400"}},
		"only multicast": {"7400", "", 0, "multicast", []string{"Warning: THIRD receives nothing"}},
		"fallback":       {"7401", "", 0, "unicast", []string{"by unicast, because THIRD hears nobody's multicast"}},
		"no fallback":    {"7401", "--transport multicast", 0, "multicast", []string{"Warning: THIRD hears nobody's multicast", "7401"}},
		"plain sockets":  {"7401", "--transport multicast --engine raw", failed, "multicast", []string{"failed", "7401"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, names, arg := networkLab(t)
			testenv.Output(t, l.Hosts[2].Command(t.Context(), "nft",
				"add table inet f; add chain inet f in { type filter hook input priority 0; }; add rule inet f in udp dport "+c.closed+" drop"))
			arg = append(arg, strings.Join(names[:3], ","), "--program", program(t).Path, "--rate", "100")
			arg = append(arg, strings.Fields(c.flags)...)
			o := run(t, brief(arg...)...)
			said := strings.ReplaceAll(strings.Join(strings.Fields(o.stderr), " "), names[2], "THIRD")
			if o.status != c.status || strings.Contains(said, "WRONG") || !strings.Contains(o.stdout, `"transport": "`+c.used) {
				t.Errorf("status %d:\n%s%s", o.status, o.stderr, o.stdout)
			}
			if strings.Contains(said, "leaves by") {
				t.Errorf("the hosts have one NIC each: %s", said)
			}
			for _, want := range c.want {
				if !strings.Contains(said, want) {
					t.Errorf("%q is missing: %s", want, said)
				}
			}
		})
	}
}

func TestBenchGivesTheLastMachineToAnOutsideClient(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	_, names, arg := networkLab(t)
	dir := t.TempDir()
	arg = append(arg, strings.Join(names[:3], ","), "--program", program(t).Path,
		"--engine", "replica", "--in-flight", "1", "--size", "200:9,8k:1", "--rate", "100", "--dir")
	r := resultsOf(t, run(t, brief(append(arg, dir)...)...))[0]
	if r.Hosts != 2 || r.PerHost[2].Name != names[2] || r.PerHost[2].Sent == 0 {
		t.Errorf("%d replicas, and the hosts %+v", r.Hosts, r.PerHost)
	}
	if o := run(t, brief(append(arg, dir+"/missing")...)...); o.status != failed || !strings.Contains(o.stderr, "--dir") {
		t.Errorf("with a missing directory: status %d: %s", o.status, o.stderr)
	}
}

func TestBenchWarnsIfUnicastLeavesByAnotherNIC(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l, names, arg := networkLab(t)
	// The second host gets another NIC on the same network, and a route by it to the first host only.
	h := &l.Hosts[1]
	script := `ip link add second link eth0 type macvlan && ip link set second up && ip route add "$0" dev second &&
		for name in all eth0 second; do echo 0 >/proc/sys/net/ipv4/conf/$name/rp_filter; done`
	if out, err := h.Command(t.Context(), "sh", "-c", script, l.Hosts[0].IPv4.String()).CombinedOutput(); err != nil {
		testenv.Skip(t, "needs macvlan: "+string(out))
	}
	arg = append(arg, strings.Join(names[:3], ","), "--program", program(t).Path, "--rate", "100", "--transport", "unicast")
	o := run(t, brief(arg...)...)
	said := strings.Join(strings.Fields(o.stderr), " ")
	wantParts(t, said, "Warning: the results name eth0, but the route from "+names[1]+" to "+names[0]+" leaves by second")
	if o.status != 0 {
		t.Errorf("status %d: %s", o.status, said)
	}
}

func TestBenchAcceptsTheAddressesOfARoutedNetwork(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l, names, arg := networkLab(t)
	// Each of two hosts gets an address on its loopback interface, and a route to the other's address.
	const script = `ip address add "10.78.0.$0/32" dev lo && ip route add 10.78.0.0/24 via "$1"`
	for i := range 2 {
		testenv.Output(t, l.Hosts[i].Command(t.Context(), "sh", "-c", script, fmt.Sprint(i+1), l.Hosts[1-i].IPv4.String()))
	}
	arg = append(arg, strings.Join(names[:2], ","), "--program", program(t).Path, "--rate", "100", "--transport", "unicast", "--network", "10.78.0.0/24")
	o := run(t, brief(arg...)...)
	said := strings.Join(strings.Fields(o.stderr), " ")
	warns := strings.Contains(said, "leaves by") || strings.Contains(said, "path MTU")
	if o.status != 0 || warns || !strings.Contains(o.stdout, `"interface": "lo"`) {
		t.Errorf("status %d:\n%s%s", o.status, o.stderr, o.stdout)
	}
}

func TestBenchNamesASmallerMTUAndMakesAllRuns(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l, names, arg := networkLab(t)
	testenv.Output(t, l.Hosts[2].Command(t.Context(), "ip", "link", "set", lab.Interface, "mtu", "1300"))
	arg = append(arg, strings.Join(names[:3], ","), "--program", program(t).Path, "--rate", "100", "--size", "1350", "--engine", "raw,stampede")
	o := run(t, brief(arg...)...)
	said := strings.Join(strings.Fields(o.stderr), " ")
	wantParts(t, said, "Warning: the MTU of "+names[2]+" is 1300", "--mtu 1300", "Checked in the one run of Stampede")
	if o.status != 0 {
		t.Errorf("status %d: %s", o.status, said)
	}
}

func TestBenchStopsWhenAHostLosesItsNetwork(t *testing.T) {
	testenv.Long(t) // Bench waits a minute for the missing messages.
	t.Parallel()
	l, names, arg := networkLab(t)
	arg = append(arg, strings.Join(names[:3], ","), "--program", program(t).Path, "--rate", "100", "--duration", "5s", "--repeat", "100")
	w := watch(t, program(t, brief(arg...)...))
	w.await(t, "/5.0 s")
	testenv.Must(t, l.Hosts[0].Down(t.Context()))
	said, err := w.end()
	said = strings.Join(strings.Fields(said), " ")
	if err == nil || strings.Contains(said, "WRONG") || !strings.Contains(said, "of 100 runs: the network has split into ("+names[0]+")") {
		t.Errorf("%v: %s", err, said)
	}
}

func TestRackWithALossyHostFailsAndIsDrawnAgain(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedLab(t, "nft")
	l := rig.Lab(t, 3, 1)
	lose(t, &l.Hosts[2], 15)
	var names []string
	for _, h := range l.Hosts {
		names = append(names, h.Namespace)
	}
	saved, page := filepath.Join(t.TempDir(), "rack.json"), filepath.Join(t.TempDir(), "rack.html")
	want := "FAIL: " + names[2] + " loses "
	for _, arg := range [][]string{
		{"bench", "--on", strings.Join(names, ","), "--launch", "ip netns exec {host}", "--program", program(t).Path,
			"--size", "200:9,8k:1", "--rate", "200", "--p99", "1m", "--repeat", "1", "--duration", "1s", "--json", saved},
		{"bench", "--from", saved, "--report", page},
	} {
		if o := run(t, arg...); o.status != failed || !strings.Contains(strings.Join(strings.Fields(o.stdout), " "), want) {
			t.Fatalf("status %d:\n%s%s", o.status, o.stderr, o.stdout)
		}
	}
	if text, err := os.ReadFile(page); !strings.Contains(string(text), `<p class="summary bad">`+want) {
		t.Errorf("the page does not begin with the verdict: %v", err)
	}
}
