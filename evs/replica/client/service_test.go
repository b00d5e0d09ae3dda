package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// echo counts commands. A result is the count and the command, so it shows a command that was lost, repeated or reordered. Each
// command is also an event, with its first byte as the topic.
type echo struct {
	count  uint64
	result []byte
	faulty bool          // emits other events
	slow   time.Duration // time that the machine takes for each command
}

// longResult is a command whose result has 1 MiB more.
const longResult = "long"

// mediumResult is a command whose result is just too short to be acknowledged at once.
const mediumResult = "medium"

func (m *echo) Apply(command []byte) []byte {
	time.Sleep(m.slow)
	m.count++
	m.result = append(binary.LittleEndian.AppendUint64(m.result[:0], m.count), command...)
	switch string(command) {
	case longResult:
		m.result = append(m.result, make([]byte, 1<<20)...)
	case mediumResult:
		m.result = append(m.result, make([]byte, 1e6)...)
	}
	return m.result
}

func (m *echo) Step(s *replica.Step, command []byte) []byte {
	switch {
	case s.Cause != replica.Command:
		return nil
	case m.faulty:
		s.Emit(0, nil)
	case len(command) > 0:
		s.Emit(uint64(command[0]), command)
	}
	return m.Apply(command)
}

func (m *echo) Snapshot(w io.Writer) error { return binary.Write(w, binary.LittleEndian, m.count) }
func (m *echo) Restore(r io.Reader) error  { return binary.Read(r, binary.LittleEndian, &m.count) }

// host is a replica, and a listener for pipes.
type host struct {
	*replica.Replica
	accept chan net.Conn
	closed chan struct{}
	once   sync.Once
	hung   atomic.Bool // its connections stay open, and carry nothing
}

func (h *host) Addr() net.Addr { return nil }
func (h *host) Close() error   { h.once.Do(func() { close(h.closed) }); return nil }

func (h *host) Accept() (net.Conn, error) {
	select {
	case c := <-h.accept:
		return hostConn{c, h}, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

type hostConn struct {
	net.Conn
	h *host
}

func (c hostConn) Read(b []byte) (n int, err error) {
	for n, err = c.Conn.Read(b); err == nil && c.h.hung.Load(); {
		n, err = c.Conn.Read(b)
	}
	return n, err
}

func (c hostConn) Write(b []byte) (int, error) {
	if c.h.hung.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// service is a replicated echo in simulated time. The addresses of its hosts are their IDs.
type service struct {
	*evstest.Cluster
	t       *testing.T
	options replica.Options
	allow   func(net.Conn) replica.Access
	query   func(*echo, []byte) func(io.Writer) error // Access.Query of the hosts that are started next
	hosts   [4]atomic.Pointer[host]
}

// simulate runs f with a service that has n voters, none of which runs yet.
func simulate(t *testing.T, n int, f func(*testing.T, *service)) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "echo", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}[:n], MinVersion: 1, MaxVersion: 1, Logger: slog.New(slog.DiscardHandler)}
		f(t, &service{Cluster: c, t: t, options: o, allow: replica.AllowAll})
	})
}

func (s *service) startAll() {
	for _, id := range s.options.Voters {
		s.start(id, &echo{})
	}
}

func (s *service) start(id evs.ProcessorID, m *echo) {
	r, err := replica.Open(s.t.Context(), s.Handle(id), m, s.options)
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { r.Close() })
	h := &host{Replica: r, accept: make(chan net.Conn), closed: make(chan struct{})}
	s.hosts[id].Store(h)
	allow, query := s.allow, s.query
	go r.Serve(s.t.Context(), h, func(c net.Conn) replica.Access {
		a := allow(c)
		if query != nil {
			a.Query = func(b []byte) func(io.Writer) error { return query(m, b) }
		}
		return a
	})
}

func (s *service) host(id int) *host { return s.hosts[id].Load() }

func (s *service) dial(_ context.Context, address string) (net.Conn, error) {
	id, _ := strconv.Atoi(address)
	if h := s.host(id); h != nil {
		near, far := net.Pipe()
		select {
		case h.accept <- far:
			return near, nil
		case <-h.closed:
		}
	}
	return nil, errors.New("connection refused")
}

func (s *service) at(addresses ...string) client.Options {
	return client.Options{Addresses: addresses, Service: "echo", Dial: s.dial}
}

// do applies commands as a local caller.
func (s *service) do(id int, commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		_, err := s.host(id).Do(s.t.Context(), []byte(command))
		testenv.Must(s.t, err)
	}
}

func connect(ctx context.Context, t testing.TB, o client.Options) *client.Client {
	t.Helper()
	c, err := client.Connect(ctx, o)
	testenv.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// first returns the first item of a sequence.
func first[T any](seq iter.Seq2[T, error]) (item T, err error) {
	for item, err = range seq {
		break
	}
	return item, err
}

// call sends a command and waits for its result.
func call(ctx context.Context, c *client.Client, command string) error {
	if _, err := c.Send(ctx, []byte(command)); err != nil {
		return err
	}
	_, err := c.Receive(ctx)
	return err
}

// pump keeps a window of commands in flight from one goroutine, as the service's only client, until total are answered. It checks
// each result, and calls each with its number.
func pump(ctx context.Context, t testing.TB, c *client.Client, window, total uint64, each func(uint64)) {
	t.Helper()
	command := make([]byte, 64)
	var sent, answered uint64
	fill := func() {
		for sent < min(total, answered+window) {
			sent++
			binary.LittleEndian.PutUint64(command, sent)
			if n, err := c.Send(ctx, command); n != sent || err != nil {
				t.Fatalf("command %d has the number %d: %v", sent, n, err)
			}
		}
	}
	fill()
	for r, err := range c.Results(ctx) {
		if answered++; err != nil || r.Number != answered || binary.LittleEndian.Uint64(r.Data) != answered || !bytes.Equal(r.Data[:8], r.Data[8:16]) {
			t.Fatalf("result %d is %d, %x: %v", answered, r.Number, r.Data, err)
		}
		if each(answered); answered == total {
			return
		}
		fill()
	}
}

func wantError(t testing.TB, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %q, want %q with %q", err, kind, text)
	}
}
