package daemon

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"stampede/internal/ipc/ipcio"
)

// eventSocket is the daemon's end of a program's event socket.
//
// Each time the program reads, the kernel tells the runtime's poller that the socket has room. That wakes a thread of the
// daemon for nothing, and the program pays for waking it. So the socket leaves the poller while the program keeps up,
// and returns when the daemon must wait for the program.
//
// It moves only during transport.write, so transport.wait may use it without a lock.
type eventSocket struct {
	conn   ipcio.Conn    // the socket while it is in the poller; otherwise nil
	file   *os.File      // the socket while it is not; otherwise nil
	direct *ipcio.Writer // writes to the socket without blocking

	streak   int       // number of writes since the transport was last full, up to unwatchStreak
	deadline time.Time // argument of the last call of transport.finish
}

const (
	// unwatchStreak is the number of writes without a wait after which a socket leaves the poller. To leave and return takes
	// about 16 system calls, so a program that is often behind costs a quarter of a call more for each write.
	unwatchStreak = 64
	// descriptorPause is how long transport.wait sleeps if the process had no descriptor to return the socket to the poller.
	descriptorPause = 10 * time.Millisecond
)

func newEventSocket(conn ipcio.Conn) eventSocket {
	s := eventSocket{conn: conn}
	s.renewWriter()
	return s
}

// current returns the socket in its present form.
func (s *eventSocket) current() syscall.Conn {
	if s.file != nil {
		return s.file
	}
	return s.conn
}

func (s *eventSocket) renewWriter() {
	raw, _ := s.current().SyscallConn() // fails only for a nil connection
	s.direct = ipcio.NewWriter(raw)
}

// beginWrite is called before a write to the socket. It takes the socket out of the poller if it is time.
func (s *eventSocket) beginWrite() {
	if s.file != nil {
		return
	}
	s.streak++
	if s.streak < unwatchStreak {
		return
	}
	s.streak = 0
	if file, err := ipcio.Unwatch(s.conn); err == nil { // An error only costs wake-ups until the next attempt.
		s.conn = nil
		s.file = file
		s.renewWriter()
	}
}

// prepareWait is called when the transport is full. It returns the socket to the poller, and sets the deadline with set.
// If the process has no descriptor for that, s.conn remains nil, and the error tells whether the deadline has passed.
func (s *eventSocket) prepareWait(set func(ipcio.Conn, time.Time) error) error {
	s.streak = 0
	if s.file == nil {
		return nil
	}
	conn, err := net.FileConn(s.file)
	if err != nil {
		if !s.deadline.IsZero() && time.Now().After(s.deadline) {
			return os.ErrDeadlineExceeded
		}
		return nil
	}
	s.file.Close()
	s.file = nil
	s.conn = conn.(ipcio.Conn)
	s.renewWriter()
	return set(s.conn, s.deadline)
}

// pause takes the place of a wait in the poller if prepareWait had no descriptor. It looks for the end of the program,
// because a write to a full ring does not touch the socket, and so would never fail.
func (s *eventSocket) pause() error {
	time.Sleep(descriptorPause)
	if s.hasEnded() {
		return io.EOF
	}
	return nil
}

// setDeadline sets the deadline with set, or leaves that to prepareWait.
func (s *eventSocket) setDeadline(set func(ipcio.Conn, time.Time) error, deadline time.Time) {
	s.deadline = deadline
	if s.conn != nil {
		set(s.conn, deadline)
	}
}

func (s *eventSocket) unread() int { return s.direct.Unread() }

func (s *eventSocket) hasEnded() bool { return ipcio.HasEnded(s.current()) }

func (s *eventSocket) close() {
	if s.file != nil {
		s.file.Close()
	} else {
		s.conn.Close()
	}
}
