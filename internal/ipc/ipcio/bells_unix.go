//go:build unix

package ipcio

import "syscall"

// maxUnreadBells is how many doorbells a BellReader knowingly leaves in the socket while it sleeps. One more may have
// come late. The smallest send buffer of Linux holds five, so there is always room for the one that ends the sleep.
const maxUnreadBells = 3

// BellReader waits for the doorbells of a ring, and leaves most of them in the socket. It is not safe for concurrent use.
//
// To read a doorbell makes the other end of the socket writable anew. If that belongs to a Go process, this wakes one of
// its threads for nothing. The runtime's poller reports each new doorbell, even if earlier ones are unread.
type BellReader struct {
	socket Reader
	read   func(fd uintptr) bool // the function with which socket would wait and read
	ring   *RingReader
	unread int  // number of waits that have ended since the last read
	slept  bool // whether the present call of Wait has slept
	bells  [64]byte
}

// NewBellReader returns a BellReader for a ring whose doorbells come through a socket of package net.
func NewBellReader(raw syscall.RawConn, ring *RingReader) *BellReader {
	r := &BellReader{ring: ring}
	r.socket.init(raw, read)
	r.socket.wait = true
	r.read, r.socket.try = r.socket.try, r.try
	return r
}

// Wait waits for the doorbell that RingReader.PrepareSleep has asked for. It may return earlier. Its errors are those of
// Reader.Read.
func (r *BellReader) Wait() error {
	r.slept = false
	_, err := r.socket.Read(r.bells[:])
	return err
}

// try reports whether the wait is over. The poller forgets what came before the first call, so that call must find a
// doorbell or the end of the socket by itself.
func (r *BellReader) try(fd uintptr) (done bool) {
	first := !r.slept
	r.slept = true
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
