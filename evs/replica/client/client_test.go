package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// faults are the ways in which replica 1 fails.
var faults = map[string]func(*service){
	"killed":  func(s *service) { s.Crash(1) },
	"hangs":   func(s *service) { s.host(1).hung.Store(true); s.Pause(3*time.Second, 1) },
	"cut off": func(s *service) { s.Partition(1) },
}

// The client and a follower move in mid-window. The pause is in simulated time.
func TestFailover(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, s *service) {
				const total = 3000
				s.startAll()
				connect(t.Context(), t, s.at("1")).Close() // waits until replica 1 serves
				c := connect(t.Context(), t, s.at("1", "2", "3"))
				var follower sync.WaitGroup
				defer follower.Wait()
				follower.Go(func() { followPump(t, s.at("1", "2", "3"), total) })
				last := time.Now()
				pump(t.Context(), t, c, 500, total, func(n uint64) {
					if pause := time.Since(last); pause > 700*time.Millisecond {
						t.Errorf("no answer for %v", pause)
					}
					if last = time.Now(); n == 1234 {
						fault(s)
					}
				})
			})
		})
	}
}

func TestClientMovesFromTheLastAddressToTheFirstWithoutAPause(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		first := s.hosts[1].Swap(nil) // refuses connections
		c := connect(t.Context(), t, s.at("1", "3"))
		s.hosts[1].Store(first)
		time.Sleep(time.Second)
		s.host(3).Replica.Close()
		began := time.Now()
		testenv.Must(t, call(t.Context(), c, "a"))
		if pause := time.Since(began); pause > 10*time.Millisecond {
			t.Errorf("no answer for %v", pause)
		}
	})
}

// The replica takes part in the cluster, but falls behind.
func TestMachineHangs(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.start(1, &echo{slow: 4 * time.Second})
		s.start(2, &echo{})
		s.start(3, &echo{})
		connect(t.Context(), t, s.at("1")).Close() // waits until replica 1 serves
		c := connect(t.Context(), t, s.at("1", "2"))
		began := time.Now()
		pump(t.Context(), t, c, 1, 1, func(uint64) {})
		if took := time.Since(began); took > 1500*time.Millisecond {
			t.Errorf("no answer for %v of simulated time", took)
		}
	})
}

// followPump checks that the events are the commands of pump.
func followPump(t *testing.T, o client.Options, total uint64) {
	var n uint64
	for e, err := range client.Follow(t.Context(), o, client.Position{}) {
		if n++; err != nil || e.Position.Event != n || binary.LittleEndian.Uint64(e.Data) != n || e.Topic != n%256 {
			t.Errorf("event %d is %+v: %v", n, e, err)
			return
		}
		if n == total {
			return
		}
	}
}

// cutConn ends after some bytes in either direction, within a frame.
type cutConn struct {
	net.Conn
	read, write int
}

func (c *cutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), c.read)])
	if c.read -= n; c.read == 0 {
		c.Close()
	}
	return n, err
}

func (c *cutConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b[:min(len(b), c.write)])
	if c.write -= n; c.write == 0 {
		c.Close()
	}
	return n, err
}

// The connection ends in the middle of a pipeline, and the client repeats what is unanswered.
func TestOrderlyStopAppliesNoCommandTwice(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		connect(t.Context(), t, s.at("1")).Close() // waits until replica 1 serves
		var stopping sync.WaitGroup
		defer stopping.Wait()
		pump(t.Context(), t, connect(t.Context(), t, s.at("1", "2")), 500, 3000, func(n uint64) {
			if n == 1234 {
				stopping.Go(func() { s.host(1).Replica.Close() })
			}
		})
	})
}

// The batches of a dead connection arrive before, between and after the repeated ones.
func TestConnectionsBreakAgainAndAgain(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		s.Disturb(evstest.Faults{Delay: time.Millisecond})
		o := s.at("1", "2", "3")
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			c, err := s.dial(ctx, address)
			return &cutConn{c, 1 + s.Rand.IntN(20_000), 1 + s.Rand.IntN(30_000)}, err
		}
		c := connect(t.Context(), t, o)
		pump(t.Context(), t, c, 200, 2000, func(uint64) {})
		c.Close() // s.Rand is for one goroutine
		followPump(t, o, 2000)
	})
}

