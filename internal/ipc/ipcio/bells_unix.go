//go:build unix

package ipcio

import "syscall"

// maxUnreadBells is how many doorbells a BellReader knowingly leaves in the socket while it sleeps. One more may have
// come late. The smallest send buffer of Linux holds five, so there is always room for the one that ends the sleep.
const maxUnreadBells = 3

// BellReader waits for the doorbells of a ring, and leaves most of them in the socket. It is not safe for concurrent use.
//
// A doorbell is a byte that the ring's writer sends to wake the reader. Each time such a byte is read, the kernel tells the
// writer that its socket has room. If the writer is a Go program, that wakes one of its threads, which has nothing to do.
// Unread doorbells do no harm, because the runtime's poller is edge-triggered and still reports each new one.
type BellReader struct {
	socket *Reader
	read   func(fd uintptr) bool // the function with which socket would wait and read
	ring   *RingReader
	unread int  // number of waits that have ended since the last read
	tried  bool // whether try has run in the present call of Wait
	bells  [64]byte
}

// NewBellReader returns a BellReader for a ring whose doorbells come through a socket of package net.
func NewBellReader(raw syscall.RawConn, ring *RingReader) *BellReader {
	r := &BellReader{socket: NewWaitingReader(raw), ring: ring}
	r.read, r.socket.try = r.socket.try, r.try
	return r
}

// Wait waits for the doorbell that RingReader.PrepareSleep has asked for. It may return earlier. Its errors are those of
// Reader.Read.
func (r *BellReader) Wait() error {
	r.tried = false
	_, err := r.socket.Read(r.bells[:])
	return err
}

// try reports whether the wait is over. The poller forgets what came before the first call, so that call must find a
// doorbell or the end of the socket by itself.
func (r *BellReader) try(fd uintptr) (done bool) {
	first := !r.tried
	r.tried = true
	switch {
	case !mayOmitCall():
	case r.ring.IsRung():
		if r.unread < maxUnreadBells {
			r.unread++
			r.socket.n, r.socket.err = 1, nil
			return true
		}
	case first && r.unread > 0 && !mayHaveShutDown(int(fd)):
		return false
	}
	r.unread = 0
	return r.read(fd)
}
