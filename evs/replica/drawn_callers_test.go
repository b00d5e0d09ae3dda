package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"stampede/evs/replica/client"
)

// These callers run beside the goroutine of the test, so they cannot use drawnWorld.random.

func (w *drawnWorld) anyHost() *timedHost { return w.hosts[rand.IntN(len(w.hosts))] }

// sequence is a Stream or a Client.
type sequence interface {
	Send(context.Context, []byte) (uint64, error)
	Receive(context.Context) (Result, error)
}

// sendSome sends commands, of which the first has a flag, and checks the results that arrive in time.
func (w *drawnWorld) sendSome(s sequence, flag byte, timeout time.Duration) (sent [][]byte) {
	ctx, cancel := context.WithTimeout(w.ctx, timeout)
	defer cancel()
	for i := range 1 + rand.IntN(8) {
		command := w.history.newCommand()
		if i == 0 {
			command = append(command, flag)
		}
		if _, err := s.Send(ctx, command); err != nil {
			w.history.noteVoid(command, err)
			break
		}
		sent = append(sent, command)
		time.Sleep(time.Duration(rand.IntN(2)) * 5 * time.Millisecond)
	}
	for _, command := range sent {
		result, err := s.Receive(ctx)
		if err != nil {
			break
		}
		w.history.noteResult(command, result.Data)
	}
	return sent
}

// countApplied checks that commands have taken effect in their order and without a gap, and returns how many have.
func (h *history) countApplied(commands [][]byte) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var last uint64
	for i, command := range commands {
		if count := h.commands[binary.LittleEndian.Uint64(command)].count; count != 0 {
			h.require(i == n && count > last, "command %d of a sequence takes effect before its predecessor", i+1)
			last = count
			n++
		}
	}
	return n
}

func (h *history) noteAllVoid(commands [][]byte, why string) {
	for _, command := range commands {
		h.noteVoid(command, errors.New(why))
	}
}

// useStream sends through a new Stream. If its replica ends, it follows the recipe for resuming.
func (w *drawnWorld) useStream(h *timedHost, timeout time.Duration) {
	r := h.replica()
	s := r.NewStream()
	sent := w.sendSome(s, setsTimer, timeout)
	s.Close()
	w.history.noteAllVoid(sent[s.Submitted():], "not submitted")
	w.Cleanup(func() { w.history.countApplied(sent) })
	for r.driver.err() != nil && sleepUnlessDone(w.ctx, 20*time.Millisecond) {
		if w.read(h)(w.ctx) == nil {
			w.history.noteAllVoid(sent[w.history.countApplied(sent):], "not applied before the Read after a restart")
			return
		}
	}
}

// breakingOptions are those of a client that loses half of its connections within a time.
func (w *drawnWorld) breakingOptions(within time.Duration) client.Options {
	o := w.clientOptions(w.anyHost())
	dial := o.Dial
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil && rand.IntN(2) == 0 {
			time.AfterFunc(rand.N(within), func() { conn.Close() })
		}
		return conn, err
	}
	return o
}

// useSession sends in a new session. Retire must then tell how many of the commands take effect.
func (w *drawnWorld) useSession(timeout time.Duration) {
	o := w.breakingOptions(200 * time.Millisecond)
	c, err := client.Connect(w.ctx, o)
	if err != nil {
		w.history.require(w.ctx.Err() != nil, "Connect fails: %v", err)
		return
	}
	sent := w.sendSome(c, watchesSession, timeout)
	c.Close()
	last, err := client.Retire(w.ctx, o, c.Session())
	if err != nil {
		w.history.require(w.ctx.Err() != nil, "Retire fails: %v", err)
		return
	}
	applied := w.history.countApplied(sent)
	w.history.require(last == uint64(applied), "Retire returns %d, and %d commands were applied", last, applied)
	w.history.noteAllVoid(sent[applied:], "retired")
}

// repeatDoAs gives one command to several replicas.
func (w *drawnWorld) repeatDoAs(timeout time.Duration) {
	id, err := w.anyHost().replica().NewClient(w.ctx)
	if err != nil {
		return
	}
	command := w.history.newCommand()
	for range 3 {
		err := w.try(func(ctx context.Context) error {
			result, err := w.anyHost().replica().DoAs(ctx, id, 1, command)
			if err == nil {
				w.history.noteResult(command, result)
			}
			return err
		}, timeout)
		w.history.require(!errors.Is(err, ErrForgotten) && !errors.Is(err, ErrOldNumber), "DoAs fails: %v", err)
	}
}

// follow checks the output of the service until the test ends.
func (w *drawnWorld) follow() {
	for e, err := range client.Follow(w.ctx, w.breakingOptions(time.Second), client.Position{}) {
		if err != nil {
			w.history.require(w.ctx.Err() != nil, "Follow fails: %v", err)
			return
		}
		isNext := w.events.noteFollowed(e.Position.Event, drawnEvent{e.Topic, binary.LittleEndian.Uint64(e.Data)})
		w.history.require(isNext, "the follower gets a wrong event: %+v", e)
	}
}

type drawnEvent struct{ topic, command uint64 }

// eventRecord has the events that the machines have emitted, and how many the follower has got.
type eventRecord struct {
	mu       sync.Mutex
	emitted  []drawnEvent
	followed uint64
}

// noteEmitted reports whether all machines have emitted the same event with this number.
func (r *eventRecord) noteEmitted(number uint64, e drawnEvent) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if number > uint64(len(r.emitted)) {
		r.emitted = append(r.emitted, e)
	}
	return r.emitted[number-1] == e
}

// noteFollowed reports whether an event is the next one for the follower.
func (r *eventRecord) noteFollowed(number uint64, e drawnEvent) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.followed++
	return number == r.followed && r.emitted[number-1] == e
}

func (r *eventRecord) allFollowed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.followed == uint64(len(r.emitted))
}
