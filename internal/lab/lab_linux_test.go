package lab

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// makeAndWait makes this binary, started again by a test, make a lab, print
// its namespaces and wait to be killed.
const makeAndWait = "LAB_TEST_MAKE_AND_WAIT"

func TestMain(m *testing.M) {
	if os.Getenv(beRadio) != "" {
		if err := radioMain(); err != nil {
			fmt.Fprintln(os.Stderr, "radio:", err)
			os.Exit(1)
		}
		return
	}
	if os.Getenv(beClock) != "" {
		clockMain()
		return
	}
	if os.Getenv(makeAndWait) == "" {
		os.Exit(m.Run())
	}
	l, err := New(context.Background(), 2)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println(strings.Join(l.names, " "))
	time.Sleep(time.Hour)
	l.Close()
}

func newLab(t *testing.T, hosts int) *Lab {
	t.Helper()
	l, err := New(t.Context(), hosts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

func exists(name string) bool {
	_, err := os.Lstat(namespaces + name)
	return err == nil
}

// reach waits until the host gets an answer from an address. The bridge forwards what a host sends a moment after the
// interface is up, which can be long on a busy machine.
func (h *Host) reach(t *testing.T, address string) {
	t.Helper()
	// 1452 bytes and the headers of IPv6 and ICMP fill the MTU.
	testenv.Output(t, h.Command(t.Context(), "ping", "-c1", "-w60", "-s1452", address))
}

func TestHostsReachEachOther(t *testing.T) {
	testenv.NeedLab(t, "ping")
	l := newLab(t, 3)
	for _, from := range l.Hosts {
		for _, to := range l.Hosts {
			for _, address := range []string{to.IPv4.String(), to.IPv6.String()} {
				from.reach(t, address)
			}
		}
	}
}

func TestHostHasNothingButItsOwnLinks(t *testing.T) {
	testenv.NeedLab(t)
	l := newLab(t, 1)
	out := testenv.Output(t, l.Hosts[0].Command(t.Context(), "ip", "-brief", "link"))
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 2 || !strings.HasPrefix(lines[0], "lo ") || !strings.HasPrefix(lines[1], Interface+"@") {
		t.Errorf("links of a host:\n%s", out)
	}
}

func TestCloseKillsAndRemoves(t *testing.T) {
	testenv.NeedLab(t)
	l := newLab(t, 2)
	stays := l.Hosts[1].Command(context.Background(), "cat")
	testenv.Pipes(t, stays) // its input stays open: only a kill ends it
	for _, name := range l.names {
		if !exists(name) {
			t.Errorf("namespace %s was not made", name)
		}
	}
	for range 2 {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
	if err := stays.Wait(); err == nil {
		t.Error("a process on a host ended by itself")
	}
	for _, name := range l.names {
		if exists(name) {
			t.Errorf("namespace %s is still there", name)
		}
	}
}

func TestCloseKillsWhatIsForkedMeanwhile(t *testing.T) {
	testenv.NeedLab(t)
	l := newLab(t, 1)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	parent := l.Hosts[0].Command(t.Context(), "sh", "-c", "for i in $(seq 500); do sleep 120 & echo; done; wait")
	parent.Stdout = w
	err = parent.Start()
	w.Close()
	if err != nil {
		t.Fatal(err)
	}
	r.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := r.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadAll(r); err != nil { // each child holds the pipe open
		t.Errorf("a child outlived the lab: %v", err)
	}
	parent.Wait()
}

func TestCancelledNewLeavesNothing(t *testing.T) {
	testenv.NeedLab(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := New(ctx, 2); err == nil {
		t.Fatal("made a lab under a cancelled context")
	}
	left, _ := filepath.Glob(namespaces + fmt.Sprintf("%s%d-*", namePrefix, os.Getpid()))
	if len(left) > 0 {
		t.Errorf("left %s", left)
	}
}

func TestKilledMakerLeavesNothing(t *testing.T) {
	testenv.NeedLab(t)
	out, names := startMaker(t)
	// The reaper shares the maker's standard error: the end of the output is
	// the end of both.
	if rest, err := io.ReadAll(out); err != nil || len(rest) > 0 {
		t.Errorf("maker and reaper said %q, %v", rest, err)
	}
	for _, name := range names {
		if exists(name) {
			t.Errorf("namespace %s outlived its maker and reaper", name)
		}
	}
}

// startMaker starts a process that makes a lab, and kills it. What it returns
// first ends when the process and its reaper have.
func startMaker(t *testing.T) (out io.Reader, names []string) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), makeAndWait+"=1")
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	lines := bufio.NewReader(r)
	line, err := lines.ReadString('\n')
	if err != nil {
		t.Fatalf("maker: %v", err)
	}
	names = strings.Fields(line)
	if len(names) != 3 || !exists(names[0]) {
		t.Fatalf("maker made no lab: %s", line)
	}
	cmd.Process.Kill()
	cmd.Wait()
	return lines, names
}

func TestNewRemovesLabsOfTheDead(t *testing.T) {
	testenv.NeedLab(t)
	dead := exec.Command("true")
	must(t, dead.Start())
	stale := namespace(dead.Process.Pid, 1, 0)
	foreign := "not-" + stale
	for _, name := range []string{stale, foreign} {
		testenv.Output(t, exec.Command("ip", "netns", "add", name))
	}
	must(t, dead.Wait()) // not earlier: the tests of other packages would remove the namespace while it is being made
	t.Cleanup(func() { exec.Command("ip", "netns", "del", foreign).Run() })
	other := newLab(t, 1) // of a live maker
	newLab(t, 1)
	if exists(stale) {
		t.Error("the lab of a dead maker is still there")
	}
	if !exists(foreign) || !exists(other.names[0]) {
		t.Error("removed what was not a dead maker's lab")
	}
}

func TestBridgesBypassNetfilter(t *testing.T) {
	const setting = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	before, err := os.ReadFile(setting)
	if err != nil || unix.Access(setting, unix.W_OK) != nil {
		t.Skip("the bridges' netfilter is missing, or cannot be changed")
	}
	bridges := Host{Namespace: newLab(t, 1).names[0]}
	var inLab []byte
	must(t, bridges.Enter(func() { inLab, _ = os.ReadFile(setting) }))
	if after, _ := os.ReadFile(setting); string(inLab) != "0\n" || string(after) != string(before) {
		t.Errorf("the lab has %q; the machine had %q, and has %q", inLab, before, after)
	}
}