func TestWindowAndLongCommands(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, client.Options{Dial: s.host(1).Dial})
		_, err := c.Send(t.Context(), make([]byte, 5<<20))
		wantError(t, err, client.ErrTooLarge, "MaxMessageBytes")
		for range client.Window {
			_, err := c.Send(t.Context(), nil)
			testenv.Must(t, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = c.Send(ctx, nil)
		wantError(t, err, context.DeadlineExceeded, "")
		if stats := s.host(1).Stats(); stats.Commands < client.Window || stats.Connections != 1 || stats.Refused != 0 {
			t.Errorf("%+v", stats)
		}
		const long = 20 // more than may be incomplete at a time
		go func() {
			for range long {
				c.Send(t.Context(), make([]byte, 200_000))
			}
		}()
		for r, err := range c.Results(t.Context()) {
			if err != nil || binary.LittleEndian.Uint64(r.Data) != r.Number || (len(r.Data) > 8) != (r.Number > client.Window) {
				t.Fatalf("result %d has %d bytes: %v", r.Number, len(r.Data), err)
			}
			if r.Number == client.Window+long {
				break
			}
		}
		c.Close()
		wantError(t, call(t.Context(), c, "a"), client.ErrClosed, "")
	})
}

// The results in flight are more than a session may keep.
func TestLongResults(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		const total = 24
		for range total {
			c.Send(t.Context(), []byte(longResult))
		}
		for n := uint64(1); n <= total; n++ {
			if r, err := c.Receive(t.Context()); err != nil || binary.LittleEndian.Uint64(r.Data) != n || len(r.Data) < 1<<20 {
				t.Fatalf("result %d has %d bytes: %v", n, len(r.Data), err)
			}
		}
	})
}

func TestIdleClientAcknowledgesOnce(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		testenv.Must(t, call(t.Context(), connect(t.Context(), t, s.at("1")), "a"))
		before := s.host(1).Status().Applied
		time.Sleep(8 * time.Second)
		if stats := s.host(1).Stats(); stats.Applied != before+1 || stats.Refused != 0 {
			t.Errorf("%d entries while idle, want 1: %+v", stats.Applied-before, stats)
		}
	})
}

func TestRetire(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		pump(t.Context(), t, c, 3, 7, func(uint64) {})
		guessed := c.Session()
		guessed.Secret[15]++
		_, err := client.Retire(t.Context(), s.at("2"), guessed)
		wantError(t, err, client.ErrForgotten, "secret")
		for _, address := range []string{"2", "3"} {
			if last, err := client.Retire(t.Context(), s.at(address), c.Session()); last != 7 || err != nil {
				t.Errorf("the last command is %d: %v", last, err)
			}
			wantError(t, call(t.Context(), c, "a"), client.ErrForgotten, "open a new session")
		}
	})
}

// A backup from the port is restored, which begins another history.
func TestRestore(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		o := s.at("1", "2")
		c := connect(t.Context(), t, o)
		testenv.Must(t, call(t.Context(), c, "a"))
		event, err := first(client.Follow(t.Context(), o, client.Position{}))
		testenv.Must(t, err)
		var backup bytes.Buffer
		testenv.Must(t, client.Backup(t.Context(), o, &backup))
		s.Crash(1)
		s.options.Dir, s.options.Voters = t.TempDir(), nil
		s.options.InMemory = false
		testenv.Must(t, replica.RestoreBackup(&backup, s.options.Dir, "echo", 2))
		s.start(2, &echo{})
		wantError(t, call(t.Context(), c, "b"), client.ErrConflict, "restore")
		_, err = first(client.Follow(t.Context(), o, event.Position))
		wantError(t, err, client.ErrConflict, "restore")
		_, err = client.Retire(t.Context(), o, c.Session())
		wantError(t, err, client.ErrConflict, "restore")
		if again, err := first(client.Follow(t.Context(), o, client.Position{})); err != nil || string(again.Data) != "a" {
			t.Errorf("%+v, %v", again, err)
		}
	})
}

func TestAccess(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.allow = func(net.Conn) replica.Access { return replica.Access{} }
		s.start(1, &echo{})
		s.allow = func(net.Conn) replica.Access {
			return replica.Access{Command: func(b []byte) bool { return string(b) != "bad" }, Topic: func(topic uint64) bool { return topic == 'b' }}
		}
		s.start(2, &echo{})
		_, err := client.Connect(t.Context(), s.at("1"))
		wantError(t, err, client.ErrDenied, "Access.Command")
		_, err = client.Retire(t.Context(), s.at("1"), client.Session{ID: 1})
		wantError(t, err, client.ErrDenied, "Access.Command")
		_, err = first(client.Follow(t.Context(), s.at("1"), client.Position{}))
		wantError(t, err, client.ErrDenied, "Access.Topic")
		_, err = first(client.Follow(t.Context(), s.at("2"), client.Position{}, 'b', 'a'))
		wantError(t, err, client.ErrDenied, "topic 97")
		wantError(t, client.Backup(t.Context(), s.at("1", "2"), nil), client.ErrDenied, "Access.Backup")

		c := connect(t.Context(), t, s.at("1", "2"))
		for _, command := range []string{"a", "b", "bad", "c"} {
			c.Send(t.Context(), []byte(command))
		}
		var answered uint64
		for r, err := range c.Results(t.Context()) {
			if answered = max(answered, r.Number); err != nil {
				wantError(t, err, client.ErrDenied, "command 3")
			}
		}
		if last, err := client.Retire(t.Context(), s.at("2"), c.Session()); answered != 2 || last != 2 {
			t.Errorf("%d commands were answered and %d applied, want 2: %v", answered, last, err)
		}
		if e, err := first(client.Follow(t.Context(), s.at("2"), client.Position{})); string(e.Data) != "b" {
			t.Errorf("the first event that may be seen is %+v: %v", e, err)
		}
	})
}

