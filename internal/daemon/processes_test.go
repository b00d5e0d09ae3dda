//go:build unix

package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// roles are what this program can run as, in place of the tests: a process that can be killed.
var roles = map[string]func(socket string) error{"daemon": beDaemon, "flood": beFlood}

const roleVariable = "DAEMON_TEST_ROLE"

func TestMain(m *testing.M) {
	if role, socket, ok := strings.Cut(os.Getenv(roleVariable), ":"); ok {
		if err := roles[role](socket); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	os.Exit(testenv.Run(m))
}

// beDaemon runs a daemon until the process is killed.
func beDaemon(socket string) error {
	return Run(context.Background(), Options{
		Config: evs.Config{ID: 1, Cluster: socket}, Socket: socket, Mode: 0o600, UID: -1, GID: -1,
		Ready: func() { fmt.Println("ready") },
	})
}

// beFlood sends and receives until the process is killed.
func beFlood(socket string) error {
	h, err := evs.Dial(context.Background(), socket, evs.HandleOptions{})
	if err != nil {
		return err
	}
	if err := h.Join(context.Background(), group); err != nil {
		return err
	}
	go func() {
		for range h.Events(context.Background()) {
		}
	}()
	for k := 0; ; k++ {
		if err := h.McastJoined(context.Background(), evs.Agreed, fmt.Appendf(nil, "%d %d", h.ID(), k)); err != nil {
			return err
		}
		if k == 1000 {
			fmt.Println("ready")
		}
	}
}

// start starts this program in a role and waits until it is ready.
func start(t *testing.T, role, socket string) *exec.Cmd {
	t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), roleVariable+"="+role+":"+socket)
	c.Stderr = os.Stderr
	_, out := testenv.Pipes(t, c)
	t.Cleanup(func() { c.Process.Kill(); c.Wait() })
	line, err := out.ReadString('\n')
	if err != nil || line != "ready\n" {
		t.Fatalf("%s: %q, %v", role, line, err)
	}
	go io.Copy(io.Discard, out)
	return c
}

// TestKilledClients: of programs that are killed while they flood, the messages arrive without
// a gap up to some point, and nothing is left of them in the daemon.
func TestKilledClients(t *testing.T) {
	testenv.Real(t)
	rounds := 4
	if isLong() {
		rounds = 20
	}
	r := newRig(t, ServerOptions{})
	witness := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock}) // a flood lasts until this test gets to kill it
	before := countResources(t)
	ctx := testContext(t)
	seen := map[string]int{} // messages of each origin
	taken := make(chan struct{})
	go func() {
		defer close(taken)
		for e, err := range witness.Events(ctx) {
			if err != nil {
				t.Error(err)
				return
			}
			if e.Kind != evs.Deliver {
				continue
			}
			if len(e.Payload) == 0 { // the last one
				return
			}
			origin, number, _ := strings.Cut(string(e.Payload), " ")
			if number != fmt.Sprint(seen[origin]) {
				t.Errorf("of %s came %s behind %d messages", origin, number, seen[origin])
			}
			seen[origin]++
		}
	}()
	for range rounds {
		c := start(t, "flood", r.socket)
		c.Process.Kill()
		c.Wait()
	}
	eventually(t, "one client", func() bool { return r.s.Clients() == 1 })
	if err := witness.McastJoined(ctx, evs.Agreed, nil); err != nil {
		t.Error(err)
	}
	<-taken
	if len(seen) != rounds {
		t.Errorf("%d programs were heard of, not %d", len(seen), rounds)
	}
	before.checkRestored(t)
}

