package client_test

import (
	"bytes"
	"net"
	"strings"
	"testing"
	"time"

	"stampede/evs/replica/client"
	"stampede/internal/replication/port"
	"stampede/internal/testkit/testenv"
)

// lastWords reads until the replica closes the connection, and returns the text of its error frame.
func lastWords(conn net.Conn) (text string) {
	defer conn.Close()
	for r := (port.Reader{In: conn}); ; {
		f, err := r.Read(port.MaxFrame)
		if err != nil {
			return text
		}
		if f.Type == port.TypeError {
			text = f.Err().Error()
		}
	}
}

// Each input ends its own connection, with a reason, while a client goes on.
func TestBadInput(t *testing.T) {
	hello := string((&port.Hello{Purpose: port.Commands}).Append(nil))
	queries := string((&port.Hello{Purpose: port.Queries}).Append(nil))
	frame := func(t port.Type, number uint64) string { return string(port.AppendNumbered(nil, t, number, nil)) }
	long := port.AppendNumbered(nil, port.TypeCommand, 1, make([]byte, 300_000))
	inputs := []struct{ name, input, want string }{
		{"nothing", "", "no hello has arrived"},
		{"half a hello", hello[:20], "no hello has arrived"},
		{"HTTP", "GET / HTTP/1.1\r\n\r\n", "does not begin with a hello"},
		{"zeros", strings.Repeat("\x00", 1<<20), "does not begin with a hello"},
		{"no hello", frame(port.TypeCommand, 1), "does not begin with a hello"},
		{"a later protocol", strings.Replace(hello, "STPR\x01", "STPR\x02", 1), "version 2"},
		{"an unknown purpose", string((&port.Hello{Purpose: 6}).Append(nil)), "unknown purpose"},
		{"a new session with results", string((&port.Hello{Purpose: port.Commands, Number: 1}).Append(nil)), "number 0"},
		{"two hellos", hello + hello, "expected command 1"},
		{"a gap", hello + frame(port.TypeCommand, 2), "expected command 1"},
		{"an early acknowledgement", hello + frame(port.TypeAck, 1), "expected command 1"},
		{"a short frame", hello + "\x01\x00\x00\x00\x02", "too short"},
		{"an endless frame", hello + "\xff\xff\xff\xff" + strings.Repeat("x", 1<<20), "length 4294967295"},
		{"a command among queries", queries + frame(port.TypeCommand, 1), "expected a query"},
		{"a long query", queries + string(port.AppendQuery(nil, make([]byte, port.MaxQuery+1))), "1 to 65537"},
		{"an empty batch", queries + "\x01\x00\x00\x00\x0c", "does not fit its queries"},
		{"half a length", hello + "\x09", "stalled for 5s"},
		{"half a long command", hello + string(long[:200_000]), "stalled for 5s"},
	}
	simulate(t, 1, func(t *testing.T, s *service) {
		s.query = (*echo).query
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		done := make(chan bool, len(inputs))
		for _, x := range inputs {
			conn, _ := s.dial(t.Context(), "1")
			go conn.Write([]byte(x.input))
			go func() {
				if got := lastWords(conn); !strings.Contains(got, x.want) {
					t.Errorf("%s: the replica says %q, want %q", x.name, got, x.want)
				}
				done <- true
			}()
		}
		pump(t.Context(), t, c, 1, 70, func(uint64) { time.Sleep(100 * time.Millisecond) })
		if stats := s.host(1).Stats(); len(done) != len(inputs) || stats.Refused != uint64(len(inputs)) || stats.Connections != 1 {
			t.Errorf("%d of %d connections have ended: %+v", len(done), len(inputs), stats)
		}
	})
}

// A client that sends without end and never reads gets at most a window of commands applied, beside the results of one write.
func TestClientThatNeverReads(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		s.do(1, "a")
		conn, _ := s.dial(t.Context(), "1")
		conn.Write((&port.Hello{Purpose: port.Commands}).Append(nil))
		_, err := (&port.Reader{In: conn}).Read(port.MaxHello)
		testenv.Must(t, err)
		for n := uint64(0); err == nil; {
			var b []byte
			for range 1000 {
				n++
				b = port.AppendNumbered(b, port.TypeCommand, n, nil)
			}
			_, err = conn.Write(b)
		}
		if stats := s.host(1).Stats(); stats.Commands > client.Window+port.BufferBytes/16 || stats.Refused != 1 {
			t.Errorf("%+v", stats)
		}
	})
}

func TestConnectionsAreLimited(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.startAll()
		s.do(1, "a")
		open := func(n int) (last net.Conn) {
			for range n {
				last, _ = s.host(1).Dial(t.Context(), "")
			}
			return last
		}
		conn := open(1025)
		conn.Write((&port.Hello{Purpose: port.Follow}).Append(nil))
		if got := lastWords(conn); !strings.Contains(got, "1024 connections") {
			t.Errorf("the replica says %q", got)
		}
		testenv.Must(t, call(t.Context(), connect(t.Context(), t, s.at("1", "2")), "b"))
		open(1100)
		if n := s.host(1).Stats().Connections; n > 2048 {
			t.Errorf("%d connections", n)
		}
		testenv.Must(t, client.Backup(t.Context(), s.at("1"), new(bytes.Buffer))) // after the silent ones have timed out
	})
}