// A client repeats an unanswered command at each replica in turn, so a panic in Access must not end the program.
func TestPanicInAccessRefuses(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.allow = func(c net.Conn) replica.Access { return replica.AllowAll(c.(*net.TCPConn)) }
		s.start(1, &echo{})
		s.allow = func(net.Conn) replica.Access {
			return replica.Access{Command: func(b []byte) bool { return b[0] != 0 }, Topic: func(topic uint64) bool { return []bool{'a': true}[topic] }}
		}
		s.start(2, &echo{})
		_, err := client.Connect(t.Context(), s.at("1"))
		wantError(t, err, client.ErrDenied, "Access.Command")
		wantError(t, call(t.Context(), connect(t.Context(), t, s.at("2")), ""), client.ErrDenied, "command 1")
		_, err = first(client.Follow(t.Context(), s.at("2"), client.Position{}, 'b'))
		wantError(t, err, client.ErrDenied, "topic 98")
		s.do(1, "b", "a")
		if e, err := first(client.Follow(t.Context(), s.at("2"), client.Position{})); string(e.Data) != "a" {
			t.Errorf("the first event that may be seen is %+v: %v", e, err)
		}
	})
}

func TestErrorsNameTheCause(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		try := func(o client.Options) error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err := client.Connect(ctx, o)
			return err
		}
		s.options.MinVersion, s.options.MaxVersion = 0, 0
		s.start(1, &echo{})
		wantError(t, try(client.Options{}), client.ErrInvalid, "Options.Addresses")
		wantError(t, try(s.at("2", "3")), context.DeadlineExceeded, "2: connection refused; 3: connection refused")
		wantError(t, try(s.at("1")), client.ErrInvalid, "version 0")
		other := s.at("1", "2")
		other.Service = "other"
		wantError(t, try(other), client.ErrInvalid, `the service "echo", not of "other"`)
		s.start(2, &echo{})
		testenv.Must(t, client.Backup(t.Context(), s.at("1"), new(bytes.Buffer)))
		s.host(1).hung.Store(true)
		wantError(t, try(s.at("1")), context.DeadlineExceeded, "silent for 300ms")
		wantError(t, try(client.Options{Dial: func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				far.Read(make([]byte, 100))
				far.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
			}()
			return near, nil
		}}), client.ErrInvalid, "another kind of server")
	})
}

// Neither the lack of a majority nor an address that refuses ends a session.
func TestClientOutlastsAnOutage(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.startAll()
		s.options.Name, s.options.Voters = "other", nil
		s.start(3, &echo{})
		c := connect(t.Context(), t, s.at("1", "3"))
		s.Partition(1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		wantError(t, call(ctx, c, "a"), context.DeadlineExceeded, "voters")
		s.host(1).hung.Store(true)
		time.Sleep(2 * time.Second)
		s.host(1).hung.Store(false)
		s.Heal()
		if r, err := c.Receive(t.Context()); err != nil || string(r.Data) != "\x01\x00\x00\x00\x00\x00\x00\x00a" {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestNewSessionsAreLimited(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		s.do(1, "a")
		began := time.Now()
		for i := range 201 {
			c := connect(t.Context(), t, s.at("1"))
			testenv.Must(t, call(t.Context(), c, strconv.Itoa(i)))
			c.Close()
		}
		if took := time.Since(began); took.Round(time.Second) != 2*time.Second {
			t.Errorf("201 sessions in %v of simulated time", took)
		}
	})
}

// The replica welcomes the client, and only then notices that it is cut off.
func TestBackupMovesBeforeItsFirstByte(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		s.do(1, "first")
		time.Sleep(time.Second)
		s.Partition(1)
		var backup bytes.Buffer
		testenv.Must(t, client.Backup(t.Context(), s.at("1", "2"), &backup))
		_, err := replica.CheckBackup(&backup)
		testenv.Must(t, err)
	})
}
