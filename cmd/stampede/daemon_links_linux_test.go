package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/diagnose/doctor"
	"stampede/internal/keyfile"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// linked is a lab of three hosts with two links. Hosts and links are numbered from 1.
type linked struct {
	*lab.Lab
	t       *testing.T
	dir     string
	env     []string // further variables of the daemons
	daemons [4]*rig.Process
}

func newLinked(t *testing.T) *linked {
	t.Helper()
	needLab(t)
	c := &linked{Lab: rig.Lab(t, 3, 2), t: t, dir: t.TempDir()}
	_, err := keyfile.Create(filepath.Join(c.dir, "key"))
	testenv.Must(t, err)
	return c
}

func (c *linked) link(host, link int) *lab.Link { return &c.Hosts[host-1].Links[link-1] }
func (c *linked) socket(host int) string        { return filepath.Join(c.dir, fmt.Sprint("socket", host)) }

// command returns a verb with the settings of a host.
func (c *linked) command(host int, verb string, arg ...string) *exec.Cmd {
	cmd := programOn(c.t, &c.Hosts[host-1], append([]string{verb, "--config=", "--id", fmt.Sprint(host), "--expect", "1,2,3",
		"--key", filepath.Join(c.dir, "key"), "--multicast", "239.192.7.1:5500",
		"--bind", fmt.Sprintf("%v:5501,%v:5501", c.link(host, 1).IPv4, c.link(host, 2).IPv4)}, arg...)...)
	cmd.Env = append(cmd.Env, "STAMPEDE_DAEMON_SOCKET="+c.socket(host))
	return cmd
}

// on runs a command of the system on a host.
func (c *linked) on(host int, line string) { rig.On(c.t, &c.Hosts[host-1], line) }

// start starts the daemon of a host. By default its timeout is so long that a busy machine changes no configuration.
func (c *linked) start(host int, arg ...string) {
	c.t.Helper()
	cmd := c.command(host, "daemon", append([]string{"--detect", "20s"}, arg...)...)
	cmd.Env = append(cmd.Env, c.env...)
	c.daemons[host] = rig.Spawn(c.t, cmd)
}

// startAll starts all daemons, and returns the epoch of their configuration when both links work.
func (c *linked) startAll(arg ...string) (epoch uint64) {
	c.t.Helper()
	for host := 1; host <= 3; host++ {
		c.start(host, append([]string{"--start-together"}, arg...)...)
	}
	for host := 1; host <= 3; host++ {
		epoch = c.await(host, "two good links", func(s *daemon.Status) bool {
			return len(s.Links[0].Members) == 2 && len(s.Links[1].Members) == 2 && hasLinks(s, "", "", 1)
		}).Configuration.Epoch
	}
	return epoch
}

// await returns the status of a host's daemon as soon as it meets a condition.
func (c *linked) await(host int, what string, met func(*daemon.Status) bool) *daemon.Status {
	c.t.Helper()
	var s *daemon.Status
	rig.Await(c.t, fmt.Sprintf("host %d comes to %s", host, what), func() error {
		s = new(daemon.Status)
		if err := (&remote{socket: c.socket(host)}).query(c.t.Context(), "status", s); err != nil || met(s) {
			return err
		}
		return fmt.Errorf("%+v", s)
	})
	return s
}

// hasLinks reports whether the troubles of the two links begin with the given words, "" meaning none, and only one link has the data.
func hasLinks(s *daemon.Status, first, second string, data int) bool {
	for i, want := range []string{first, second} {
		if k := &s.Links[i]; !strings.HasPrefix(k.Trouble, want) || (k.Trouble == "") != (want == "") || k.Data != (i+1 == data) {
			return false
		}
	}
	return true
}

func (c *linked) awaitLinks(host int, first, second string, data int) {
	c.t.Helper()
	c.await(host, fmt.Sprintf("the troubles %q and %q, with data on link %d", first, second, data), func(s *daemon.Status) bool { return hasLinks(s, first, second, data) })
}

// verb runs a verb for the daemon of a host, and returns its words with single spaces between them.
func (c *linked) verb(host int, arg ...string) string {
	c.t.Helper()
	o := run(c.t, append(arg, "--socket", c.socket(host), "--timeout", "2m")...)
	if o.status != 0 {
		c.t.Fatalf("%s: %+v", arg, o)
	}
	return strings.Join(strings.Fields(o.stdout), " ")
}

// wantUnchanged checks that a message of each host reaches all, in the given configuration.
func (c *linked) wantUnchanged(epoch uint64) {
	c.t.Helper()
	for host := 1; host <= 3; host++ {
		c.verb(host, "send", "--group", "news", "--guarantee", "safe", "--wait", "hello")
		if s := c.await(host, "an answer", func(*daemon.Status) bool { return true }); s.Configuration.Epoch != epoch {
			c.t.Errorf("host %d is in another configuration: %+v", host, s.Configuration)
		}
	}
}

