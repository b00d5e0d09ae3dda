package daemon

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/daemon/ipcio"
)

// eventSocket is the daemon's end of a client's event socket. write does not block:
// bytes that the kernel does not accept at once wait in a queue, up to a limit. If the
// cluster is to wait for the client (hold), there is no queue, and the caller must write
// the rest with writeAll.
type eventSocket struct {
	conn     *net.UnixConn
	direct   *ipcio.Writer // writes to conn without waiting
	maxBytes int
	hold     bool
	onLoop   bool // the writer is the processor's loop, which has no time to evict clients when the clientMemory is full
	account  *account

	mu            sync.Mutex
	queue         []piece
	current       piece // piece that writeQueue is writing
	bytes         int   // total size of queue and current
	long          int   // bytes of a message that was longer than maxBytes, until the queue is empty; see admit
	writing       bool  // the goroutine of writeQueue is running
	closing       bool  // close conn when the queue is empty
	err           error
	delayed       uint64          // writes that the socket did not accept at once
	running       sync.WaitGroup  // the goroutine of writeQueue, for the method wait
	halfFull      atomic.Bool     // more than half of maxBytes are queued
	progress      atomic.Uint64   // total bytes that writeAll has written; if it grows, the client is probably reading
	caughtUp      chan struct{}   // signaled when the queue has been written completely
	relayCaughtUp chan<- struct{} // signals the relay when the queue has been written; nil if the client never had a relay
	large         atomic.Bool     // conn has the large send buffer

	allDelayed *atomic.Uint64 // the server's count of delayed writes to all clients
}

var (
	errEvicted = errors.New("daemon: no memory for the events of this client")
	errTooFar  = errors.New("daemon: too many events wait for this client")
)

func newEventSocket(conn *net.UnixConn, maxBytes int, hold bool, allDelayed *atomic.Uint64) (*eventSocket, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	return &eventSocket{conn: conn, direct: ipcio.NewWriter(raw), maxBytes: maxBytes, hold: hold, allDelayed: allDelayed, caughtUp: make(chan struct{}, 1)}, nil
}

// writeResult is the result of eventSocket.write.
type writeResult int

const (
	writeDone   writeResult = iota
	writeQueued             // the rest waits in the queue
	writeFull               // the rest could not be queued, because of hold or onLoop: the caller must write it later
	writeTooFar             // the queue is full: the client is to be disconnected
	writeFailed             // the client no longer reads, or was disconnected
)

// write writes b or puts a copy of it into the queue. It returns how many bytes the
// socket has accepted.
func (s *eventSocket) write(b []byte) (n int, _ writeResult) {
	s.mu.Lock()
	writing, err := s.writing, s.err
	s.mu.Unlock()
	if err != nil {
		return 0, writeFailed
	}
	if writing {
		return 0, s.enqueue(b)
	}
	for n < len(b) && err == nil {
		var k int
		k, err = s.direct.Write(s.nextWrite(b[n:]))
		n += k
	}
	if err != nil && !isTransient(err) {
		s.mu.Lock()
		s.drop(err)
		s.mu.Unlock()
		return n, writeFailed
	}
	if n == len(b) {
		return n, writeDone
	}
	s.mu.Lock()
	s.delayed++
	s.mu.Unlock()
	s.allDelayed.Add(1)
	if s.hold {
		return n, writeFull
	}
	return n, s.enqueue(b[n:])
}

// enqueue puts a copy of b into the queue.
func (s *eventSocket) enqueue(b []byte) writeResult {
	if s.onLoop && s.account.memory.isFull(len(b)) {
		return writeFull
	}
	s.mu.Lock()
	result := s.admit(len(b))
	s.mu.Unlock()
	if result != writeQueued {
		return result
	}
	pieces, ok := s.account.memory.store(s.account.uid, s.account, b, 1) // may lock the sockets of others
	if !ok {
		return writeFailed
	}
	return s.push(pieces)
}

