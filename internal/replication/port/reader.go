package port

import (
	"io"
	"net"
)

// BufferBytes is how much a Reader reads at once, unless a frame is longer.
const BufferBytes = 64 << 10

// Reader splits a stream into frames. Its memory grows with the bytes that arrive, never with the length that a frame claims.
type Reader struct {
	In io.Reader
	// Reuse lets Fill overwrite the frames that were returned. Without it they stay valid, for one allocation per BufferBytes.
	Reuse bool

	buffer  []byte
	start   int // offset in the buffer of the first byte that has not been returned in a frame
	longest int // bytes of the longest frame that has been returned
}

// reusedBytes is the size up to which a Reader with Reuse keeps a buffer that has grown. The frames of long answers and
// backups have BufferBytes of data and a header, so each would otherwise need two new buffers.
const reusedBytes = BufferBytes + 64

// Next returns the next frame if all of it is buffered. A length above limit is an error.
func (r *Reader) Next(limit int) (f Frame, ok bool, err error) {
	b := r.buffer[r.start:]
	if len(b) < 4 {
		return f, false, nil
	}
	n := le.Uint32(b)
	if n == 0 || uint64(n) > uint64(limit) {
		return f, false, Errorf(Invalid, "a frame has the length %d, which must be 1 to %d: see docs/port.md", n, limit)
	}
	end := 4 + int(n)
	if len(b) < end {
		return f, false, nil
	}
	f = Frame{Type(b[4]), b[5:end:end]}
	if int(f.Type) < len(fixedBytes) && len(f.fields) < fixedBytes[f.Type] {
		return Frame{}, false, Errorf(Invalid, "a frame of type %d is too short for its fields: see docs/port.md", f.Type)
	}
	r.start += end
	r.longest = max(r.longest, end)
	return f, true, nil
}

// Partial returns the buffered beginning of the next frame, after Next has returned no frame.
func (r *Reader) Partial() []byte { return r.buffer[r.start:] }

// Fill reads once. Call it only after Next has returned neither a frame nor an error.
func (r *Reader) Fill() error {
	rest := r.Partial()
	if len(r.buffer) == cap(r.buffer) || r.Reuse && r.start > 0 {
		size := r.nextSize()
		fits := size <= cap(r.buffer) && cap(r.buffer) <= max(size, reusedBytes)
		if !r.Reuse || !fits {
			r.buffer = make([]byte, 0, size)
		}
		r.buffer, r.start = append(r.buffer[:0], rest...), 0
	}
	n, err := r.In.Read(r.buffer[len(r.buffer):cap(r.buffer)])
	if r.buffer = r.buffer[:len(r.buffer)+n]; n > 0 {
		return nil
	}
	return err
}

// nextSize returns the size of the buffer in which the next frame continues.
func (r *Reader) nextSize() int {
	rest := r.Partial()
	switch {
	case r.buffer == nil:
		return 4 + MaxHello
	case len(rest) < 4 || FrameBytes(rest) <= BufferBytes:
		return BufferBytes
	case r.Reuse && len(rest) < BufferBytes:
		// The buffer must not grow yet, because a server counts its memory only once BufferBytes of a frame have arrived.
		return BufferBytes
	}
	// The buffer grows to at most twice the bytes that have arrived of this frame, or of the longest earlier one. It has room
	// for the next frame's length field, so that the next buffer can get its size before that frame's body is read.
	arrived := max(len(rest), r.longest)
	whole := FrameBytes(rest) + 4
	return max(BufferBytes, arrived+min(arrived, whole-arrived))
}

// Read waits for the next frame.
func (r *Reader) Read(limit int) (Frame, error) {
	for {
		if f, ok, err := r.Next(limit); ok || err != nil {
			return f, err
		}
		if err := r.Fill(); err != nil {
			return Frame{}, err
		}
	}
}

// Close closes c at once. The Close method of a TLS connection would wait for seconds if the peer does not read.
func Close(c net.Conn) {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		wrapper.NetConn().Close()
	}
	c.Close()
}
