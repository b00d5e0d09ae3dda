package replica_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/daemon"
)

// dial returns a handle at a daemon that serves the processor.
func (s *site) dial() *evs.Handle {
	t := s.c.t
	if s.socket == "" {
		s.socket = filepath.Join(t.TempDir(), "s")
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.socket, Net: "unix"})
		if err != nil {
			t.Fatal(err)
		}
		d := daemon.NewServer(s.p, daemon.ServerOptions{Version: "test"})
		go d.Serve(l)
		t.Cleanup(d.Close)
	}
	h, err := evs.Dial(testContext(t), s.socket, evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestDaemon(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}, Dir: t.TempDir()})
	for _, s := range c.sites {
		s.processor()
		go s.p.Start(context.Background())
		h := s.dial()
		if err := s.open(h); err != nil {
			t.Fatal(err)
		}
		if n := h.MaxMessageBytes(); n != s.p.Config().Limits.MaxMessageBytes {
			t.Errorf("the longest message through the daemon has %d bytes", n)
		}
	}
	manyCallers(c)
	// A program that starts again causes no new configuration.
	c.sites[0].r.Close()
	c.sites[1].do("a", "1")
	if err := c.sites[0].open(c.sites[0].dial()); err != nil {
		t.Fatal(err)
	}
	c.sites[0].do("a", "2")
}

func TestLongCommands(t *testing.T) {
	t.Parallel()
	c := threeReplicas(t, t.TempDir())
	r := c.sites[0].r
	long := bytes.Repeat([]byte("x"), r.LongestCommand())
	for range 3 {
		if _, err := r.Do(testContext(t), long); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Do(testContext(t), append(long, 'x')); !errors.Is(err, replica.ErrTooLarge) {
		t.Errorf("error %v, want ErrTooLarge", err)
	}
	c.sites[2].do("", "1") // an empty command is a command
}

// Without a majority commands wait. They take effect later only if the error says so.
func TestNoMajority(t *testing.T) {
	t.Parallel()
	c := threeReplicas(t, t.TempDir())
	c.sites[0].do("a", "1")
	c.sites[1].read("a") // a replica that leaves before its first write would not count after its restart
	c.sites[1].leave()
	c.sites[2].leave()
	r := c.sites[0].r
	for !strings.Contains(r.Status().Problem, "no majority of the 3 voters: 2, 3 are not in the configuration") {
		time.Sleep(time.Millisecond)
	}
	for _, noWait := range []bool{false, true} {
		r.SetNoWait(noWait)
		ctx, cancel := context.WithCancel(testContext(t))
		if !noWait {
			ctx, cancel = context.WithTimeout(testContext(t), 300*time.Millisecond)
		}
		defer cancel()
		_, err := r.Do(ctx, []byte("a"))
		errRead := r.Read(ctx, func() { t.Error("there is no majority to read from") })
		if want := map[bool]error{false: context.DeadlineExceeded, true: replica.ErrNoQuorum}[noWait]; !errors.Is(err, want) || !errors.Is(errRead, want) {
			t.Errorf("errors %v and %v, want %v", err, errRead, want)
		}
		if errors.Is(err, replica.ErrUnknown) || !strings.Contains(err.Error(), "no majority of the 3 voters: 2, 3") {
			t.Errorf("error %v", err)
		}
		n := 0
		if r.Peek(func() { n = int(c.sites[0].m.(counters)["a"]) }); n != 1 {
			t.Errorf("Peek sees %d, want 1", n)
		}
	}
	if s := c.sites[0].r.Status(); !strings.Contains(s.Problem, "no majority of the 3 voters: 2, 3") {
		t.Errorf("status %+v", s)
	}
	c.sites[1].start()
	c.sites[1].do("a", "2")
}

// A replica that cannot write says so in the log and ends, and the others go on.
func TestBrokenDisk(t *testing.T) {
	t.Parallel()
	told := make(chan string, 100)
	c := newCluster(t, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(lines(told), nil))})
	for _, s := range c.sites {
		s.start()
	}
	c.sites[0].do("a", "1")
	c.sites[0].r.BreakDisk() // so each write fails
	c.sites[1].do("a", "2")
	ended(t, c.sites[0].r, c.sites[0].dir())
	for !strings.Contains(<-told, "the replica has ended") {
	}
	c.sites[1].do("a", "3")
	c.sites[1].p.Close()
	for _, s := range c.sites {
		s.r.Close()
	}
	for len(told) > 0 {
		if line := <-told; strings.Contains(line, "has ended") {
			t.Errorf("the program has closed it, but the log says %q", line)
		}
	}
}

// lines gets what is written.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}