// push appends pieces to the queue, and starts a goroutine to write it. The socket frees them.
func (s *eventSocket) push(pieces []piece) writeResult {
	n := 0
	for _, p := range pieces {
		n += len(p.bytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if result := s.admit(n); result != writeQueued {
		s.account.memory.free(pieces, 1)
		return result
	}
	for _, p := range pieces {
		if last := len(s.queue) - 1; last < 0 || !s.queue[last].join(p) {
			s.queue = append(s.queue, p)
		}
	}
	s.addBytes(n)
	if !s.writing {
		s.writing = true
		s.running.Go(s.writeQueue)
	}
	return writeQueued
}

// admit returns writeQueued if n more bytes may wait. If that is too many, it drops the queue, and returns writeTooFar
// once. One message may be longer than the limit, and does not count then: otherwise a program with a low limit could never receive
// it. s.mu is held.
func (s *eventSocket) admit(n int) writeResult {
	if s.bytes == 0 {
		s.long = 0
	}
	if s.long == 0 && n > s.maxBytes {
		s.long = n
	}
	switch {
	case s.err != nil:
		return writeFailed
	case s.bytes+n > s.maxBytes+s.long:
		s.drop(errTooFar)
		return writeTooFar
	}
	return writeQueued
}

// addBytes notes that n bytes more wait, or that -n bytes were read.
func (s *eventSocket) addBytes(n int) {
	s.bytes += n
	s.halfFull.Store(s.bytes > s.maxBytes/2)
	s.account.setWaiting(s.bytes, n < 0)
}

// writeQueue writes the queue until it is empty.
func (s *eventSocket) writeQueue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) > 0 {
		p := s.queue[0]
		s.queue, s.current = s.queue[1:], p
		s.mu.Unlock()
		err := s.writeAll(p.bytes)
		s.mu.Lock()
		if s.err != nil {
			s.account.memory.endWrite(p)
			break
		}
		s.account.memory.free([]piece{p}, 1)
		s.addBytes(-len(p.bytes))
		s.current = piece{}
		if err != nil {
			s.drop(err)
		}
	}
	s.writing, s.queue = false, nil
	for _, c := range []chan<- struct{}{s.caughtUp, s.relayCaughtUp} {
		select {
		case c <- struct{}{}:
		default:
		}
	}
	if s.closing {
		s.conn.Close()
	}
}

// writeAll waits until the socket has accepted all of b.
func (s *eventSocket) writeAll(b []byte) error {
	for len(b) > 0 {
		p := s.nextWrite(b)
		n, err := s.direct.Write(p)
		if full := errors.Is(err, syscall.EAGAIN); full || isTransient(err) {
			n, err = s.conn.Write(p)
			if full && err == nil {
				s.enlarge() // the client has read
			}
		}
		s.progress.Add(uint64(n))
		b = b[n:]
		switch {
		case err == nil:
		case isTransient(err):
			time.Sleep(time.Millisecond)
		default:
			return err
		}
	}
	return nil
}

// isTransient reports whether a write has failed because the socket is full, or the system has no memory for it at the moment.
func isTransient(err error) bool {
	return errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}

// nextWrite returns as much of b as one write may have.
func (s *eventSocket) nextWrite(b []byte) []byte {
	if s.large.Load() {
		return b
	}
	return b[:min(len(b), smallWrite)]
}

// enlarge gives the socket the large send buffer, if there is memory.
func (s *eventSocket) enlarge() {
	if s.large.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.account.addBuffer(2*largeSendBuffer) || s.hold { // the kernel doubles it (SO_SNDBUF, socket(7))
		s.conn.SetWriteBuffer(largeSendBuffer)
		s.large.Store(true)
	}
}

// drop empties the queue for good. s.mu is held.
func (s *eventSocket) drop(err error) {
	if s.err != nil {
		return
	}
	s.account.memory.free(s.queue, 1)
	if s.current.block != nil {
		s.account.memory.giveUp(s.current)
	}
	s.addBytes(-s.bytes)
	s.queue, s.err = nil, err
}

// abandon drops all that waits, now and later.
func (s *eventSocket) abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(errEvicted)
}

// isBehind reports whether events wait in the queue, or the client will never read any more.
func (s *eventSocket) isBehind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writing || s.err != nil
}

// isFarBehind reports whether the queue is longer than a program that reads lets it become.
func (s *eventSocket) isFarBehind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes > farBehindBytes
}

// status returns the number of bytes in the queue, and how many writes the socket did
// not accept at once.
func (s *eventSocket) status() (bytes int, delayed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes, s.delayed
}

// limitWrites makes writes fail that take longer than finishTimeout from now.
func (s *eventSocket) limitWrites() { s.conn.SetWriteDeadline(time.Now().Add(finishTimeout)) }

// finish closes the socket when the queue is written, or after finishTimeout.
func (s *eventSocket) finish() {
	s.limitWrites()
	s.enlarge() // what the kernel takes now is there for the client after the daemon has ended
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	if !s.writing {
		s.conn.Close()
	}
}

// wait waits until nothing more is written. The caller has made sure that there are no
// more calls of write, and that the socket is closed or will be.
func (s *eventSocket) wait() { s.running.Wait() }
