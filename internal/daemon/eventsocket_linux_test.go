package daemon

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/ipc/ipcio"
)

// isInPoller reports whether an epoll instance of this process watches the descriptor of c.
func isInPoller(t *testing.T, c syscall.Conn) bool {
	t.Helper()
	raw, err := c.SyscallConn()
	must(t, err)
	var info syscall.Stat_t
	must(t, raw.Control(func(fd uintptr) { must(t, syscall.Fstat(int(fd), &info)) }))
	names, err := filepath.Glob("/proc/self/fdinfo/*")
	must(t, err)
	for _, name := range names {
		text, _ := os.ReadFile(name) // Other tests close descriptors meanwhile.
		for line := range strings.Lines(string(text)) {
			if strings.HasPrefix(line, "tfd:") && strings.Contains(line, fmt.Sprintf(" ino:%x ", info.Ino)) {
				return true
			}
		}
	}
	return false
}

// transportPair is a transport and the program's side of it.
type transportPair struct {
	transport
	socket  *eventSocket
	program net.Conn
	take    func(n int) // takes n bytes of events, and prepares for a doorbell
}

// withUnwatchedTransports runs a test for both kinds of transport, after the program has kept up for unwatchStreak writes.
func withUnwatchedTransports(t *testing.T, test func(*testing.T, *transportPair)) {
	for _, name := range []string{"socket", "ring"} {
		t.Run(name, func(t *testing.T) {
			p := newTransportPair(t, name == "ring")
			for range unwatchStreak {
				if !isInPoller(t, p.socket.current()) {
					t.Fatal("the socket has left the poller too early")
				}
				if n, full, err := p.write([][]byte{{1}}); n != 1 || full || err != nil {
					t.Fatalf("%d bytes, full %v, %v", n, full, err)
				}
				p.take(1)
			}
			if isInPoller(t, p.socket.current()) {
				t.Fatal("each read of the program still wakes the daemon")
			}
			test(t, p)
		})
	}
}

func newTransportPair(t *testing.T, hasRing bool) *transportPair {
	own, file, err := ipcio.SocketPair(smallSendBuffer)
	must(t, err)
	defer file.Close()
	program, err := net.FileConn(file)
	must(t, err)
	must(t, program.SetDeadline(time.Now().Add(5*time.Minute)))
	p := &transportPair{program: program}
	t.Cleanup(func() { p.close(); program.Close() })
	read := func(n int) {
		_, err := io.ReadFull(program, make([]byte, n))
		must(t, err)
	}
	if !hasRing {
		s := &socketTransport{eventSocket: newEventSocket(own)}
		s.large.Store(true) // so that it needs no account
		p.transport, p.socket, p.take = s, &s.eventSocket, read
		return p
	}
	memory, memoryFile, err := ipcio.CreateMemory(0, 1<<12)
	must(t, err)
	memoryFile.Close()
	t.Cleanup(memory.Close)
	_, writer := memory.DaemonSide()
	_, reader := memory.ProgramSide()
	reader.Grant(reader.Size())
	reader.PrepareSleep()
	r := &ringTransport{eventSocket: newEventSocket(own), ring: writer}
	p.transport, p.socket = r, &r.eventSocket
	p.take = func(n int) {
		read(1) // the doorbell
		for n > 0 {
			b, err := reader.Take(n)
			must(t, err)
			n -= len(b)
		}
		reader.PrepareSleep()
		if reader.Grant(reader.Size()) {
			program.Write([]byte{1})
		}
	}
	return p
}

// fill writes until the transport is full, and returns the number of bytes.
func (p *transportPair) fill(t *testing.T) int {
	t.Helper()
	n, full, err := p.write([][]byte{make([]byte, 1<<20)})
	if n == 0 || !full || err != nil {
		t.Fatalf("%d bytes, full %v, %v", n, full, err)
	}
	return n
}

