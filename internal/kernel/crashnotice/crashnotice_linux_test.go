package crashnotice_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// These tests use package evs. They are here because the switch holds for the whole test program.
func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], []string{"victim"}) {
		evs.EnableCrashNotice() // only a child that has its parent's arguments gets here
		runVictim()
	}
	if len(os.Args) == 4 && os.Args[1] == "wrapped" {
		wrap(os.Args[2], os.Args[3])
		evs.EnableCrashNotice()
		fmt.Fprintln(os.Stderr, "a victim runs")
		runVictim()
	}
	evs.EnableCrashNotice()
	os.Exit(m.Run())
}

// wrap acts like a wrapper for crash reports: it runs the program again, and returns only there. The inner program
// inherits only the environment, or only the descriptors. Its standard error is appended to the file log.
func wrap(inherited, log string) {
	if os.Getenv("WRAPPED") != "" {
		os.Unsetenv("WRAPPED")
		return
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = []string{"WRAPPED=1"}
	if inherited == "environment" {
		cmd.Env = append(os.Environ(), cmd.Env...)
		cmd.ExtraFiles = make([]*os.File, 40) // closes these descriptors
	}
	cmd.Stdin = os.Stdin
	cmd.Stderr, _ = os.OpenFile(log, os.O_WRONLY|os.O_APPEND, 0)
	cmd.Run()
	os.Exit(0)
}

// settings are those fields of evs.Config in which the tests differ.
type settings struct {
	ID              evs.ProcessorID
	Bind, Multicast netip.AddrPort
	Peers           []netip.AddrPort
	Links           []evs.Link
	Portable        bool
}

// config has a failure timeout that is longer than any test waits.
func (s settings) config() evs.Config {
	c := evs.Config{
		ID: s.ID, Bind: s.Bind, Multicast: s.Multicast, Peers: s.Peers, Links: s.Links,
		Secret: []byte("the first secret of this test"), FailureTimeout: 10 * time.Minute, Logger: slog.Default(),
	}
	c.Protocol.BeaconInterval = 50 * time.Millisecond
	if s.Portable {
		c.Socket.Kind = evs.SocketPortable
	}
	return c
}

// order is what a victim reads from its standard input. All but Start apply to its last processor.
type order struct {
	Start, SetLinks *settings
	SetSecret       []byte
	Panic           bool
}

func runVictim() {
	var p *evs.Processor
	for in := json.NewDecoder(os.Stdin); ; {
		var o order
		err := in.Decode(&o)
		switch {
		case o.Start != nil:
			if p, err = evs.New(o.Start.config()); err == nil {
				err = p.Start(context.Background())
			}
		case o.SetLinks != nil:
			err = p.SetLinks(context.Background(), o.SetLinks.config())
		case o.SetSecret != nil:
			_, err = p.SetSecret(o.SetSecret)
		case o.Panic:
			panic("as ordered")
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}

// cluster is a survivor in this process, and the other processors in one victim process.
type cluster struct {
	t        *testing.T
	survivor *evs.Processor
	victim   *rig.Process
	orders   *json.Encoder
	children []int // process ids of the victim's children
}

// unicast returns the settings of n processors.
func unicast(t *testing.T, host string, n int) (all []settings) {
	testenv.Real(t)
	ports := testenv.FreePorts(t, host, n)
	for i, own := range ports {
		all = append(all, settings{ID: evs.ProcessorID(i + 1), Bind: own, Peers: ports})
	}
	return all
}

func start(t *testing.T, s settings) *evs.Processor {
	c := s.config()
	c.Logger = slog.New(slog.DiscardHandler)
	p, err := evs.New(c)
	testenv.Must(t, err)
	t.Cleanup(func() { p.Close() })
	testenv.Must(t, p.Start(t.Context()))
	return p
}

// startCluster returns when all are in one configuration, and the victim's children are ready.
func startCluster(t *testing.T, all []settings) *cluster {
	cmd := exec.Command(os.Args[0], "victim")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	testenv.Must(t, err)
	c := &cluster{t: t, survivor: start(t, all[0]), victim: rig.Spawn(t, cmd), orders: json.NewEncoder(in)}
	for _, s := range all[1:] {
		c.tell(order{Start: &s})
	}
	awaitMembers(t, c.survivor, len(all))
	c.victim.Await(t, fmt.Sprintf(`(?s)(kind=regular[^\n]* members=%d.*){%d}`, len(all), len(all)-1)) // once for each processor
	rig.Until(t, "each processor has a child", func() bool {
		c.children = childrenOf(c.victim.Pid)
		return len(c.children) == len(all)-1
	})
	return c
}

func (c *cluster) tell(o order) { testenv.Must(c.t, c.orders.Encode(o)) }

// awaitNotice waits until the survivor is alone, and the victim's children have ended.
func (c *cluster) awaitNotice() {
	awaitMembers(c.t, c.survivor, 1)
	rig.Until(c.t, "the children have ended", func() bool {
		return !slices.ContainsFunc(c.children, func(pid int) bool { return parentOf(pid) != 0 })
	})
}

func (c *cluster) kill() {
	c.victim.Stop(c.t, os.Kill)
	c.awaitNotice()
}

func awaitMembers(t *testing.T, p *evs.Processor, n int) {
	t.Helper()
	rig.Until(t, fmt.Sprint("there are ", n, " members"), func() bool { return p.Stats().Present == n })
}

// parentOf returns the parent of a child that is ready to send a notice, or else 0.
func parentOf(pid int) (parent int) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	var state string
	fmt.Sscanf(string(stat), "%d (crash-notice) %s %d", &pid, &state, &parent)
	if state == "Z" {
		return 0
	}
	return parent
}

func childrenOf(parent int) (pids []int) {
	names, _ := filepath.Glob("/proc/[0-9]*")
	for _, name := range names {
		if pid, _ := strconv.Atoi(filepath.Base(name)); parentOf(pid) == parent {
			pids = append(pids, pid)
		}
	}
	return pids
}

func TestEachKindOfDeathIsNoticed(t *testing.T) {
	for name, die := range map[string]func(*cluster){
		"panic":         func(c *cluster) { c.tell(order{Panic: true}) },
		"process group": func(c *cluster) { syscall.Kill(-c.victim.Pid, syscall.SIGKILL) },
		"SIGTERM to all": func(c *cluster) {
			syscall.Kill(c.children[0], syscall.SIGTERM)
			c.victim.Signal(syscall.SIGTERM)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, unicast(t, "127.0.0.1", 2))
			die(c)
			c.awaitNotice()
		})
	}
}

