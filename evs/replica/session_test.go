package replica_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// guestbook answers each command with the identity of its sender, and records the ends of sessions. The command "long"
// has a result above the limit, and "wake" sets the alarm.
type guestbook struct {
	Commands, Alarms int
	Ended            []string
}

func (g *guestbook) Step(s *replica.Step, command []byte) []byte {
	switch s.Cause {
	case replica.Alarm:
		g.Alarms++
	case replica.Ended:
		g.Ended = append(g.Ended, fmt.Sprint(s.Identity, " ", s.Client))
	case replica.Command:
		g.Commands++
		if s.WatchSession(); string(command) == "long" {
			return make([]byte, 256<<20+1)
		} else if string(command) == "wake" {
			s.WakeAt(s.Time.Add(9 * time.Second))
		}
	}
	return []byte(s.Identity)
}
func (g *guestbook) Apply([]byte) []byte        { return nil }
func (g *guestbook) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(g) }
func (g *guestbook) Restore(r io.Reader) error  { *g = guestbook{}; return json.NewDecoder(r).Decode(g) }

// pipeListener accepts connections in memory, whose clients are known by name.
type pipeListener struct {
	conns chan net.Conn
	done  context.Context
	stop  func()
}

type namedConn struct {
	net.Conn
	name string
}

func (l *pipeListener) Addr() net.Addr { return nil }
func (l *pipeListener) Close() error   { l.stop(); return nil }

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done.Done():
		return nil, net.ErrClosed
	}
}

// guestService is a replicated guestbook with three voters, whose addresses are "0" to "2".
type guestService struct {
	*testing.T
	replicas  [3]*replica.Replica
	books     [3]guestbook
	listeners [3]pipeListener
}

func withGuestbooks(t *testing.T, f func(*guestService)) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := &guestService{T: t}
		o := replica.Options{Name: "guests", Voters: []evs.ProcessorID{1, 2, 3}, MinVersion: 1, MaxVersion: 1, Logger: slog.New(slog.DiscardHandler)}
		for i, id := range o.Voters {
			r, err := replica.Open(t.Context(), c.Handle(id), &s.books[i], replica.OrInMemory(o))
			testenv.Must(t, err)
			defer r.Close()
			l := &s.listeners[i]
			s.replicas[i], l.conns = r, make(chan net.Conn)
			l.done, l.stop = context.WithCancel(t.Context())
			go r.Serve(t.Context(), l, func(conn net.Conn) replica.Access {
				a := replica.AllowAll(conn)
				a.Identity = conn.(namedConn).name
				return a
			})
		}
		f(s)
	})
}

// names has the identity of a client at each address.
type names map[string]string

func (s *guestService) as(known names) client.Options {
	return client.Options{Addresses: slices.Sorted(maps.Keys(known)), Dial: func(_ context.Context, address string) (net.Conn, error) {
		near, far := net.Pipe()
		l := &s.listeners[address[0]-'0']
		select {
		case l.conns <- namedConn{far, known[address]}:
			return near, nil
		case <-l.done.Done():
			return nil, net.ErrClosed
		}
	}}
}

// connect opens a session, and gives it one command. It returns the identity that the machine has seen.
func (s *guestService) connect(known names) (*client.Client, string) {
	s.Helper()
	c, err := client.Connect(s.Context(), s.as(known))
	testenv.Must(s.T, err)
	s.Cleanup(func() { c.Close() })
	seen, err := c.Call(s.Context(), []byte("hello"))
	testenv.Must(s.T, err)
	return c, string(seen)
}

func (s *guestService) book(i int) (g guestbook) {
	testenv.Must(s.T, s.replicas[i].Read(s.Context(), func() { g = s.books[i] }))
	return g
}

func TestOnlyItsOwnerRetiresASession(t *testing.T) {
	withGuestbooks(t, func(s *guestService) {
		alice, seen := s.connect(names{"0": "alice"})
		nobody, _ := s.connect(names{"0": ""})
		if _, err := client.Retire(s.Context(), s.as(names{"2": "bob"}), alice.Session()); seen != "alice" || !errors.Is(err, client.ErrDenied) {
			s.Errorf("another identity retires the session of %q with the error %v", seen, err)
		}
		_, err := client.Retire(s.Context(), s.as(names{"2": "bob"}), nobody.Session())
		testenv.Must(s.T, err)
		for range 2 {
			_, err := client.Retire(s.Context(), s.as(names{"1": "alice"}), alice.Session())
			testenv.Must(s.T, err)
		}
		if got, want := s.book(2).Ended, []string{fmt.Sprint(" ", nobody.Session().ID), fmt.Sprint("alice ", alice.Session().ID)}; !slices.Equal(got, want) {
			s.Errorf("the machine hears of the ends %q, want %q", got, want)
		}
	})
}

