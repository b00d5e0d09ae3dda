//go:build unix

package daemon

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// TestSocketHasItsMode: the socket has its permissions from the first moment on.
func TestSocketHasItsMode(t *testing.T) {
	testenv.Real(t)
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
		must(t, err)
		l.Close()
	}
	close(stop)
	wg.Wait()
}

// A program that connects while the socket gets its group is told to try again. Anybody else gets no connection.
func TestSocketListensOnlyWithItsGroupAndMode(t *testing.T) {
	testenv.Real(t)
	o := &Options{Socket: filepath.Join(t.TempDir(), "s"), Mode: 0o660, UID: -1, GID: os.Getegid()}
	mode := func() os.FileMode {
		info, err := os.Lstat(o.Socket)
		must(t, err)
		return info.Mode().Perm()
	}
	file, err := bind(o)
	must(t, err)
	defer file.Close()
	if _, err := evs.Dial(testContext(t), o.Socket, evs.HandleOptions{}); !evs.Temporary(err) || mode()&0o002 == 0 {
		t.Errorf("before the socket has its group, it has mode %o, and Dial returns %v", mode(), err)
	}
	l, err := listenOn(file, o)
	must(t, err)
	defer l.Close()
	if checkUnused(o.Socket) == nil || mode() != o.Mode {
		t.Errorf("the socket does not listen, or has mode %o", mode())
	}
}

// TestSocketIsMadeAgain: after somebody has removed the directory of the socket, programs can
// connect again, and those that were connected do not notice.
//
// No parallel test may call listen: the umask that it sets for a moment would spoil the directories of other tests.
func TestSocketIsMadeAgain(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(testContext(t))
		socket := filepath.Join(t.TempDir(), "d", "s")
		ended := running(t, ctx, socket)
		before, err := evs.Dial(testContext(t), socket, evs.HandleOptions{})
		must(t, err)
		defer before.Close()
		for range 2 {
			must(t, os.RemoveAll(filepath.Dir(socket)))
			time.Sleep(time.Second - 1)
			if _, err := os.Lstat(socket); err == nil {
				t.Error("the daemon looks for its socket more than once a second")
			}
			synctest.Sleep(time.Nanosecond)
			after, err := evs.Dial(testContext(t), socket, evs.HandleOptions{})
			must(t, err)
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
	})
}
