package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// TestMain makes the test's program the command itself if a test starts it as such.
func TestMain(m *testing.M) {
	if os.Getenv("KV_MAIN") == "1" {
		main()
		return
	}
	os.Exit(m.Run())
}

// process is a replica in a process of its own.
type process struct {
	*rig.Process
	address string // for clients
}

// start starts the command and waits until it takes clients.
func start(t *testing.T, args ...string) *process {
	t.Helper()
	testenv.Real(t)
	cmd := exec.Command(os.Args[0], append(args, "-listen", "127.0.0.1:0", "-timeout", "10m")...)
	cmd.Env = append(os.Environ(), "KV_MAIN=1")
	p := rig.Spawn(t, cmd)
	return &process{p, p.Await(t, `clients can connect to (.*)\n`)}
}

func dial(t *testing.T, address string) *client {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &client{Conn: c}
}

// Three replicas count together. One after the other is killed and started again, and no count is lost.
func TestKill(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	var ports []string
	for _, a := range testenv.FreePorts(t, "127.0.0.1", 3) {
		ports = append(ports, a.String())
	}
	dir := t.TempDir()
	begin := func(i int) *process {
		id := strconv.Itoa(i + 1)
		return start(t, "-id", id, "-voters", "1,2,3", "-bind", ports[i], "-peers", strings.Join(ports, ","), "-data", dir+"/"+id)
	}
	replicas := []*process{begin(0), begin(1), begin(2)}
	ctx, count := testenv.Context(t), 0
	countAt := func(i int) {
		t.Helper()
		c := dial(t, replicas[i].address)
		for range 10 {
			count++
			got := c.do(t, "INCR", "n")
			// A replica that has been alone since its start refuses commands.
			for ; strings.HasPrefix(got, "-"+noEffect) && ctx.Err() == nil; got = c.do(t, "INCR", "n") {
				time.Sleep(10 * time.Millisecond)
			}
			if want := fmt.Sprintf(":%d\r\n", count); got != want {
				t.Fatalf("replica %d: %q, want %q", i+1, got, want)
			}
		}
	}
	for i := range replicas { // a voter counts toward a majority only once it has taken part
		countAt(i)
	}
	for killed := range replicas {
		replicas[killed].Stop(t, os.Kill)
		countAt((killed + 1) % 3)
		countAt((killed + 2) % 3)
		replicas[killed] = begin(killed)
		countAt(killed)
	}
}

// Each command gets its result, or has no effect and loses its connection.
func TestStopFinishesTheCommandsThatHaveBegun(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	bind := testenv.FreePorts(t, "127.0.0.1", 1)[0].String()
	args := []string{"-id", "1", "-voters", "1", "-bind", bind, "-peers", bind, "-data", t.TempDir()}
	p := start(t, args...)
	var answered atomic.Int64
	var clients sync.WaitGroup
	for range 16 {
		c := dial(t, p.address)
		clients.Go(func() {
			for in := bufio.NewReader(c.Conn); ; {
				fmt.Fprint(c.Conn, "INCR n\r\n")
				switch reply, err := in.ReadString('\n'); {
				case err != nil:
					return
				case reply[0] == ':':
					answered.Add(1)
				case answered.Load() > 0:
					t.Errorf("a command fails: %s", reply)
				}
			}
		})
	}
	rig.Await(t, "the clients count", func() error {
		if n := answered.Load(); n < 100 {
			return fmt.Errorf("%d commands are answered", n)
		}
		return nil
	})
	p.Stop(t, syscall.SIGTERM)
	clients.Wait()
	if got, want := dial(t, start(t, args...).address).do(t, "INCRBY", "n", "0"), fmt.Sprintf(":%d\r\n", answered.Load()); got != want {
		t.Errorf("the count is %q, want %q", got, want)
	}
}

func TestStopClosesAnIdleConnectionWhileAnotherWorks(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	bind := testenv.FreePorts(t, "127.0.0.1", 1)[0].String()
	p := start(t, "-id", "1", "-voters", "1", "-bind", bind, "-peers", bind, "-in-memory")
	idle, working := dial(t, p.address), dial(t, p.address)
	idle.do(t, "ECHO", "a")
	replies := bufio.NewReader(working.Conn)
	fmt.Fprint(working.Conn, "SELECT 0\r\nSELECT ")
	_, err := replies.ReadString('\n')
	testenv.Must(t, err)
	var finished sync.WaitGroup
	finished.Go(func() {
		if _, err := idle.Conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the idle connection ends with %v", err)
		}
		fmt.Fprint(working.Conn, "0\r\n")
		if reply, err := replies.ReadString('\n'); reply != "+OK\r\n" {
			t.Errorf("the command that has begun gets %q, %v", reply, err)
		}
	})
	p.Stop(t, syscall.SIGTERM)
	finished.Wait()
}

// A hook for certificates or logs may send SIGHUP to every server.
func TestHangupEndsNoReplica(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	bind := testenv.FreePorts(t, "127.0.0.1", 1)[0].String()
	p := start(t, "-id", "1", "-voters", "1", "-bind", bind, "-peers", bind, "-in-memory")
	p.Signal(syscall.SIGHUP)
	p.Signal(syscall.SIGTERM)
	if err := p.Wait(t); err != nil {
		t.Errorf("the replica ends with %v", err)
	}
}

// Earlier versions of the rules can apply half of a transaction.
func TestDefaultFlagsReachVersion2(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	bind := testenv.FreePorts(t, "127.0.0.1", 1)[0].String()
	c := dial(t, start(t, "-id", "1", "-voters", "1", "-in-memory", "-bind", bind, "-peers", bind).address)
	rig.Await(t, "the service is at version 2", func() error {
		if info := c.do(t, "INFO"); !strings.Contains(info, "rules_version:2") {
			return fmt.Errorf("INFO returns %q", info)
		}
		return nil
	})
}
