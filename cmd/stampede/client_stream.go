package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/text/printable"
)

// backlogHelp is part of the help of the verbs that call stream.
const backlogHelp = `

After a signal, it prints what is still waiting; a second signal ends it at
once. After --timeout, it does so for one second, and completes the last line.`

// streamBatch is the largest number of events that are printed between two flushes.
const streamBatch = 128

// An eventWriter prints an event that was received at some time, and reports whether it counts for --count.
type eventWriter func(*bufio.Writer, *evs.Event, time.Time) (counts bool, err error)

// errNoReader is the cause with which a stream is cancelled when nobody reads its output any more.
var errNoReader = errors.New("the output has no reader")

// stream joins groups and writes their events until count of them counted, or for ever if count is 0.
func (r *remote) stream(ctx context.Context, o evs.HandleOptions, groups []evs.Group, count uint64, write eventWriter) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		if awaitNoReader() {
			cancel(errNoReader)
		}
	}()
	p := eventPrinter{out: r.out, notices: printable.Stderr, write: write, count: count}
	h, err := r.open(ctx, o, groups...)
	if err == nil {
		defer h.Close()
		err = p.print(ctx, h.Receive)
	}
	switch {
	case !errors.Is(err, context.Canceled):
		return err
	case count > 0 && context.Cause(ctx) != errNoReader:
		return fmt.Errorf("interrupted: %d of %d came", p.done, count)
	}
	return nil
}

// awaitNoReader waits until the pipe of the standard output has lost its reader. A write would notice that too, but a
// quiet group causes none. For other kinds of output it returns false at once, even for a named pipe, which can get
// another reader.
func awaitNoReader() bool {
	name, _ := os.Readlink("/proc/self/fd/1") // Without /proc, the next write notices the end.
	if !strings.HasPrefix(name, "pipe:") {
		return false
	}
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: 1}}, -1) // It asks for no events, so only an error of the pipe ends it.
		if err != unix.EINTR {
			return err == nil
		}
	}
}

// An eventPrinter prints the events of a handle.
type eventPrinter struct {
	out     io.Writer
	notices io.Writer
	write   eventWriter
	count   uint64      // number of events after which it ends; 0 = no limit
	done    uint64      // number of printed events that count
	expired atomic.Bool // whether the timeout and backlogGrace have passed
}

// print prints events until count is reached or receive fails. It flushes before it waits for more. A handle returns
// waiting events even after ctx has ended, so print itself stops a backlog that outlasts the timeout.
func (p *eventPrinter) print(ctx context.Context, receive func(context.Context, []evs.Event) (int, error)) error {
	returned := make(chan struct{})
	defer close(returned)
	stop := context.AfterFunc(ctx, func() { p.watchBacklog(ctx.Err(), returned) })
	defer stop()
	w := bufio.NewWriterSize(p.out, 64<<10)
	events := make([]evs.Event, streamBatch)
	for {
		n, err := receive(ctx, events)
		if err != nil {
			return err
		}
		now := time.Now()
		for i := 0; i < n && !p.complete() && !p.expired.Load(); i++ {
			counts, err := p.write(w, &events[i], now)
			if err != nil {
				return err
			}
			if counts {
				p.done++
			}
		}
		if err := w.Flush(); err != nil || p.complete() {
			return err
		}
		if p.expired.Load() {
			return ctx.Err()
		}
	}
}

func (p *eventPrinter) complete() bool { return p.count > 0 && p.done == p.count }

// watchBacklog acts if print has not returned within backlogGrace after its context has ended with err. After the
// timeout, it stops print. After a signal, it only tells the user, because scripts rely on getting the whole backlog.
func (p *eventPrinter) watchBacklog(err error, returned <-chan struct{}) {
	select {
	case <-returned:
		return
	case <-time.After(backlogGrace):
	}
	if errors.Is(err, context.DeadlineExceeded) {
		p.expired.Store(true)
		return
	}
	fmt.Fprintln(p.notices, "stampede: printing the backlog; a second signal ends the program at once")
}