// TestKilledDaemon: when the daemon is killed, all calls of its clients return at once. They can
// connect to the next daemon.
func TestKilledDaemon(t *testing.T) {
	testenv.Real(t)
	socket := filepath.Join(t.TempDir(), "s")
	first := start(t, "daemon", socket)
	r := &rig{t: t, socket: socket}
	var hs []*evs.Handle
	for range 4 {
		hs = append(hs, r.dial(evs.HandleOptions{}))
	}
	flowing := make(chan struct{})
	var once sync.Once
	ends := make(chan error, 2*len(hs)+1)
	for i, h := range hs {
		go func() {
			for {
				err := h.McastJoined(context.Background(), evs.Agreed, make([]byte, 1000))
				if i == 0 && err == nil {
					_, err = h.McastConfirmed(context.Background(), evs.Agreed, []evs.Group{group}, make([]byte, 1000))
				}
				if err != nil {
					ends <- fmt.Errorf("sending: %w", err)
					return
				}
			}
		}()
		go func() {
			n := 0
			for _, err := range h.Events(context.Background()) {
				if err != nil {
					ends <- fmt.Errorf("receiving: %w", err)
					return
				}
				if n++; n == 1000 {
					once.Do(func() { close(flowing) })
				}
			}
		}()
	}
	go func() {
		var err error
		for err == nil {
			err = hs[1].Flush(context.Background())
		}
		ends <- fmt.Errorf("flushing: %w", err)
	}()
	<-flowing
	first.Process.Kill()
	for range cap(ends) {
		if err := <-ends; !errors.Is(err, evs.ErrClosed) {
			t.Error(err)
		}
	}
	first.Wait()
	start(t, "daemon", socket)
	for _, old := range hs {
		old.Close()
		r.dial(evs.HandleOptions{})
	}
}

// TestKeptPayloads: a program that keeps payloads for too long may read other bytes, and never
// crashes: not when the daemon is killed, nor when the handle is closed and collected.
func TestKeptPayloads(t *testing.T) {
	testenv.Real(t)
	socket := filepath.Join(t.TempDir(), "s")
	d := start(t, "daemon", socket)
	want := bytes.Repeat([]byte("text"), 10_000)
	var kept [][]byte
	closed := make(chan struct{})
	func() {
		h, err := evs.Dial(testContext(t), socket, evs.HandleOptions{})
		must(t, err)
		must(t, h.Join(testContext(t), group))
		events := make([]evs.Event, 4)
		for range 100 { // more than the shared memory holds
			must(t, h.McastJoined(testContext(t), evs.Agreed, want))
			n, err := h.Receive(testContext(t), events)
			must(t, err)
			for _, e := range events[:n] {
				kept = append(kept, e.Payload)
			}
		}
		last := kept[len(kept)-1]
		d.Process.Kill()
		d.Wait()
		if !bytes.Equal(last, want) {
			t.Error("a payload changed before the next receiving call")
		}
		if err := h.Flush(testContext(t)); !errors.Is(err, evs.ErrClosed) { // Close would wait only a second to learn that
			t.Errorf("the daemon was killed: %v", err)
		}
		if err := h.Close(); err == nil {
			t.Error("the daemon was killed, and Close does not say that messages may be lost")
		}
		runtime.AddCleanup(h, func(c chan struct{}) { close(c) }, closed)
	}()
	collected(t, "a closed handle", closed)
	runtime.GC()
	sum := 0
	for _, b := range kept {
		for _, c := range b {
			sum += int(c)
		}
	}
	t.Logf("%d payloads, sum %d", len(kept), sum)
}

// TestStop: a daemon that stops sends the accepted messages, tells its clients, and removes its
// socket.
func TestStop(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		socket := filepath.Join(t.TempDir(), "s")
		ctx, stop := context.WithCancel(testContext(t))
		done := running(t, ctx, socket)
		h := (&rig{t: t, socket: socket}).dial(evs.HandleOptions{})
		const n = 500
		for k := range n {
			if _, err := h.McastConfirmed(testContext(t), evs.Safe, []evs.Group{group}, []byte{byte(k)}); err != nil {
				t.Fatal(err)
			}
		}
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
		got := 0
		for e, err := range h.Events(testContext(t)) {
			if err != nil {
				if !errors.Is(err, evs.ErrClosed) || !strings.Contains(err.Error(), "the daemon has ended") {
					t.Error(err)
				}
				break
			}
			if e.Kind == evs.Deliver {
				got++
			}
		}
		if got != n {
			t.Errorf("%d of %d messages", got, n)
		}
		if _, err := os.Lstat(socket); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the socket: %v", err)
		}
		if _, err := evs.Dial(testContext(t), socket, evs.HandleOptions{}); err == nil {
			t.Error("somebody answers")
		}
	})
}

// When the operator's connection has ended, the daemon has freed its id and its socket.
func TestStartAfterStopCommand(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		socket := filepath.Join(t.TempDir(), "s")
		for range 20 {
			ctx, stop := context.WithCancel(testContext(t))
			done := running(t, ctx, socket)
			defer func() { stop(); must(t, <-done) }()
			c, err := DialControl(testContext(t), socket, "test")
			must(t, err)
			defer c.Close()
			if _, err := c.Command(testContext(t), "stop"); !errors.Is(err, ErrAbsent) {
				must(t, err)
			}
			must(t, c.WaitEnd(testContext(t)))
		}
	})
}