func TestPulledCableIsShown(t *testing.T) {
	t.Parallel()
	c := newLinked(t)
	epoch := c.startAll()
	testenv.Must(t, c.link(3, 1).Unplug(t.Context()))
	c.awaitLinks(1, "does not reach 3", "", 2)
	c.await(1, "a silent link", func(s *daemon.Status) bool { return s.Now.Sub(s.Links[0].Members[1].LastHeard) > 2*time.Second })
	wantParts(t, c.verb(1, "links"), "1 eth0 10.77.0.1:5501 does not reach 3", "2 eth1 10.77.1.1:5501 carries the data", " 3 silent for ", "look at the cable")
	wantParts(t, c.verb(1, "links", "--json"), `"trouble": "does not reach 3"`, `"address": "10.77.1.3:5501"`)
	wantParts(t, c.verb(1, "status"), "advice link 1 does not reach 3", "link 2 eth1, carries the data")
	wantParts(t, c.verb(1, "members"), " LINKS ", " 2 of 2 ", " 1 of 2 ")
	c.await(3, "the cause", func(s *daemon.Status) bool { return strings.Contains(s.Advice, "eth0 has no link") })
	c.wantUnchanged(epoch)
}

// Each fault is named, the data goes where it arrives, and the configuration stays.
func TestFaultsOfLinks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	noMulticast := func(link int) (cuts []lab.Cut) {
		for _, cut := range lab.Between([]int{1}, []int{2}, []int{3}) {
			cuts = append(cuts, lab.Cut{From: cut.From, To: cut.To, Multicast: true, Link: link})
		}
		return cuts
	}
	for name, test := range map[string]func(context.Context, *testing.T, *linked){
		"the switch dies and comes back": func(ctx context.Context, t *testing.T, c *linked) {
			testenv.Must(t, c.StopSwitch(ctx, 1))
			c.awaitLinks(2, "does not reach 1, 3", "", 2)
			testenv.Must(t, c.StartSwitch(ctx, 1))
			c.awaitLinks(2, "", "", 1)
		},
		"one direction": func(ctx context.Context, t *testing.T, c *linked) {
			testenv.Must(t, c.Cut(ctx, lab.Cut{From: 1, To: 3, Link: 1}))
			c.awaitLinks(1, "does not reach 3", "", 2)
			c.awaitLinks(3, "does not reach 1", "", 1)
			c.awaitLinks(2, "", "", 1)
		},
		"loss": func(ctx context.Context, t *testing.T, c *linked) {
			testenv.Must(t, c.link(3, 1).Loss(ctx, 5))
			c.await(3, "loss", func(s *daemon.Status) bool { return strings.HasPrefix(s.Links[0].Trouble, "loses datagrams") })
			c.await(1, "link 2", func(s *daemon.Status) bool { return s.Links[1].Data })
		},
		"one switch forgets the group": func(ctx context.Context, t *testing.T, c *linked) {
			testenv.Must(t, c.Cut(ctx, noMulticast(1)...))
			c.awaitLinks(1, "does not reach 2, 3", "", 2)
		},
		"both forget it": func(ctx context.Context, t *testing.T, c *linked) {
			testenv.Must(t, c.Cut(ctx, noMulticast(0)...))
		},
		"a tunnel": func(ctx context.Context, t *testing.T, c *linked) {
			c.on(3, "nft add table ip t ; add chain ip t in { type filter hook input priority 0 ; } ; add rule ip t in iifname eth1 ip length > 1400 drop")
			c.awaitLinks(3, "", "loses long datagrams of 1, 2", 1)
			c.await(3, "a warning", func(*daemon.Status) bool {
				return strings.Contains(c.daemons[3].Log(t), "the same MTU")
			})
		},
		"other traffic fills the link": func(ctx context.Context, t *testing.T, c *linked) {
			c.on(1, "tc qdisc add dev eth0 root tbf rate 200kbit burst 1600 limit 3000")
			var noise *net.UDPConn
			var err error
			entered := c.Hosts[0].Enter(func() { noise, err = net.ListenUDP("udp4", nil) })
			testenv.Must(t, cmp.Or(entered, err))
			t.Cleanup(func() { noise.Close() })
			go func() {
				for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
					for range 8 {
						noise.WriteToUDPAddrPort(make([]byte, 32), netip.AddrPortFrom(c.link(2, 1).IPv4, 9))
					}
				}
			}()
			c.await(1, "link 2", func(s *daemon.Status) bool { return s.Links[0].Trouble != "" && s.Links[1].Data })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLinked(t)
			c.env = []string{"STAMPEDE_HEARTBEAT=20ms"} // members at rest send too few Hellos to measure loss in minutes
			epoch := c.startAll()
			test(t.Context(), t, c)
			c.wantUnchanged(epoch)
		})
	}
}

