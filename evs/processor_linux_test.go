package evs_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// ofThread is what the calling thread may run on.
func ofThread(t *testing.T) (set unix.CPUSet) {
	t.Helper()
	must(t, unix.SchedGetaffinity(0, &set))
	return set
}

func firstOf(set *unix.CPUSet) int {
	for n := 0; ; n++ {
		if set.IsSet(n) {
			return n
		}
	}
}

// What is served runs on the loop's thread: it is on the one CPU that was given,
// at every event, and nothing else of the process is tied to it afterwards.
func TestTheLoopStaysOnItsCPU(t *testing.T) {
	testenv.Real(t)
	allowed := ofThread(t)
	cpu := firstOf(&allowed)
	p, h := startHandle(t, evs.Config{ID: 1, Socket: evs.Socket{CPUs: []int{cpu}}}, evs.Group{1})
	const events = 100
	thread, seen := 0, 0
	err := h.Serve(testContext(t), func(e []evs.Event) error {
		set := ofThread(t)
		if set.Count() != 1 || !set.IsSet(cpu) {
			t.Errorf("the loop may run on %d CPUs", set.Count())
		}
		if id := unix.Gettid(); thread != 0 && id != thread {
			t.Errorf("the loop has moved from thread %d to %d", thread, id)
		} else {
			thread = id
		}
		if seen += len(e); seen >= events {
			return evs.ErrClosed
		}
		err := h.TryMcastJoined(evs.Agreed, []byte("x"))
		return err
	})
	if err != evs.ErrClosed {
		t.Error(err)
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	var now unix.CPUSet
	if err := unix.SchedGetaffinity(thread, &now); err == nil && now != allowed { // it may have ended
		t.Errorf("the thread was left with %d CPUs of %d", now.Count(), allowed.Count())
	}
}

// readable polls a descriptor for so many milliseconds.
func readable(t *testing.T, conn syscall.RawConn, ms int) (yes bool) {
	t.Helper()
	err := conn.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, ms)
		for err == unix.EINTR {
			n, err = unix.Poll(fds, ms)
		}
		yes = n == 1
	})
	must(t, err)
	return yes
}

// TestManyDial: Dial waits when more programs are connecting than the system lets wait.
func TestManyDial(t *testing.T) {
	testenv.Real(t)
	path := filepath.Join(t.TempDir(), "s")
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	must(t, err)
	must(t, errors.Join(syscall.Bind(fd, &syscall.SockaddrUnix{Name: path}), syscall.Listen(fd, 0)))
	f := os.NewFile(uintptr(fd), path)
	l, err := net.FileListener(f)
	f.Close()
	must(t, err)
	defer l.Close()
	first, err := net.Dial("unix", path) // nobody else can wait now
	must(t, err)
	defer first.Close()
	ctx, cancel := context.WithTimeout(testContext(t), 10*time.Millisecond)
	defer cancel()
	if _, err := evs.Dial(ctx, path, evs.HandleOptions{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if c, err := l.Accept(); err == nil {
		c.Close()
	}
	const n = 5
	refused := make(chan error, n)
	for range n {
		go func() {
			_, err := evs.Dial(testContext(t), path, evs.HandleOptions{})
			refused <- err
		}()
	}
	for range n {
		c, err := l.Accept()
		must(t, err)
		c.Close()
		if err := <-refused; !errors.Is(err, evs.ErrClosed) { // the daemon has ended the connection
			t.Fatal(err)
		}
	}
}