// TestStarts: the error of a daemon that cannot start names the step and gives advice. An unused
// socket is replaced.
func TestStarts(t *testing.T) {
	testenv.Real(t)
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	start(t, "daemon", socket)
	file := filepath.Join(dir, "file")
	must(t, os.WriteFile(file, []byte("precious"), 0o600))
	run := func(o Options) error {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		o.Ready = stop
		if o.Config.Cluster == "" {
			o.Config.Cluster = socket + "-2"
		}
		o.Mode, o.UID, o.GID = 0o640, -1, -1
		return Run(ctx, o)
	}
	for name, c := range map[string]struct {
		o    Options
		says []string
	}{
		"another daemon's socket": {Options{Socket: socket, Config: evs.Config{ID: 2}}, []string{"daemon: socket: ", "another daemon listens", "stop it"}},
		"a processor that runs":   {Options{Socket: socket + "2", Config: evs.Config{ID: 1, Cluster: socket}}, []string{"daemon: id: processor 1", "runs on this host already", fmt.Sprintf("of user %d has its name", os.Getuid()), "another id"}},
		"a file in the way":       {Options{Socket: file, Config: evs.Config{ID: 2}}, []string{"daemon: socket: ", "is not a socket", "choose another"}},
		"a directory in the way":  {Options{Socket: filepath.Join(file, "s"), Config: evs.Config{ID: 2}}, []string{"daemon: socket: ", "directory"}},
		"a path too long":         {Options{Socket: filepath.Join(dir, strings.Repeat("x", 200)), Config: evs.Config{ID: 2}}, []string{"daemon: socket: ", "107 bytes"}},
		"no id":                   {Options{Socket: socket + "2"}, []string{"daemon: settings: ", "ID"}},
		"an address of others":    {Options{Socket: socket + "2", Config: evs.Config{ID: 2, Insecure: true, Bind: netip.MustParseAddrPort("192.0.2.1:0")}}, []string{"daemon: join: ", "192.0.2.1"}},
	} {
		err := run(c.o)
		for _, s := range c.says {
			if err == nil || !strings.Contains(err.Error(), s) {
				t.Errorf("%s: %v, does not say %q", name, err, s)
			}
		}
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "precious" {
		t.Errorf("the file in the way: %q, %v", b, err)
	}
	stale := filepath.Join(dir, "stale")
	l := testenv.ListenUnix(t, stale)
	l.SetUnlinkOnClose(false)
	l.Close()
	if err := run(Options{Socket: stale, Config: evs.Config{ID: 2}}); err != nil {
		t.Errorf("a socket that nobody listens on: %v", err)
	}
}

// TestForeignUsers: users who may not connect get an error, from the kernel or the daemon.
func TestForeignUsers(t *testing.T) {
	testenv.Real(t)
	if os.Geteuid() != 0 {
		testenv.Skip(t, "needs root, to run a program as another user")
	}
	r := newRig(t, ServerOptions{Policy: Policy{Allow: Accounts{UIDs: []uint32{1}}}})
	for dir := r.socket; dir != "/"; dir = filepath.Dir(dir) { // the test's directories are for this user only
		if strings.HasPrefix(dir, os.TempDir()+"/") {
			os.Chmod(dir, 0o777)
		}
	}
	program, err := os.ReadFile(os.Args[0])
	must(t, err)
	own := filepath.Join(filepath.Dir(r.socket), "program") // where others may run it
	must(t, os.WriteFile(own, program, 0o755))
	rawClient := func(uid uint32) string {
		c := exec.Command(own)
		c.Env = append(os.Environ(), roleVariable+"=flood:"+r.socket)
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		var out strings.Builder
		c.Stdout, c.Stderr = &out, &out
		must(t, c.Start())
		c.Wait()
		return out.String()
	}
	must(t, os.Chmod(r.socket, 0o600))
	if s := rawClient(1); !strings.Contains(s, "permission denied") {
		t.Errorf("a socket that is the owner's alone: %q", s)
	}
	os.Chmod(r.socket, 0o666)
	if s := rawClient(2); !strings.Contains(s, "uid 2, gid 2 is not among those who may connect") {
		t.Errorf("%q", s)
	}
}
