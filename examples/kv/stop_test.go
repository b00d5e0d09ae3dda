package main

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// pieces is a connection whose client sends a pipeline in pieces. The server begins to stop when it has read the first.
type pieces struct {
	*net.TCPConn
	afterFirst func()
}

func (c *pieces) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if f := c.afterFirst; f != nil {
		c.afterFirst = nil
		f()
	}
	return n, err
}

// twin returns another server for the replica of s, and the function that begins its stop. Thus s can go on answering.
func twin(t *testing.T, s *server) (*server, func()) {
	stopping, stop := context.WithCancel(t.Context())
	return &server{stopping: stopping, replica: s.replica, store: s.store, timeout: s.timeout, memory: s.memory, maxMessage: s.maxMessage}, stop
}

// stopAfter serves a client until its connection ends. The stop begins when the server has read first, and the client
// has then done more.
func stopAfter(t *testing.T, s *server, first string, more func(*client, *conn)) *client {
	s, stop := twin(t, s)
	client, served := connect(t, s)
	client.send(t, []byte(first))
	served.Conn = &pieces{served.Conn.(*net.TCPConn), func() {
		more(client, served)
		stop()
	}}
	served.serve()
	served.Conn.(*pieces).CloseWrite()
	return client
}

// sendPiece returns a function that sends commands, and waits until they have arrived.
func sendPiece(t *testing.T, commands string) func(*client, *conn) {
	return func(c *client, served *conn) {
		c.send(t, []byte(commands))
		for !served.hasInput() {
			time.Sleep(time.Millisecond)
		}
	}
}

func wantReplies(t *testing.T, c *client, want string) {
	t.Helper()
	got, err := io.ReadAll(c)
	testenv.Must(t, err)
	if string(got) != want {
		t.Errorf("the replies are %q, want %q", got, want)
	}
}

// redis-py writes a pipeline of more than 6 kB in pieces that end with whole commands.
func TestStopAnswersAllPiecesOfAPipeline(t *testing.T) {
	s, _ := open(t, 1)
	c := stopAfter(t, s, "INCR a\r\nINCR a\r\n", sendPiece(t, "INCR a\r\n"))
	wantReplies(t, c, ":1\r\n:2\r\n:3\r\n")
}

func TestStopDropsTheCommandOfAClientThatGivesUp(t *testing.T) {
	s, address := open(t, 1)
	c := stopAfter(t, s, "INCR a\r\n", func(c *client, served *conn) {
		testenv.Must(t, c.Conn.(*net.TCPConn).CloseWrite())
		for _, gone := peek(served.Conn); !gone; _, gone = peek(served.Conn) {
			time.Sleep(time.Millisecond)
		}
	})
	wantReplies(t, c, "")
	if got := dial(t, address).do(t, "EXISTS", "a"); got != ":0\r\n" {
		t.Errorf("EXISTS: %q", got)
	}
}

func TestStopAppliesOnlyTheAnsweredCommandsOfAClientThatNeverPauses(t *testing.T) {
	s, address := open(t, 1)
	c := stopAfter(t, s, "INCR a\r\n", func(c *client, served *conn) {
		sendPiece(t, strings.Repeat("INCR a\r\n", 10))(c, served)
		served.cutOff.Store(true)
	})
	wantReplies(t, c, ":1\r\n")
	if got := dial(t, address).do(t, "INCRBY", "a", "0"); got != ":1\r\n" {
		t.Errorf("the count is %q", got)
	}
}

// The process may end at any moment once drain has seen no connection at work.
func TestConnectionThatBeginsDuringAStopHasNoEffect(t *testing.T) {
	s, _ := open(t, 1)
	s, stop := twin(t, s)
	c, served := connect(t, s)
	sendPiece(t, "INCR a\r\n")(c, served)
	stop()
	testenv.Must(t, served.serve())
	if n := s.replica.Stats().Commands; n != 0 {
		t.Errorf("%d commands were applied", n)
	}
}
