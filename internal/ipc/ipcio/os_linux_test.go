package ipcio

import (
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/internal/ipc"
	"stampede/internal/testkit/testenv"
)

// TestMemoryKeepsItsSize: the other process cannot resize or seal the file, which would kill this one.
func TestMemoryKeepsItsSize(t *testing.T) {
	m, f, err := CreateMemory(1<<12, 1<<12)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	defer f.Close()
	for _, size := range []int64{0, 1, 1 << 17} {
		if err := f.Truncate(size); !errors.Is(err, unix.EPERM) {
			t.Errorf("it can have %d bytes: %v", size, err)
		}
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_FUTURE_WRITE); err == nil {
		t.Error("it can be sealed once more")
	}
}

// TestInvalidMemory: memory is refused if it could be shortened, or if its rings do not fit.
func TestInvalidMemory(t *testing.T) {
	fd, err := unix.MemfdCreate("test", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		t.Fatal(err)
	}
	unsealed := os.NewFile(uintptr(fd), "unsealed")
	ordinary, err1 := os.Create(t.TempDir() + "/file")
	short, err2 := createSealed(100)
	if err := errors.Join(err1, err2, unsealed.Truncate(1<<16)); err != nil {
		t.Fatal(err)
	}
	files := []*os.File{unsealed, ordinary, short}
	for _, size := range []uint32{3, 1 << 13, 1 << 31} {
		m, f, err := CreateMemory(1<<12, 1<<12)
		if err != nil {
			t.Fatal(err)
		}
		m.word(ipc.EventSizeAt).Store(size)
		m.Close()
		files = append(files, f)
	}
	for i, f := range files {
		if _, err := MapMemory(f); err == nil {
			t.Errorf("file %d was mapped", i)
		}
		f.Close()
	}
}

// ringEnds returns both ends of a ring, in mappings of their own.
func ringEnds(t *testing.T, size uint32) (w *RingWriter, r *RingReader, closeBoth func()) {
	daemon, f, err := CreateMemory(0, size)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	program, err := MapMemory(f)
	if err != nil {
		t.Fatal(err)
	}
	_, w = daemon.DaemonSide()
	_, r = program.ProgramSide()
	return w, r, func() { program.Close(); daemon.Close() }
}

// TestRing: bytes arrive in order, also when positions pass 2³², and a side that sleeps gets one doorbell.
func TestRing(t *testing.T) {
	const size, start = 64, 1<<32 - 1000
	w, r, closeBoth := ringEnds(t, size)
	defer closeBoth()
	w.at, r.granted = start, start
	r.at.Store(start)
	r.Grant(size)
	w.Publish()
	random := rand.New(rand.NewPCG(1, 2))
	var written, read []byte
	for len(read) < 10_000 {
		b := make([]byte, 1+random.IntN(2*size))
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		empty := len(written) == len(read)
		if r.PrepareSleep() != empty {
			t.Fatalf("the reader may sleep: %v, with %d bytes unread", !empty, len(written)-len(read))
		}
		n := copy(w.Reserve(len(b)), b)
		if n == 0 {
			n, _ = w.Write(b)
		}
		if want := min(len(b), size-len(written)+len(read)); n != want {
			t.Fatalf("%d bytes were written, want %d", n, want)
		}
		written = append(written, b[:n]...)
		if full := len(written)-len(read) == size; w.Publish() != empty || w.Publish() || w.PrepareSleep() != full {
			t.Fatalf("wrong doorbells for the reader, or a wrong sleep of the writer; the ring is full: %v", full)
		}
		b, err := r.Take(1 + random.IntN(size))
		if read = append(read, b...); err != nil || !r.Grant(size) || r.Grant(size) {
			t.Fatalf("wrong doorbells for the writer, or an error: %v", err)
		}
	}
	if !slices.Equal(read, written[:len(read)]) {
		t.Error("other bytes have arrived")
	}
}

// A program that has kept bytes of a ring reads something, and never crashes. The addresses are
// used again, so that connections that come and go do not use them up.
func TestBytesThatWereKept(t *testing.T) {
	var kept [][]byte
	addresses := map[*byte]bool{}
	for range 100 {
		w, r, closeBoth := ringEnds(t, 1<<16)
		w.Write([]byte("the text"))
		w.Publish()
		b, err := r.Take(100)
		if err != nil || string(b) != "the text" {
			t.Fatalf("%q, %v", b, err)
		}
		kept = append(kept, b)
		addresses[&b[0]] = true
		closeBoth()
	}
	for _, b := range kept {
		if string(b) != "\x00\x00\x00\x00\x00\x00\x00\x00" {
			t.Errorf("%q", b)
		}
	}
	if len(addresses) != 1 {
		t.Errorf("%d addresses for one reader at a time", len(addresses))
	}
}

