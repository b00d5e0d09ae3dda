package trace

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
)

const (
	// bufferBytes is the size of the buffers of a Writer and a Reader: room for
	// about 400 events, so that a system call costs less than its events.
	bufferBytes = 64 << 10

	// shortLine is more than the length of a delivery to a few groups. A Writer
	// flushes when less than this is free, so that its buffer does not grow.
	shortLine = 1 << 10
)

// Writer writes the events of a processor. Several goroutines can use it at the
// same time; lines are written in the order of the calls.
//
// A Writer buffers deliveries and configuration changes. It writes a start, a
// send and a leave at once, together with everything before them, so that they
// are in the file when Write returns. What is still in the buffer is lost if the
// process is killed.
type Writer struct {
	mu   sync.Mutex
	w    io.Writer
	file io.Closer // trace file that Close must close; nil if the caller supplied the destination
	buf  []byte
	err  error
}

// NewWriter returns a Writer to w. Close does not close w.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: w, buf: make([]byte, 0, bufferBytes)}
}

// Open returns a Writer that appends to a file and creates it if necessary. It
// removes an incomplete line at the end, which an earlier life left when it was
// killed.
func Open(path string) (*Writer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return nil, fmt.Errorf("trace: %w", err)
	}
	if err := removeIncompleteLine(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("trace: %w", err)
	}
	w := NewWriter(f)
	w.file = f
	return w, nil
}

// removeIncompleteLine truncates the file after its last newline.
func removeIncompleteLine(f *os.File) error {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err // a pipe has no earlier lines
	}
	var buf [4096]byte
	for end := info.Size(); end > 0; {
		begin := max(end-int64(len(buf)), 0)
		if _, err := f.ReadAt(buf[:end-begin], begin); err != nil {
			return err
		}
		if i := bytes.LastIndexByte(buf[:end-begin], '\n'); i >= 0 {
			return f.Truncate(begin + int64(i) + 1)
		}
		end = begin
	}
	return f.Truncate(0)
}

// Write writes an event and does not keep e. After an error all further calls
// return the same error and write nothing, because a trace with a gap would
// prove nothing.
func (w *Writer) Write(e *Event) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return w.err
	}
	w.buf = e.AppendTo(w.buf)
	if e.Kind == Send || e.Kind == Start || e.Kind == Leave || len(w.buf) >= bufferBytes-shortLine {
		w.flush()
	}
	return w.err
}

// Flush writes the buffered events.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flush()
	return w.err
}

func (w *Writer) flush() {
	if w.err != nil || len(w.buf) == 0 {
		return
	}
	if _, err := w.w.Write(w.buf); err != nil {
		w.err = fmt.Errorf("trace: %w", err)
	}
	w.buf = w.buf[:0]
}

// Close flushes the Writer, and closes the file if Open opened it. Further calls
// of Write return os.ErrClosed.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if errors.Is(w.err, os.ErrClosed) {
		return w.err
	}
	w.flush()
	err := w.err
	w.err = fmt.Errorf("trace: %w", os.ErrClosed)
	if w.file != nil {
		err = errors.Join(err, w.file.Close())
	}
	return err
}
