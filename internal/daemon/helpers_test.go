package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// rig is a server in this process, with a processor of its own.
type rig struct {
	t          testing.TB
	p          *evs.Processor
	s          *Server
	socket     string
	socketOnly bool // no client of dial asks for rings
}

var testContext, must = bubble.Context, testenv.Must

// testConfig returns the settings for one start of a processor. In real time, no pause of a busy machine makes it
// stalled, and it has the heartbeats of the default failure timeout, so that its statistics are as recent.
func testConfig(t testing.TB) evs.Config {
	c := evs.Config{ID: 1, Cluster: fmt.Sprintf("daemon-%d-%s", os.Getpid(), t.Name())}
	if bubble.Inside(t) {
		c.Network = bubble.Port(t, c.Bind)
	} else {
		testenv.Real(t)
		c.FailureTimeout, c.Protocol.HeartbeatInterval = time.Minute, 20*time.Millisecond
	}
	return c
}

func startProcessor(t testing.TB, c evs.Config) *evs.Processor {
	t.Helper()
	p, err := evs.New(c)
	must(t, err)
	must(t, p.Start(testContext(t)))
	return p
}

func newRig(t testing.TB, o ServerOptions) *rig {
	t.Helper()
	return serve(t, startProcessor(t, testConfig(t)), o)
}

// withRig runs a test in simulated time, with a server that has the default options.
func withRig(t *testing.T, test func(*testing.T, *rig)) {
	bubble.Run(t, func(t *testing.T) { test(t, newRig(t, ServerOptions{})) })
}

// withBothTransports is withRig with clients that have rings, and with clients that have none.
func withBothTransports(t *testing.T, test func(*testing.T, *rig)) {
	for _, name := range []string{"rings", "socket"} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.socketOnly = name == "socket"
				test(t, r)
			})
		})
	}
}

// serve returns a server for p.
func serve(t testing.TB, p *evs.Processor, o ServerOptions) *rig {
	t.Helper()
	r := &rig{t: t, p: p, s: NewServer(p, o), socket: filepath.Join(t.TempDir(), "s")}
	l, served := bubble.Listen(t, r.socket), make(chan error, 1)
	go func() { served <- r.s.Serve(l) }()
	t.Cleanup(func() {
		r.s.Close()
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
		p.Close()
	})
	return r
}

// running runs a daemon in this process until ctx is done. It returns a channel for its error.
func running(t testing.TB, ctx context.Context, socket string) (done <-chan error) {
	t.Helper()
	ready, end := make(chan struct{}), make(chan error, 1)
	go func() {
		end <- Run(ctx, Options{Config: testConfig(t), Socket: socket, Mode: 0o600, UID: -1, GID: -1, Ready: func() { close(ready) }})
	}()
	select {
	case <-ready:
	case err := <-end:
		t.Fatal(err)
	}
	return end
}

var group = evs.Group{'g'}

// isLong reports whether tests are to have their full size. CI gives -short when it runs them again with the race detector.
func isLong() bool { return os.Getenv(testenv.LongTests) == "1" && !testing.Short() }

// dial opens a client that has joined the group.
func (r *rig) dial(o evs.HandleOptions) *evs.Handle {
	r.t.Helper()
	o.SocketOnly = o.SocketOnly || r.socketOnly
	h, err := evs.Dial(testContext(r.t), r.socket, o)
	must(r.t, err)
	r.t.Cleanup(func() { h.Close() })
	must(r.t, h.Join(testContext(r.t), group))
	return h
}

// send sends n messages with the handle and their index.
func send(t testing.TB, h *evs.Handle, n int) {
	t.Helper()
	ctx := testContext(t)
	for k := range n {
		if err := h.McastJoined(ctx, evs.Agreed, fmt.Appendf(nil, "%d %d", h.ID(), k)); err != nil {
			t.Error(err)
			return
		}
	}
}

// receive receives n messages and returns their payloads.
func receive(t testing.TB, h *evs.Handle, n int) (got []string) {
	t.Helper()
	ctx := testContext(t)
	for e, err := range h.Events(ctx) {
		if err != nil {
			t.Errorf("after %d of %d messages: %v", len(got), n, err)
			return got
		}
		if e.Kind == evs.Deliver {
			if got = append(got, string(e.Payload)); len(got) == n {
				return got
			}
		}
	}
	return got
}

// rawClient is a connection on which tests write requests and read answers themselves.
type rawClient struct {
	t    testing.TB
	conn ipcio.Conn
	in   *ipc.Buffer
}

func (r *rig) rawClient() *rawClient {
	r.t.Helper()
	c, err := ipcio.Dial(testContext(r.t), r.socket)
	must(r.t, err)
	r.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(5 * time.Minute))
	return &rawClient{r.t, c, ipc.NewBuffer(1 << 20)}
}

// request sends a request. It ignores errors: the daemon may have disconnected the client.
func (s *rawClient) request(r ipc.Request, body []byte) {
	s.conn.Write(ipc.AppendRequest(nil, &r, body))
}

func (s *rawClient) hello(flags uint8) ipc.Answer {
	s.t.Helper()
	h := ipc.Hello{MinVersion: ipc.Version, MaxVersion: ipc.Version, Name: "rawClient"}
	s.request(ipc.Request{Op: ipc.OpHello, Flags: flags}, h.AppendTo(nil))
	return s.readAnswer()
}

// readAnswer returns the next answer. Its status is ended when the connection has ended.
func (s *rawClient) readAnswer() (a ipc.Answer) {
	s.t.Helper()
	b, err := s.in.ReadRecord(s.conn)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.t.Fatal("no answer")
	case errors.Is(err, ipc.ErrLength):
		s.t.Fatal(err)
	case err != nil:
		return ipc.Answer{Status: ended}
	}
	must(s.t, a.Parse(b))
	a.Body = append([]byte(nil), a.Body...)
	return a
}

const ended ipc.Status = 0xffff

// eventually waits until a condition holds that can only be polled.
func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			t.Fatalf("%s did not come true", what)
		}
	}
}

// wantElapsed checks how much simulated time has passed.
func wantElapsed(t *testing.T, since time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(since); got != want {
		t.Errorf("%v have passed, want %v", got, want)
	}
}

// collected waits until the object whose cleanup closes gone is collected.
func collected(t testing.TB, what string, gone <-chan struct{}) {
	t.Helper()
	eventually(t, "the end of "+what, func() bool {
		runtime.GC()
		select {
		case <-gone:
			return true
		default:
			return false
		}
	})
}

// resources counts what must not leak.
type resources struct{ descriptors, goroutines int }

func countResources(t testing.TB) resources {
	t.Helper()
	c := resources{goroutines: runtime.NumGoroutine()}
	if list, err := os.ReadDir("/proc/self/fd"); err == nil {
		c.descriptors = len(list)
	}
	return c
}

// checkRestored waits until no more resources are in use than in c.
func (c resources) checkRestored(t testing.TB) {
	t.Helper()
	var now resources
	for end := time.Now().Add(5 * time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if now = countResources(t); now.descriptors <= c.descriptors && now.goroutines <= c.goroutines {
			return
		}
	}
	var stacks strings.Builder
	pprof.Lookup("goroutine").WriteTo(&stacks, 1)
	t.Errorf("%+v, were %+v\n%s", now, c, &stacks)
}
