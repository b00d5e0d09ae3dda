// Package ipcio has what two processes of one machine need to exchange records and
// the standard library does not offer: sockets that are read and written without
// waiting, the credentials of the peer, and shared memory.
//
// In shared memory one process writes blocks and the other reads them:
//
//	position: counts all bytes ever written; the place is position mod size
//
//	     freed           next
//	───────┬──────────────┬──────────────
//	 free  │ being read   │     free
//	───────┴──────────────┴──────────────
//
// A block never wraps around the end of the memory: the bytes left there are skipped.
// The processes tell each other the positions through a socket; docs/ipc.md has the
// records for it.
//
// The memory is a sealed memfd (memfd_create(2), F_SEAL_FUTURE_WRITE, Linux 5.1). The
// reader can neither write to it nor shorten it, so it cannot harm the writer. The
// reader's mapping remains valid after the writer has exited.
package ipcio

import (
	"errors"
	"fmt"
	"os"
	"sync"
)

// MemoryWriter is the writing side of shared memory. It is not safe for concurrent
// use. Invariant: freed <= next <= freed + len(mem).
type MemoryWriter struct {
	mem         []byte
	next, freed uint64
	reported    uint64 // the last position that the reader reported; <= freed
}

// Reserve returns memory for a block of at least n bytes, or nil if there is not
// enough. The slice has length 0 and all the contiguous free memory as its capacity.
// It is valid until Commit or the next Reserve.
func (w *MemoryWriter) Reserve(n int) []byte {
	size := uint64(len(w.mem))
	if n > len(w.mem) {
		return nil
	}
	if w.next == w.freed { // start at 0 again: that memory is in the caches
		w.next += (size - w.next%size) % size
		w.freed = w.next
	}
	free, at := w.freed+size-w.next, w.next%size
	if rest := size - at; uint64(n) > rest {
		if free < rest+uint64(n) {
			return nil
		}
		w.next += rest
		free, at = free-rest, 0
	}
	if uint64(n) > free {
		return nil
	}
	end := min(at+free, size)
	return w.mem[at:at:end]
}

// Commit makes the first n bytes of the reserved memory a block, and returns its
// position.
func (w *MemoryWriter) Commit(n int) (position uint64) {
	position = w.next
	w.next += uint64(n)
	return position
}

// Free frees all blocks before a position that the reader has reported. It returns
// an error if the reader cannot have meant that position.
func (w *MemoryWriter) Free(position uint64) error {
	if position < w.reported || position > w.next {
		return fmt.Errorf("shared memory: the reader freed position %d, want %d to %d", position, w.reported, w.next)
	}
	w.reported, w.freed = position, max(w.freed, position)
	return nil
}

// Close unmaps the memory. The reader's mapping remains.
func (w *MemoryWriter) Close() {
	unmap(w.mem)
	w.mem = nil
}

// MemoryReader is the reading side of shared memory. Only Close and CloseUnused may
// be called concurrently with other methods.
type MemoryReader struct {
	mu     sync.Mutex
	file   *os.File // file of the shared memory; closed once it is mapped
	mem    []byte
	closed bool
}

// NewMemoryReader returns a reader of the memory in file, which came from the
// writer. The reader closes the file. It maps the memory when Block is first called.
func NewMemoryReader(file *os.File) *MemoryReader { return &MemoryReader{file: file} }

// ErrBlock means that the writer named a block outside the memory.
var ErrBlock = errors.New("shared memory: no such block")

// Block returns the n bytes at a position. They are valid until the writer is told
// that they are free, or until Close.
func (r *MemoryReader) Block(position uint64, n uint32) ([]byte, error) {
	if r.mem == nil {
		if err := r.open(); err != nil {
			return nil, err
		}
	}
	size := uint64(len(r.mem))
	if size == 0 || uint64(n) > size-position%size {
		return nil, ErrBlock
	}
	at := position % size
	return r.mem[at : at+uint64(n) : at+uint64(n)], nil
}

func (r *MemoryReader) open() (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return os.ErrClosed
	}
	if r.mem, err = mapReadOnly(r.file); err == nil {
		err = r.file.Close()
	}
	return err
}

// CloseUnused closes the reader if Block was never called.
func (r *MemoryReader) CloseUnused() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mem == nil && !r.closed {
		r.closed = true
		r.file.Close()
	}
}

// Close releases the memory. A program that still reads a block after that sees zeros, or
// blocks of a later MemoryReader.
func (r *MemoryReader) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	r.closed = true
	if r.mem == nil {
		r.file.Close()
	}
	unmapReadOnly(r.mem)
	r.mem = nil
}

// Credentials identify the process at the other end of a unix socket.
type Credentials struct {
	PID    int
	UID    uint32
	GID    uint32
	Groups []uint32 // supplementary groups; Linux reports them from version 4.13 on
}