// A host that stands still, or whose kernel drops datagrams, does not blame a link.
func TestSlowHostKeepsItsLinks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newLinked(t)
	epoch := c.startAll("--receive-buffer", "16384", "--gro", "off")
	var begun [4]int // length of each log; at the start, a link may have had to wait for a host
	for host := 1; host <= 3; host++ {
		begun[host] = len(c.daemons[host].Log(t))
	}
	send := program(t, "send", "--group", "news", "--lines", "--socket", c.socket(1))
	lines, err := send.StdinPipe()
	testenv.Must(t, cmp.Or(err, send.Start()))
	// On a busy machine, send may be too late for a standstill.
	for round, ctx := 0, testenv.Context(t); round < 3 || c.verb(3, "stats", "sock_overruns") == "sock_overruns 0"; round++ {
		testenv.Must(t, ctx.Err())
		testenv.Must(t, c.daemons[3].Signal(syscall.SIGSTOP))
		lines.Write([]byte(strings.Repeat(strings.Repeat("x", 999)+"\n", 50)))
		time.Sleep(400 * time.Millisecond)
		testenv.Must(t, c.daemons[3].Signal(syscall.SIGCONT))
		c.wantUnchanged(epoch)
	}
	lines.Close()
	testenv.Must(t, send.Wait())
	for host := 1; host <= 3; host++ {
		c.awaitLinks(host, "", "", 1)
		if log := c.daemons[host].Log(t)[begun[host]:]; strings.Contains(log, "a link has failed") { // a link that was left is avoided for 10 s, and logged
			t.Errorf("host %d has blamed a link", host)
		}
	}
}

func TestHostsWithoutCommonLink(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newLinked(t)
	c.startAll("--detect", "3s")
	testenv.Must(t, cmp.Or(c.link(2, 1).Unplug(t.Context()), c.link(3, 2).Unplug(t.Context())))
	c.await(1, "a configuration of two, and advice about both cables", func(s *daemon.Status) bool {
		return s.Present == 2 && strings.Contains(s.Advice, "link 1 does not reach 2") && strings.Contains(s.Advice, "link 2 does not reach 3")
	})
	c.await(3, "advice about both cables", func(s *daemon.Status) bool {
		return strings.Contains(s.Advice, "eth1 has no link") && strings.Contains(s.Advice, "2 runs, its link 1")
	})
}

func TestClusterIsOperatedWhileALinkIsDead(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newLinked(t)
	c.startAll("--detect", "3s")
	testenv.Must(t, c.StopSwitch(t.Context(), 1))
	awaitMembers := func(host int, ids ...evs.ProcessorID) *daemon.Status {
		t.Helper()
		return c.await(host, fmt.Sprint("members ", ids), func(s *daemon.Status) bool {
			return slices.EqualFunc(s.Configuration.Members, ids, func(m evs.Member, id evs.ProcessorID) bool { return m.ID == id })
		})
	}
	id, err := keyfile.Create(filepath.Join(c.dir, "new"))
	testenv.Must(t, err)
	old, errOld := os.ReadFile(filepath.Join(c.dir, "key"))
	added, errNew := os.ReadFile(filepath.Join(c.dir, "new"))
	testenv.Must(t, cmp.Or(errOld, errNew, os.WriteFile(filepath.Join(c.dir, "key"), append(old, added...), 0o600)))
	for host := 1; host <= 3; host++ {
		c.verb(host, "keys", "add")
	}
	c.verb(1, "keys", "use", id.String())
	c.await(2, "the new key", func(s *daemon.Status) bool { return s.Network.Key == id.String() })
	c.verb(3, "leave")
	<-c.daemons[3].Ended
	awaitMembers(1, 1, 2)
	c.start(3, "--detect", "3s")
	sequencer := int(c.await(3, "a sequencer of all", func(s *daemon.Status) bool { return s.Present == 3 && s.Configuration.Sequencer != 0 }).Configuration.Sequencer)
	testenv.Must(t, c.daemons[sequencer].Kill())
	others := slices.DeleteFunc([]evs.ProcessorID{1, 2, 3}, func(id evs.ProcessorID) bool { return int(id) == sequencer })
	for _, id := range others {
		awaitMembers(int(id), others...)
		c.verb(int(id), "send", "--group", "news", "--guarantee", "safe", "--wait", "hello")
	}
}

