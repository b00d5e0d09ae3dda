package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon/ipc"
	"stampede/internal/proof/testenv"
)

// rig is a server in this process, with a processor of its own.
type rig struct {
	t          testing.TB
	p          *evs.Processor
	s          *Server
	socket     string
	socketOnly bool // no client of dial asks for rings
}

// No pause of a busy machine ends a handshake, or costs a client the reason for its end.
func init() { helloTimeout, byeTimeout = time.Hour, time.Minute }

// setUntilEnd changes a limit of the package for a test that is not parallel. Call it before a server exists.
func setUntilEnd[T any](t *testing.T, limit *T, value T) {
	before := *limit
	*limit = value
	t.Cleanup(func() { *limit = before })
}

// testConfig returns the settings of a processor that no pause of a busy machine makes stalled. It has the heartbeats of
// the default failure timeout, so that its statistics are as recent.
func testConfig(t testing.TB) evs.Config {
	return evs.Config{
		ID: 1, Cluster: fmt.Sprintf("daemon-%d-%s", os.Getpid(), t.Name()),
		FailureTimeout: time.Minute, Protocol: evs.Protocol{HeartbeatInterval: 20 * time.Millisecond},
	}
}

func startProcessor(t testing.TB, c evs.Config) *evs.Processor {
	t.Helper()
	p, err := evs.New(c)
	testenv.Must(t, err)
	testenv.Must(t, p.Start(testContext(t)))
	return p
}

func newRig(t testing.TB, o ServerOptions) *rig {
	t.Helper()
	return serve(t, startProcessor(t, testConfig(t)), o)
}

// withBothTransports runs a test with clients that have rings, and with clients that have none.
func withBothTransports(t *testing.T, test func(*testing.T, *rig)) {
	for _, name := range []string{"rings", "socket"} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, ServerOptions{})
			r.socketOnly = name == "socket"
			test(t, r)
		})
	}
}

// serve returns a server for p.
func serve(t testing.TB, p *evs.Processor, o ServerOptions) *rig {
	t.Helper()
	r := &rig{t: t, p: p, s: NewServer(p, o), socket: filepath.Join(t.TempDir(), "s")}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: r.socket, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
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
		end <- Run(ctx, Options{Config: evs.Config{ID: 1, Cluster: socket}, Socket: socket, Mode: 0o600, UID: -1, GID: -1, Ready: func() { close(ready) }})
	}()
	select {
	case <-ready:
	case err := <-end:
		t.Fatal(err)
	}
	return end
}

// testContext returns a context that ends a test that hangs.
func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

var group = evs.Group{'g'}

// isLong reports whether tests are to have their full size. CI gives -short when it runs them again with the race detector.
func isLong() bool { return os.Getenv(testenv.LongTests) == "1" && !testing.Short() }

// dial opens a client that has joined the group.
func (r *rig) dial(o evs.HandleOptions) *evs.Handle {
	r.t.Helper()
	o.SocketOnly = o.SocketOnly || r.socketOnly
	h, err := evs.Dial(testContext(r.t), r.socket, o)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { h.Close() })
	if err := h.Join(testContext(r.t), group); err != nil {
		r.t.Fatal(err)
	}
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
	conn *net.UnixConn
	in   *ipc.Buffer
}

func (r *rig) rawClient() *rawClient {
	r.t.Helper()
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: r.socket, Net: "unix"})
	if err != nil {
		r.t.Fatal(err)
	}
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
	if err := a.Parse(b); err != nil {
		s.t.Fatal(err)
	}
	a.Body = append([]byte(nil), a.Body...)
	return a
}

const ended ipc.Status = 0xffff

// eventually waits until a condition holds that can only be polled. For the first 10 ms it polls without a
// pause, so that a test can act at the very moment.
func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); runtime.Gosched() {
		if waited := time.Since(began); waited > 5*time.Minute {
			t.Fatalf("%s did not come true", what)
		} else if waited > 10*time.Millisecond {
			time.Sleep(time.Millisecond)
		}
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