func TestNoticeArrivesOnEachKindOfNetwork(t *testing.T) {
	t.Run("IPv6", func(t *testing.T) { startCluster(t, unicast(t, "::1", 2)).kill() })
	t.Run("multicast, two processors in the victim, one portable", func(t *testing.T) {
		all := unicast(t, "127.0.0.1", 4)
		for i := range all {
			all[i].Peers = nil
			all[i].Multicast = netip.AddrPortFrom(netip.MustParseAddr("239.77.1.1"), all[3].Bind.Port())
		}
		all[2].Portable = true
		startCluster(t, all[:3]).kill()
	})
}

func TestNoticeFollowsTheKey(t *testing.T) {
	c := startCluster(t, unicast(t, "127.0.0.1", 2))
	secret := []byte("the second secret of this test")
	c.tell(order{SetSecret: secret})
	id, err := c.survivor.SetSecret(secret)
	testenv.Must(t, err)
	rig.Until(t, "only the new key is valid", func() bool {
		members, err := c.survivor.Keys(t.Context())
		testenv.Must(t, err)
		return !slices.ContainsFunc(members, func(m evs.MemberKeys) bool { return !slices.Equal(m.Keys, []string{id}) })
	})
	c.kill()
}

func TestRemovedLinkIsReleasedAndTheOtherCarriesTheNotice(t *testing.T) {
	all, second := unicast(t, "127.0.0.1", 2), unicast(t, "127.0.1.2", 2)
	for i := range all {
		all[i].Links = []evs.Link{{Bind: second[i].Bind}}
		all[i].Peers = slices.Concat(all[i].Peers, second[i].Peers)
	}
	c := startCluster(t, all)
	c.tell(order{SetLinks: &second[1]})
	rig.Await(t, "the port is free", func() error {
		conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(all[1].Bind))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	c.kill()
}

func TestStoppedProcessCausesNoNotice(t *testing.T) {
	c := startCluster(t, unicast(t, "127.0.0.1", 2))
	c.victim.Signal(syscall.SIGSTOP)
	time.Sleep(100 * time.Millisecond)
	if c.survivor.Stats().Present != 2 || parentOf(c.children[0]) == 0 {
		t.Error("the child has sent its notice")
	}
	c.kill()
}

func TestDeadChildCausesOneWarning(t *testing.T) {
	testenv.NotShort(t)
	all := unicast(t, "127.0.0.1", 3)
	c := startCluster(t, all[:2])
	syscall.Kill(c.children[0], syscall.SIGKILL)
	c.victim.Await(t, "WARN no crash notice.*killed")
	start(t, all[2]) // a new configuration would renew the notice
	c.victim.Await(t, "members=3")
	if n := strings.Count(c.victim.Log(t), "no crash notice"); n != 1 {
		t.Errorf("%d warnings, want 1", n)
	}
}

func TestAbortSendsTheNoticeAndEndsTheChild(t *testing.T) {
	all := unicast(t, "127.0.0.1", 2)
	survivor, victim := start(t, all[0]), start(t, all[1])
	awaitMembers(t, survivor, 2)
	rig.Until(t, "both have a child", func() bool { return len(childrenOf(os.Getpid())) == 2 })
	friend.Of(victim).Abort()
	awaitMembers(t, survivor, 1)
	rig.Until(t, "one child is left", func() bool { return len(childrenOf(os.Getpid())) == 1 })
	if trouble := survivor.Stats().Others[0].Trouble; trouble != "" {
		t.Errorf("the status says %q, and after a timeout nothing", trouble)
	}
}

func TestDescendantOfTheChildBecomesNoProcessor(t *testing.T) {
	testenv.NotShort(t)
	for _, inherited := range []string{"environment", "descriptors"} {
		t.Run(inherited, func(t *testing.T) {
			own := unicast(t, "127.0.0.1", 1)[0]
			path := testenv.TempFile(t, "log", "")
			cmd := exec.Command(os.Args[0], "wrapped", inherited, path)
			in, err := cmd.StdinPipe()
			testenv.Must(t, err)
			defer in.Close() // ends the inner program
			rig.Spawn(t, cmd)
			testenv.Must(t, json.NewEncoder(in).Encode(order{Start: &own}))
			var text []byte
			rig.Until(t, "the victim has warned", func() bool {
				text, _ = os.ReadFile(path)
				return strings.Contains(string(text), "WARN no crash notice")
			})
			if strings.Count(string(text), "a victim runs") != 1 || !regexp.MustCompile(`WARN.*before any wrapper`).Match(text) {
				t.Errorf("want one victim, and a warning with the cure:\n%s", text)
			}
		})
	}
}

// The init functions that run before those of package crashnotice see the arguments that the kernel shows.
func TestChildHasTheArgumentsFromItsStart(t *testing.T) {
	c := startCluster(t, unicast(t, "127.0.0.1", 2))
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", c.children[0]))
	if want := "crash-notice\x00victim\x00"; string(line) != want {
		t.Errorf("the child has the arguments %q (%v), want %q", line, err, want)
	}
}

// A child that is not reaped when the program calls syscall.Exec stays a zombie.
func TestChildIsReapedWhenTheProcessorHasEnded(t *testing.T) {
	for name, end := range map[string]func(p *evs.Processor, child int){
		"Leave": func(p *evs.Processor, _ int) { p.Leave(t.Context()) },
		"Close with a stopped child": func(p *evs.Processor, child int) {
			syscall.Kill(child, syscall.SIGSTOP)
			p.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := start(t, unicast(t, "127.0.0.1", 1)[0])
			rig.Until(t, "it has a child", func() bool { return len(childrenOf(os.Getpid())) == 1 })
			child := childrenOf(os.Getpid())[0]
			began := time.Now()
			end(p, child)
			gaveUp := time.Since(began) >= time.Second // the processor waits no longer, as may happen on a busy machine
			if syscall.Kill(child, 0) == nil && !gaveUp {
				t.Error("the child still exists")
			}
		})
	}
}

func TestRestartWaitsForThePort(t *testing.T) {
	s := unicast(t, "127.0.0.1", 1)[0]
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.Bind))
	testenv.Must(t, err)
	time.AfterFunc(20*time.Millisecond, func() { conn.Close() })
	start(t, s)
}

func TestSimulatedCrashStaysSilent(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		survivor, err := evs.New(c.Config(1))
		testenv.Must(t, err)
		defer survivor.Close()
		testenv.Must(t, survivor.Start(t.Context()))
		c.Handle(2)
		awaitMembers(t, survivor, 2)
		c.Crash(2)
		time.Sleep(evs.DefaultFailureTimeout * 2 / 3)
		if survivor.Stats().Present != 2 {
			t.Error("the crash was noticed before the timeout")
		}
	})
}
