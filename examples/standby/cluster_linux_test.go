package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(rig.Run(m)) }

func TestEachOrderIsAnsweredOnce(t *testing.T) { testFaults(t, 5000, 1000) }

func TestABookOf500MBIsTransferred(t *testing.T) {
	testenv.Long(t)
	testFaults(t, 10_000, 50_000)
}

// testFaults sends a burst of orders through the gateway on host 1, and then a trickle, while copies and daemons fail.
func testFaults(t *testing.T, burst, size int) {
	testenv.NotShort(t)
	c := rig.Start(t, rig.Options{Lab: rig.Lab(t, 3, 1), Detect: 2 * time.Second})
	program := buildCopy(t)
	copies := make([]*rig.Process, 3)
	start := func(i int) { copies[i] = rig.Spawn(t, c.Hosts[i].Command(program)) }
	for i := range copies {
		start(i)
	}
	g := startGateway(t, c.Hosts[0], burst, size)
	g.awaitAnswers(t, burst)

	t.Log("the primary freezes, and returns")
	testenv.Must(t, copies[0].Process.Signal(syscall.SIGSTOP))
	g.awaitAnswers(t, 100)
	logged := len(copies[0].Log(t))
	testenv.Must(t, copies[0].Process.Signal(syscall.SIGCONT))
	awaitReady(t, copies[0], logged)

	t.Log("a copy crashes")
	copies[0].Stop(t, syscall.SIGKILL)
	g.awaitAnswers(t, 20)

	t.Log("it returns, and its donor crashes")
	start(0)
	copies[0].Await(t, `fetching \d+ orders from host \d`)
	copies[2].Stop(t, syscall.SIGKILL)
	copies[0].Await(t, ready)
	g.awaitAnswers(t, 20)
	start(2)
	copies[2].Await(t, ready)

	for _, alone := range []int{1, 3} {
		t.Logf("host %d is cut off", alone)
		p := copies[alone-1]
		logged := len(p.Log(t))
		testenv.Must(t, c.Lab.Cut(t.Context(), lab.Between([]int{alone}, []int{2, 4 - alone})...))
		rig.Until(t, "it has lost the quorum", func() bool { return strings.Contains(p.Log(t)[logged:], "no quorum") })
		if alone != 1 {
			g.awaitAnswers(t, 20)
		}
		logged = len(p.Log(t))
		testenv.Must(t, c.Lab.Heal(t.Context()))
		awaitReady(t, p, logged)
		g.awaitAnswers(t, 20)
	}

	for i, h := range c.Hosts {
		t.Logf("the daemon of host %d restarts", h.ID)
		h.Daemon.Stop(t, syscall.SIGTERM)
		copies[i].Await(t, "no daemon listens")
		logged := len(copies[i].Log(t))
		h.StartDaemon()
		rig.Await(t, "the daemons are together", func() error { _, err := c.Configuration(); return err })
		awaitReady(t, copies[i], logged)
		g.awaitAnswers(t, 20)
	}

	// When a program joins their group, the copies pause. When it leaves, each logs its book.
	want := fmt.Sprintf(`%s %d orders, digest (\w+)`, ready, g.finish(t))
	visitor := c.Hosts[0].Spawn(rig.Program(t), "recv", "standby")
	copies[0].Await(t, "4 programs are in the group")
	visitor.Stop(t, syscall.SIGTERM)
	for i, p := range copies {
		if got, first := p.Await(t, want), copies[0].Await(t, want); got != first {
			t.Errorf("host %d has the digest %s, but host 1 has %s", i+1, got, first)
		}
	}
}

// ready matches the line of a copy that has the book.
const ready = "(?:primary|standby) with"

// awaitReady waits until a copy has the book, according to its log after so many bytes.
func awaitReady(t *testing.T, p *rig.Process, logged int) {
	t.Helper()
	rig.Until(t, "it has the book", func() bool { return regexp.MustCompile(ready).MatchString(p.Log(t)[logged:]) })
}

func buildCopy(t *testing.T) string {
	program := rig.Scratch("standby")
	rig.Build(t, "go", "build", "-ldflags=-s", "-o", program)
	return program
}

func buildGateway(t *testing.T) string {
	library, program := rig.Scratch("libevs"), rig.Scratch("gateway")
	rig.Build(t, "make", "-s", "-C", "../../evs/libevs", "CFLAGS=-O0", "B="+library, library+"/libevs.a")
	rig.Build(t, "gcc", "-Wall", "-Wextra", "-Werror", "-I../../evs/libevs/include", "-o", program, "gateway/gateway.c", library+"/libevs.a")
	return program
}

// A gateway is the C program, with goroutines that write its input and check its output.
type gateway struct {
	stop     chan struct{} // Closing it ends the input.
	written  chan int      // gets the number of orders when the input has ended
	ended    chan error
	answered atomic.Int64
}

func startGateway(t *testing.T, h *rig.Host, burst, size int) *gateway {
	cmd := h.Command(buildGateway(t))
	input, output := testenv.Pipes(t, cmd)
	g := &gateway{stop: make(chan struct{}), written: make(chan int, 1), ended: make(chan error, 1)}
	go func() {
		g.written <- g.write(input, burst, size)
		input.Close()
	}()
	go func() { g.ended <- errors.Join(g.check(output), cmd.Wait()) }()
	return g
}

func (g *gateway) write(input io.Writer, burst, size int) (count int) {
	for range burst {
		fmt.Fprintf(input, "%0*d\n", size, count)
		count++
	}
	for {
		select {
		case <-g.stop:
			return count
		case <-time.After(2 * time.Millisecond):
		}
		if _, err := fmt.Fprintln(input, count); err != nil {
			return count
		}
		count++
	}
}

// check reads the answers. With one gateway, the number of an order is also its place, unless one was lost or doubled.
func (g *gateway) check(output io.Reader) (err error) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		n := g.answered.Add(1)
		if err == nil && lines.Text() != fmt.Sprint(n, n) {
			err = fmt.Errorf("answer %d is %q", n, lines.Text())
		}
	}
	return err
}

func (g *gateway) awaitAnswers(t *testing.T, more int) {
	t.Helper()
	want := g.answered.Load() + int64(more)
	rig.Until(t, fmt.Sprint(want, " orders are answered"), func() bool { return g.answered.Load() >= want })
}

// finish ends the input, and returns the number of orders when all are answered.
func (g *gateway) finish(t *testing.T) int {
	close(g.stop)
	rig.Until(t, "the gateway has ended", func() bool { return len(g.ended) > 0 })
	testenv.Must(t, <-g.ended)
	count := <-g.written
	if got := g.answered.Load(); got != int64(count) {
		t.Fatalf("%d orders got %d answers", count, got)
	}
	return count
}