// findings returns the findings of one grade about a topic, each after the number of its link.
func findings(r *reached, topic string, g doctor.Grade) (text string) {
	for _, f := range r.Findings {
		if f.Topic == topic && f.Grade == g {
			text += fmt.Sprintf("%d: %s\n", f.Link, f.Found)
		}
	}
	return text
}

func TestCheckExaminesEachLink(t *testing.T) {
	t.Parallel()
	c := newLinked(t)
	c.on(1, "ip address add 10.77.0.99/24 dev eth1")
	c.on(1, "ip address add 10.77.2.1/24 dev eth0")
	c.on(2, "ip link set eth1 mtu 1400")
	testenv.Must(t, c.link(3, 2).Down(t.Context()))
	for _, x := range []struct {
		host  int
		arg   string
		topic string
		grade doctor.Grade
		found string
	}{
		{1, "", "links", doctor.Good, "0: each link has"},
		{1, "", "multicast", doctor.Good, "2: joined"},
		{1, "--bind 10.77.0.1:5501,10.77.0.99:5501 --transport unicast --peers 10.77.0.2:5501", "links", doctor.Better, "links 1 and 2 fail together"},
		{1, "", "arp", doctor.Better, "answers ARP"},
		{1, "--bind 10.77.0.1:5501,10.77.2.1:5501 --multicast 239.192.7.1:5500,239.192.7.2:5500", "links", doctor.Better, "both go through eth0"},
		{2, "", "links", doctor.Better, "link 2 (eth1) of 1400"},
		{3, "", "links", doctor.Bad, "eth1 is down"},
	} {
		out, _ := c.command(x.host, "check", strings.Fields("--json "+x.arg)...).Output()
		var r reached
		testenv.Must(t, json.Unmarshal(out, &r))
		if !strings.Contains(findings(&r, x.topic, x.grade), x.found) {
			t.Errorf("%+v: %s", x, out)
		}
	}
}

func TestCheckReachTestsEachLink(t *testing.T) {
	t.Parallel()
	c := newLinked(t)
	c.start(1) // a daemon takes part on both links
	c.await(1, "an answer", func(*daemon.Status) bool { return true })
	for _, r := range reachAll(t, []*exec.Cmd{c.command(2, "check", "--reach", "--json", "--for", "1m"), c.command(3, "check", "--reach", "--json", "--for", "1m")}) {
		wantParts(t, findings(&r, "reach", doctor.Good)+findings(&r, "reach", doctor.Better), "1: ", "2: ")
		if r.bad() != nil || len(r.ReachLinks) != 2 || len(r.ReachLinks[1].Links) != 6 || r.ReachLinks[1].Hosts[1].Address.Addr() != c.link(1, 2).IPv4 {
			t.Errorf("%+v", r)
		}
	}
}

func TestCheckReachFindsWrongCables(t *testing.T) {
	t.Parallel()
	c := newLinked(t)
	c.start(1)
	c.await(1, "an answer", func(*daemon.Status) bool { return true })
	for host := 1; host <= 3; host++ {
		testenv.Must(t, c.link(host, 2).PlugInto(t.Context(), 1))
	}
	for _, r := range reachAll(t, []*exec.Cmd{c.command(2, "check", "--reach", "--json", "--for", "1m"), c.command(3, "check", "--reach", "--json", "--for", "1m")}) {
		if wantParts(t, findings(&r, "reach", doctor.Better), "the two links are in one switch"); r.bad() != nil {
			t.Errorf("one switch: %q", r.bad())
		}
	}
	testenv.Must(t, cmp.Or(c.link(1, 2).Plug(t.Context()), c.link(3, 1).PlugInto(t.Context(), 2)))
	// On a busy machine, a check may end before the daemon has answered.
	rig.Await(t, "check finds the crossed cables", func() error {
		r := reachAll(t, []*exec.Cmd{c.command(3, "check", "--reach", "--json", "--for", "1s")})[0]
		if strings.Contains(findings(&r, "reach", doctor.Better), "the cables of a host are crossed") {
			return nil
		}
		return fmt.Errorf("%+v", r)
	})
}

func TestBenchBreaksALink(t *testing.T) {
	testenv.Long(t)
	needLab(t)
	t.Parallel()
	for _, kill := range []string{"cable", "switch", "ifdown"} { // the timeout is long, so that a busy machine changes no configuration
		r := results(t, strings.Fields("bench --lab --json - --links 2 --rate 100 --duration 1s --detect 20s --kill "+kill)...)[0]
		if err := r.Wrong(); err != nil || r.Links != 2 || r.GapMS == 0 || len(r.PerHost) != 3 {
			t.Errorf("%v: %+v", err, r)
		}
	}
}
