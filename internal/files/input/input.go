// Package input reads files that users name. What is too long for its purpose is refused: a wrong name, such as that of a device, may
// lead to a file without an end. Waiting for a pipe or a terminal ends with a context.
package input

import (
	"context"
	"fmt"
	"io"
	"os"
)

// File returns the content of a file, or an error if it has more than most bytes. kind names the expected content in that error: "script".
func File(ctx context.Context, path, kind string, most int64) ([]byte, error) {
	f, err := Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, most+1))
	if err != nil {
		return nil, err
	}
	if int64(len(content)) > most {
		return nil, fmt.Errorf("%s: longer than %d bytes: this is no %s", path, most, kind)
	}
	return content, nil
}

// Await returns the result of read, unless ctx ends first. read then goes on in the background, because a call of a dead network
// file system cannot be interrupted.
func Await[T any](ctx context.Context, read func() (T, error)) (T, error) {
	var result, none T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// Open opens a file. Reading it ends with ctx.
func Open(ctx context.Context, path string) (io.ReadCloser, error) {
	f, err := Await(ctx, func() (*os.File, error) { return os.Open(path) }) // A named pipe opens when somebody writes to it.
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{Reader(ctx, f), f}, nil
}

// Reader returns a reader of r that ends with ctx. A read of r that waits goes on in the background.
func Reader(ctx context.Context, r io.Reader) io.Reader {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return regular{ctx, r}
		}
	}
	return &reader{ctx: ctx, r: r, buffer: make([]byte, 64<<10), filled: make(chan struct{}, 1)}
}

// regular reads a file that never makes its reader wait, but may be very long.
type regular struct {
	ctx context.Context
	r   io.Reader
}

func (r regular) Read(b []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.r.Read(b)
}

type reader struct {
	ctx    context.Context
	r      io.Reader
	buffer []byte
	filled chan struct{} // signals that the read in the background has finished and has set rest and err
	rest   []byte        // bytes that the background read has put into the buffer and that Read has not returned yet
	err    error         // error of the background read; Read returns it once the buffered bytes are consumed
}

func (r *reader) Read(b []byte) (int, error) {
	if r.ctx.Err() != nil { // the read in the background may still be writing r.rest and r.err
		return 0, context.Cause(r.ctx)
	}
	if len(r.rest) == 0 && r.err == nil {
		go func() {
			n, err := r.r.Read(r.buffer)
			r.rest, r.err = r.buffer[:n], err
			r.filled <- struct{}{}
		}()
		select {
		case <-r.filled:
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	if len(r.rest) == 0 {
		return n, r.err
	}
	return n, nil
}
