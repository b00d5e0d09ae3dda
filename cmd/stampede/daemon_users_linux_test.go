package main

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

// TestCrowdOfAnotherUser: 1,000 programs of one user join a busy group and never read. A program of
// another user at the same daemon gets every message, the configuration does not change, and
// the daemon keeps to its memory.
func TestCrowdOfAnotherUser(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t)
	const clients, limit = 1000, 64 << 20
	at := testenv.FreePorts(t, "127.0.0.1", 2)
	cmd, file, socket := aDaemon(t, fmt.Sprintf("socket-mode = \"0666\"\nmax-user-clients = %d\nclient-memory = %d\n", clients, limit))
	for dir := filepath.Dir(socket); dir != os.TempDir(); dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	cluster := string(regexp.MustCompile(`test-\w+`).Find(text))
	cmd.Args = append(cmd.Args, "--bind", at[0].String(), "--peers", at[1].String(), "--detect", "10s")
	w := watch(t, cmd)
	w.await(t, "msg=ready")
	go w.end()
	other := serveDaemon(t, evs.Config{Cluster: cluster, ID: 2, Bind: at[1], Peers: []netip.AddrPort{at[0]}, FailureTimeout: 10 * time.Second}, daemon.ServerOptions{})
	succeeds(t, "wait", "--timeout", "5m", "--members", "2", "--socket", socket)

	group := evs.GroupNamed("busy")
	dial := func(socket string) *evs.Handle {
		h, err := evs.Dial(t.Context(), socket, evs.HandleOptions{})
		if err == nil {
			err = h.Join(t.Context(), group)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { h.Close() })
		return h
	}
	reader, sender := dial(socket), dial(other.socket)
	received := make(chan uint64, 100) // as many messages may be on their way
	go func() {
		defer close(received)
		events := reader.Events(t.Context())
		configurations := 0
		for e, err := range events {
			switch {
			case err != nil:
				return
			case e.Kind == evs.Deliver:
				received <- binary.LittleEndian.Uint64(e.Payload)
			default:
				if configurations++; configurations > 1 {
					t.Errorf("the configuration has changed: %+v", e.Config)
				}
			}
		}
	}()
	runtime.LockOSThread() // the kernel records the user of the thread
	become := func(uid int) {
		const same = ^uintptr(0)
		if _, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, same, uintptr(uid), same); errno != 0 {
			t.Fatal(errno)
		}
	}
	become(65534)
	for range clients {
		dial(socket)
	}
	become(0)
	runtime.UnlockOSThread()

	payload := make([]byte, 1000)
	const messages, window = 20_000, 50
	for k := range uint64(messages + window) {
		if k < messages {
			binary.LittleEndian.PutUint64(payload, k)
			if err := sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{group}, payload); err != nil {
				t.Fatal(err)
			}
		}
		if k >= window {
			if got, ok := <-received; got != k-window || !ok {
				t.Fatalf("message %d came as %d, %v", k-window, got, ok)
			}
		}
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	most, _ := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	t.Logf("the daemon took %d MB at most", most>>10)
	// Go's garbage collector lets memory grow, and more so if the machine is busy.
	if allowed := limit + clients*400<<10 + 50<<20; most<<10 > allowed {
		t.Errorf("it took %d bytes, more than %d", most<<10, allowed)
	}
}