// TestGroupMemory: the limit of a group above counts too, in both versions of control groups.
func TestGroupMemory(t *testing.T) {
	root := t.TempDir()
	for path, text := range map[string]string{"a/b/memory.max": "max\n", "a/memory.max": "3000\n", "memory/memory.limit_in_bytes": "2000\n", "memory/c/memory.limit_in_bytes": "9000\n"} {
		path = filepath.Join(root, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for groups, want := range map[string]uint64{"0::/a/b\n": 3000, "1:cpu:/c\n4:memory:/c\n0::/\n": 2000, "0::/missing\n": math.MaxUint64, "": math.MaxUint64} {
		if got := groupMemory(root, groups); got != want {
			t.Errorf("%q: %d, want %d", groups, got, want)
		}
	}
	if n := AvailableMemory(); n < 16<<20 {
		t.Errorf("%d bytes are available", n)
	}
}

// TestNoMoreDescriptors: if this process can open no more files, the error says so.
func TestNoMoreDescriptors(t *testing.T) {
	own, theirs, err := SocketPair(1 << 14)
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	defer theirs.Close()
	conn, err := net.FileConn(theirs)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, _, err := own.WriteMsgUnix([]byte("hello"), Rights([]*os.File{theirs}), nil); err != nil {
		t.Fatal(err)
	}
	free, err := unix.Dup(0)
	if err != nil {
		t.Fatal(err)
	}
	unix.Close(free) // the lowest free descriptor
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	low := limit
	low.Cur = uint64(free)
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &low); err != nil {
		t.Fatal(err)
	}
	_, files, err := ReadWithFiles(conn.(*net.UnixConn), make([]byte, 10))
	unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)
	if !errors.Is(err, unix.EMFILE) || len(files) > 0 {
		t.Errorf("%d files, %v", len(files), err)
	}
}

// TestPairIsNotInherited: a program that is started while a pair of sockets is being made does not get them. Otherwise it would keep
// them open, and nobody would notice when a daemon or its client ends.
func TestPairIsNotInherited(t *testing.T) {
	var done atomic.Bool
	var all sync.WaitGroup
	for range 2 {
		all.Go(func() {
			for !done.Load() {
				own, other, err := SocketPair(1 << 12)
				if err != nil {
					t.Error(err)
					return
				}
				own.Close()
				other.Close()
			}
		})
	}
	for range 30 {
		if files, err := exec.Command("ls", "-l", "/proc/self/fd").Output(); err != nil || strings.Contains(string(files), "socket:") {
			t.Errorf("%v\n%s", err, files)
			break
		}
	}
	done.Store(true)
	all.Wait()
}

// TestPeerCredentials: the kernel tells all groups of a program that connects, also those
// that only its process has.
func TestPeerCredentials(t *testing.T) {
	const variable = "IPCIO_TEST_CONNECT"
	if path := os.Getenv(variable); path != "" { // this is the program
		c, err := net.Dial("unix", path)
		testenv.Must(t, err)
		c.Read(make([]byte, 1)) // until the test has finished
		return
	}
	testenv.NeedRoot(t)
	for _, n := range []uint32{0, 3, 1000} {
		path := filepath.Join(t.TempDir(), "s")
		l := testenv.ListenUnix(t, path)
		want := []uint32{}
		for i := range n {
			want = append(want, 100_000+i)
		}
		program := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestPeerCredentials$")
		program.Env = append(os.Environ(), variable+"="+path)
		program.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: 77, Groups: want}}
		testenv.Must(t, program.Start())
		c, err := l.Accept()
		testenv.Must(t, err)
		got, err := PeerCredentials(c.(*net.UnixConn))
		if err != nil || got.PID != program.Process.Pid || got.UID != 0 || got.GID != 77 || !slices.Equal(got.Groups, want) {
			t.Errorf("%d groups: %+v, %v", n, got, err)
		}
		c.Close()
		program.Wait()
	}
}
