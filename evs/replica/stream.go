package replica

import (
	"bytes"
	"context"
	"errors"
	"iter"

	"stampede/evs"
	"stampede/evs/replica/client"
)

// Window is the most commands of a Stream whose results were not received yet.
const Window = client.Window

// Result is what the Machine returned for the command of a Stream with a number. Data is the caller's.
type Result = client.Result

// Stream submits commands without waiting for their results, as a [client.Client] does from outside the cluster. Its
// commands take effect once each, in the order of their numbers and without gaps. A result promises all that one of Do
// does. Any goroutine may call the methods.
//
// Its unanswered commands have no order relative to Do, Read or other Streams: Send(a), Send(b), Do(c) may take effect
// as a, c, b. Receive the result of a command before you begin a call that must follow it.
//
// A Stream outlasts the failures of other replicas and of the network. It ends with Close, with its replica, and with
// ErrNoQuorum if Options.NoWait is set. It can also end when a [Verifier] finds damage. Submitted then tells which
// commands may have taken effect.
//
// To resume after a crash, number your commands, and let the Machine store the last number. Open the replica again, get
// that number with [Replica.Read] at this replica, and send the rest through a new Stream. Once that Read has called
// its function, no further command from before the crash takes effect.
//
// Every replica keeps the results of the commands in flight, and Send can only estimate their size. So limit these commands
// yourself if results can suddenly become large (16,384 results of 256 KiB take 4 GiB), or if both commands and results are
// large and you are slow to call Receive.
type Stream struct {
	d       *driver
	spinner *spinner // nil without Options.Spin
	window  streamWindow
}

// NewStream returns a new Stream. It needs no Stepper, no round trip and no state at other replicas.
func (r *Replica) NewStream() *Stream {
	s := &Stream{d: &r.driver, spinner: r.spinner}
	s.window.init(&r.driver.callers, &r.driver.mu)
	return s
}

// Send copies a command, and returns its number: 1, 2, 3, and so on. It does not wait for the network. It blocks while
// Window results were not received, or 16 MiB of commands are unanswered. If results are long, accepted commands wait
// at this replica: while those under way are likely to have 16 MiB of results, or 16 MiB wait for Receive. To avoid a
// deadlock, unreceived results hold no commands back while Send is blocked by 16 MiB of unanswered commands. So up to
// Window results of any size can wait for Receive.
//
// If it returns an error, the command has no effect and uses no number. ErrTooLarge and the error of ctx leave the
// Stream as it is. After any other, the Stream has ended or is being closed.
func (s *Stream) Send(ctx context.Context, command []byte) (number uint64, err error) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	for ctx.Err() == nil {
		if number, err = s.send(command); err != evs.ErrQueueFull {
			return number, err
		}
		s.d.wakeSpinner()
		s.window.room.wait(ctx, s.d.stopped)
	}
	return 0, s.d.withProblem(ctx.Err())
}

// TrySend is like Send, but returns [evs.ErrQueueFull] instead of blocking, which leaves the Stream as it is.
func (s *Stream) TrySend(command []byte) (number uint64, err error) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	return s.send(command)
}

// send is TrySend for a caller that holds the driver's lock.
func (s *Stream) send(command []byte) (number uint64, err error) {
	d, w := s.d, &s.window
	if err := d.refusal(); err != nil {
		w.end(d.core, err, err)
	}
	switch {
	case w.sendErr != nil:
		err = w.sendErr
	case w.closing || d.callers.streams.closing:
		err = ErrClosed
	default:
		err = d.callers.checkLength(command)
	}
	if err != nil {
		d.callers.ended.errors.Add(1)
		return 0, err
	}
	if w.full() {
		return 0, evs.ErrQueueFull
	}
	if now, changed := w.add(command, d.lifetime); changed {
		d.flush(now)
	}
	return w.sent, nil
}

// Results returns the results in the order of their commands, and waits for further ones. Each result is returned once,
// so a loop may be left and begun again. Its body may call Send.
//
// An error is the last item. That of ctx leaves the Stream as it is. Any other means that the Stream has ended, and
// follows all results that had arrived by then. It is ErrUnknown if a command without a result may take effect.
func (s *Stream) Results(ctx context.Context) iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		for {
			if result, err := s.Receive(ctx); !yield(result, err) || err != nil {
				return
			}
		}
	}
}

// Receive waits for the next result, like one turn of a loop over Results.
func (s *Stream) Receive(ctx context.Context) (Result, error) {
	var one [1]Result
	_, err := s.receive(ctx, one[:], true)
	copyLong(one[:])
	return one[0], err
}

var errNoSpin = errors.New("replica: Stream.Poll needs Options.Spin: set it, or call Receive")

// Poll is Receive for a program that spins, and needs Options.Spin. It does the work of the replica on the calling
// goroutine: it submits the new commands, looks at the network, and applies what is committed. Then it fills results
// with those that have arrived, often none. It runs the Machine, and nothing can cancel it during a slow Step or
// Snapshot. Hold no lock that the Machine needs. It does not wait for results, but it blocks after Open until the stored
// log is replayed, and after StopAll until the replica has ended, which may wait 10 s for other voters.
//
// While a program polls, the replica's own goroutine rests, and commands leave with the next Poll. So call it again
// soon. Nothing is lost if you do not: that goroutine resumes when Send, Receive, Do or Read blocks, and otherwise
// about 4 ms after the last Poll. See docs/latency.md.
func (s *Stream) Poll(results []Result) (n int, err error) {
	if s.spinner == nil {
		return 0, errNoSpin
	}
	s.spinner.passForProgram()
	n, err = s.receive(context.Background(), results, false)
	copyLong(results[:n])
	return n, err
}

// receive takes the next results. The data of long ones still belongs to the replica.
func (s *Stream) receive(ctx context.Context, results []Result, wait bool) (n int, err error) {
	d, w := s.d, &s.window
	d.mu.Lock()
	defer d.mu.Unlock()
	for ctx.Err() == nil {
		if d.failed != nil {
			w.end(d.core, d.failed, d.failed)
		}
		if w.hasResult() {
			n, changed := w.take(results)
			if changed {
				d.step()
			}
			return n, nil
		}
		if w.receiveErr != nil {
			w.noteTold()
			return 0, w.receiveErr
		}
		if !wait {
			return 0, nil
		}
		if w.lane.Held() {
			w.lane.Release()
			d.step() // which may end the stream
		} else {
			d.wakeSpinner()
			w.arrived.wait(ctx, d.stopped)
		}
	}
	return 0, d.withProblem(ctx.Err())
}

// copyLong copies the results that are too long to be copied under the driver's lock.
func copyLong(results []Result) {
	for i := range results {
		if r := &results[i]; len(r.Data) > shortResult {
			r.Data = bytes.Clone(r.Data)
		}
	}
}

// Submitted returns the number of the last command that has left this replica. Once the Stream has ended, no later
// command will ever take effect. Those between the last result and this number may have, or may later, but none without
// all before it.
func (s *Stream) Submitted() uint64 {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	return s.window.submitted
}
