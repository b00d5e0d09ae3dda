package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// drainTimeout is how long closing waits for the results of Streams. Docker kills a program ten seconds after SIGTERM.
const drainTimeout = 5 * time.Second

// openStreams is what Replica.Close must know of the replica's Streams. The driver's lock guards it.
type openStreams struct {
	busy    map[*streamWindow]struct{} // the Streams that have unanswered commands; an idle one can be garbage collected
	closing bool                       // whether Replica.Close was called
	untold  uint64                     // commands that ended Streams have left without a result, and have not reported
}

// Close makes Send fail, waits up to five seconds for the results of the commands that Send has accepted, and ends the
// Stream. Nil means that all of them have taken effect. Otherwise the error wraps ErrUnknown, and Submitted tells which
// may have. The results need not be received, but they still can be. They come from the Machine, so call Close neither
// from it or from a function of Read, nor with a lock that it needs.
func (s *Stream) Close() error {
	w := &s.window
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	s.d.drain(w)
	w.noteTold()
	return lossError(w.lost)
}

// closeStreams closes all Streams, and returns an error if they have lost commands without reporting that.
func (d *driver) closeStreams() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &d.callers.streams
	s.closing = true
	d.drain(slices.Collect(maps.Keys(s.busy))...)
	return lossError(s.untold)
}

// drain ends streams when all their commands are answered, or after drainTimeout. The caller holds d.mu.
func (d *driver) drain(streams ...*streamWindow) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	for _, w := range streams {
		w.closing = true
		w.room.broadcast()
		w.lane.Drain()
	}
	for _, w := range streams {
		if w.unanswered > 0 && d.refusal() == nil {
			d.step()
		}
		for w.unanswered > 0 && d.refusal() == nil && ctx.Err() == nil {
			d.wakeSpinner()
			w.settled.wait(ctx, d.stopped)
		}
		w.end(d.core, ErrClosed, ErrClosed)
	}
}

// noteTold notes that the program has got an error for the commands that the stream has lost, so Replica.Close need not
// report them. Once that call has begun, it reports them anyway, because another goroutine may have got the error.
func (w *streamWindow) noteTold() {
	if s := &w.callers.streams; !w.told && !s.closing {
		w.told = true
		s.untold -= w.lost
	}
}

func lossError(commands uint64) error {
	if commands == 0 {
		return nil
	}
	return fmt.Errorf("%w: %d commands that Stream.Send has accepted have no result, and may be lost", ErrUnknown, commands)
}
