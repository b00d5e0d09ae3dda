package daemon

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// rawClientOf connects as another user.
func (r *rig) rawClientOf(uid int) (s *rawClient) {
	r.t.Helper()
	r.as(uid, func() { s = r.rawClient() })
	return s
}

// as lets f connect as another user. The kernel records the user of the thread.
func (r *rig) as(uid int, f func()) {
	r.t.Helper()
	runtime.LockOSThread()
	become := func(uid int) {
		const same = ^uintptr(0)
		if _, _, errno := syscall.RawSyscall(unix.SYS_SETRESUID, same, uintptr(uid), same); errno != 0 {
			r.t.Fatal(errno) // the thread ends with the test, and not as another user
		}
	}
	become(uid)
	f()
	become(0)
	runtime.UnlockOSThread()
}

// openToAll lets all users connect.
func (r *rig) openToAll() {
	dir := filepath.Dir(r.socket)
	for path, mode := range map[string]os.FileMode{r.socket: 0o666, dir: 0o755, filepath.Dir(dir): 0o755} {
		must(r.t, os.Chmod(path, mode))
	}
}

// TestPlacesForOthers: one user cannot take the places of others, neither with clients nor with
// connections that say nothing.
func TestPlacesForOthers(t *testing.T) {
	testenv.NeedRoot(t)
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Policy: Policy{MaxClients: 8}})
		r.openToAll()
		const greedy, modest = 65533, 65534
		for i := range 5 {
			want := ipc.StatusOK
			if i == 4 {
				want = ipc.StatusTooManyClients
			}
			if a := r.rawClientOf(greedy).hello(0); a.Status != want {
				t.Fatalf("client %d: %v, %s", i, a.Status, a.Body)
			}
		}
		refused := r.s.counters.Busy.Load()
		for r.s.counters.Busy.Load() == refused {
			r.rawClientOf(greedy)
		}
		for i := range 4 {
			if a := r.rawClientOf(modest).hello(0); a.Status != ipc.StatusOK {
				t.Fatalf("client %d of another user: %v, %s", i, a.Status, a.Body)
			}
		}
	})
}

// TestOperatorsCanConnect: operators can connect when other users have all connections.
func TestOperatorsCanConnect(t *testing.T) {
	testenv.NeedRoot(t)
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{Policy: Policy{MaxClients: 1, MaxUserClients: 1 + extraConnections}})
		r.openToAll()
		for i := range 1 + extraConnections {
			if a := r.rawClientOf(65534).hello(ipc.FlagControl); a.Status != ipc.StatusOK {
				t.Fatalf("connection %d: %+v", i, a)
			}
		}
		if a := r.rawClientOf(65534).readAnswer(); a.Status != ipc.StatusTooManyClients {
			t.Errorf("one too many: %+v", a)
		}
		for i := range extraConnections {
			if a := r.rawClient().hello(ipc.FlagControl); a.Status != ipc.StatusOK {
				t.Fatalf("operator %d: %+v", i, a)
			}
		}
		if a := r.rawClient().readAnswer(); a.Status != ipc.StatusTooManyClients {
			t.Errorf("one operator too many: %+v", a)
		}
	})
}

func TestAdminSocketRefusesOtherUsersAtAnyMode(t *testing.T) {
	testenv.NeedRoot(t)
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{embedded: true})
		r.openToAll()
		if a := r.rawClientOf(65534).readAnswer(); a.Status != ipc.StatusDenied {
			t.Errorf("another user got %v: %s", a.Status, a.Body)
		}
	})
}