func TestUnwatchedSocketWaitsForRoomAgain(t *testing.T) {
	withUnwatchedTransports(t, func(t *testing.T, p *transportPair) {
		n := p.fill(t)
		if !isInPoller(t, p.socket.current()) {
			t.Fatal("nothing would end a wait")
		}
		waited := make(chan error)
		go func() { waited <- p.wait() }()
		p.take(n)
		must(t, <-waited)
		p.fill(t)
	})
}

func TestUnwatchedSocketKeepsItsDeadline(t *testing.T) {
	withUnwatchedTransports(t, func(t *testing.T, p *transportPair) {
		p.finish(time.Unix(1, 0))
		p.fill(t)
		if err := p.wait(); !os.IsTimeout(err) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestUnwatchedSocketShowsTheEndOfEitherSide(t *testing.T) {
	withUnwatchedTransports(t, func(t *testing.T, p *transportPair) {
		if p.hasEnded() {
			t.Error("an open socket has ended")
		}
		p.program.Close()
		eventually(t, "the end of the socket", p.hasEnded) // A child of another test may have a copy until its exec.
	})
	withUnwatchedTransports(t, func(t *testing.T, p *transportPair) {
		p.close()
		if _, err := p.program.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the program got %v, want EOF", err)
		}
	})
}

// A closed file stands in for a process without free descriptors, because the limit would hit other tests.
func TestSocketThatCannotReturnToThePollerStillTimesOut(t *testing.T) {
	withUnwatchedTransports(t, func(t *testing.T, p *transportPair) {
		p.socket.file.Close()
		must(t, p.socket.prepareWait(ipcio.Conn.SetDeadline))
		p.finish(time.Unix(1, 0))
		if err := p.socket.prepareWait(ipcio.Conn.SetDeadline); !os.IsTimeout(err) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

// A wait without a full transport stands in for a process without free descriptors: both find the socket outside the poller.
func TestSocketThatCannotReturnToThePollerNoticesTheProgramsEnd(t *testing.T) {
	withUnwatchedTransports(t, func(t *testing.T, p *transportPair) {
		must(t, p.wait())
		p.program.Close()
		eventually(t, "the end of the socket", p.hasEnded) // A child of another test may have a copy until its exec.
		if p.wait() == nil {
			t.Error("the queue would go on waiting for a program that has ended")
		}
	})
}

func TestSocketThatCannotReturnToThePollerGrowsWhenTheProgramReads(t *testing.T) {
	p := newTransportPair(t, false)
	s := p.transport.(*socketTransport)
	s.account = newRig(t, ServerOptions{}).s.memory.open(0, func(string) {})
	defer s.account.close()
	s.large.Store(false)
	for range unwatchStreak {
		s.beginWrite()
	}
	_, _, err := s.write([][]byte{{1}})
	must(t, err)
	must(t, s.wait())
	if s.large.Load() {
		t.Error("a program that does not read has got the large buffer")
	}
	p.take(1)
	must(t, s.wait())
	if !s.large.Load() {
		t.Error("a program that reads gets only a small buffer of events after each pause")
	}
}

// The socket leaves the poller during the round trips, and returns during the pauses.
func TestProgramThatKeepsUpAndPausesInTurnGetsAllEvents(t *testing.T) {
	r := newRig(t, ServerOptions{})
	for _, socketOnly := range []bool{true, false} {
		h, long := r.dial(evs.HandleOptions{SocketOnly: socketOnly}), bytes.Repeat([]byte{'x'}, 64<<10)
		for range 3 {
			for range 4 * unwatchStreak {
				send(t, h, 1)
				receive(t, h, 1)
			}
			count := eventRingBytes/len(long) + 8
			for k := range count {
				long[0] = byte(k)
				must(t, h.McastJoined(testContext(t), evs.Agreed, long))
			}
			must(t, h.Flush(testContext(t)))
			for k, got := range receive(t, h, count) {
				if len(got) != len(long) || got[0] != byte(k) {
					t.Fatalf("message %d has %d bytes and the number %d", k, len(got), got[0])
				}
			}
		}
		must(t, h.Close())
	}
}
