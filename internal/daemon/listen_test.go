//go:build unix

package daemon

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"stampede/evs"
)

// TestSocketHasItsMode: the socket has its permissions from the first moment on.
func TestSocketHasItsMode(t *testing.T) {
	const mode = 0o640
	path := filepath.Join(t.TempDir(), "s")
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			if info, err := os.Lstat(path); err == nil && info.Mode().Perm() != mode {
				t.Errorf("mode %o", info.Mode().Perm())
				return
			}
		}
	})
	for range 1000 {
		l, err := listen(&Options{Socket: path, Mode: mode, UID: -1, GID: -1})
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
	close(stop)
	wg.Wait()
}

// TestSocketIsMadeAgain: after somebody has removed the directory of the socket, programs can
// connect again, and those that were connected do not notice.
//
// No parallel test may call listen: the umask that it sets for a moment would spoil the directories of other tests.
func TestSocketIsMadeAgain(t *testing.T) {
	setUntilEnd(t, &socketCheckInterval, 10*time.Millisecond)
	ctx, stop := context.WithCancel(testContext(t))
	socket := filepath.Join(t.TempDir(), "d", "s")
	removed := []string{filepath.Join(t.TempDir(), "d"), filepath.Join(t.TempDir(), "d")}
	ended := running(t, ctx, socket)
	before, err := evs.Dial(testContext(t), socket, evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer before.Close()
	for _, to := range removed {
		if err := os.Rename(filepath.Dir(socket), to); err != nil { // RemoveAll could meet the new socket
			t.Fatal(err)
		}
		var after *evs.Handle
		eventually(t, "a new socket", func() bool { // the file is there a moment before the daemon listens
			after, err = evs.Dial(testContext(t), socket, evs.HandleOptions{})
			return err == nil
		})
		for _, h := range []*evs.Handle{before, after} {
			if err := h.Join(testContext(t), group); err != nil {
				t.Error(err)
			}
		}
		after.Close()
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(socket); err == nil {
		t.Error("the socket is left over")
	}
}