func TestOnlyItsOwnerResumesASession(t *testing.T) {
	withGuestbooks(t, func(s *guestService) {
		alice, _ := s.connect(names{"0": "alice", "1": "alice"})
		changing, seen := s.connect(names{"0": "bob", "1": "carol"})
		s.listeners[map[string]int{"bob": 0, "carol": 1}[seen]].Close()
		if got, err := alice.Call(s.Context(), nil); string(got) != "alice" || err != nil {
			s.Errorf("the owner gets %q, %v", got, err)
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(s.Context(), 3*time.Second) // the first replica might return
		defer cancel()
		if _, err := changing.Call(ctx, nil); err == nil || !strings.Contains(err.Error(), "another identity") || s.book(2).Commands != 3 {
			s.Errorf("a client with another identity gets the error %v, and %d commands are applied", err, s.book(2).Commands)
		}
	})
}

func TestLongIdentityIsDenied(t *testing.T) {
	withGuestbooks(t, func(s *guestService) {
		s.connect(names{"0": strings.Repeat("x", 255)})
		_, err := client.Connect(s.Context(), s.as(names{"0": strings.Repeat("x", 256)}))
		if !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), "the limit is 255") {
			s.Errorf("the error is %v", err)
		}
	})
}

func TestOversizedResultHitsOnlyItsClient(t *testing.T) {
	withGuestbooks(t, func(s *guestService) {
		other, _ := s.connect(names{"1": "bob"})
		c, _ := s.connect(names{"0": "alice"})
		for _, command := range []string{"short", "long"} {
			_, err := c.Send(s.Context(), []byte(command))
			testenv.Must(s.T, err)
		}
		_, err := c.Receive(s.Context())
		testenv.Must(s.T, err)
		if _, err := c.Receive(s.Context()); !errors.Is(err, client.ErrForgotten) || !strings.Contains(err.Error(), "command 3 was applied, but its result has 268435457 bytes") {
			s.Errorf("the error is %v", err)
		}
		if last, err := client.Retire(s.Context(), s.as(names{"2": "alice"}), c.Session()); last != 3 || err != nil || len(s.book(2).Ended) != 1 {
			s.Errorf("Retire returns %d, %v, and the machine hears of the ends %q", last, err, s.book(2).Ended)
		}
		_, err = other.Call(s.Context(), nil)
		testenv.Must(s.T, err)
	})
}

// The real clock plays one that was ahead, and that of evstest, in the year 2000, the corrected one.
func TestRestoredBackupKeepsRevisionAndTimeAndRunsItsTimers(t *testing.T) {
	testenv.Real(t)
	o := replica.Options{Name: "guests", Voters: []evs.ProcessorID{1}, Dir: t.TempDir(), MinVersion: 1, MaxVersion: 1, Logger: slog.New(slog.DiscardHandler)}
	p, err := evs.New(evs.Config{ID: 1, Bind: netip.MustParseAddrPort("127.0.0.1:0"), Logger: o.Logger})
	testenv.Must(t, err)
	defer p.Close()
	h, err := p.Handle(evs.HandleOptions{})
	testenv.Must(t, err)
	r, err := replica.Open(t.Context(), h, &guestbook{}, o)
	testenv.Must(t, err)
	defer r.Close()
	testenv.Must(t, p.Start(t.Context()))
	c, err := client.Connect(t.Context(), client.Options{Addresses: []string{"here"}, Dial: r.Dial})
	testenv.Must(t, err)
	defer c.Close()
	_, err = c.Call(t.Context(), nil)
	testenv.Must(t, err)
	agreed := r.Status().Time
	var backup, log bytes.Buffer
	testenv.Must(t, r.Backup(t.Context(), &backup))
	o.Dir, o.Voters, o.Logger = t.TempDir(), nil, slog.New(slog.NewTextHandler(&log, nil))
	testenv.Must(t, replica.RestoreBackup(&backup, o.Dir, o.Name, 1))

	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		book := &guestbook{}
		r, err := replica.Open(t.Context(), c.Handle(1), book, o)
		testenv.Must(t, err)
		defer r.Close()
		_, err = r.Do(t.Context(), []byte("wake"))
		testenv.Must(t, err)
		for _, at := range []struct {
			sleep  time.Duration
			alarms int
		}{{9900 * time.Millisecond, 0}, {200 * time.Millisecond, 1}} {
			synctest.Sleep(at.sleep)
			testenv.Must(t, r.Read(t.Context(), func() {
				if book.Alarms != at.alarms || len(book.Ended) > 0 {
					t.Errorf("the state is %+v, want the alarm after 10 s, and no end of a session", book)
				}
			}))
		}
		if s := r.Status(); s.Revision < 2 || s.Time.Before(agreed) || s.TimeAhead < 24*time.Hour || s.ClockProblem == "" || s.Problem != "" {
			t.Errorf("the status is %+v", s)
		}
		var metrics strings.Builder
		testenv.Must(t, replica.WriteMetrics(&metrics, r))
		if text := metrics.String(); strings.Count(log.String(), "the agreed time is ahead of the clocks") != 1 ||
			!regexp.MustCompile(`(?m)^stampede_replica_time_ahead_seconds\S* [1-9]`).MatchString(text) {
			t.Errorf("the log has\n%s\nand the metrics are\n%s", &log, text)
		}
	})
}
