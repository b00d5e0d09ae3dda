package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// history checks that the counter of a timedService is linearizable. Each command is unique, and the machines say at which
// count they apply it. So there is only one order to check, however many commands go unanswered.
type history struct {
	t *testing.T

	mu       sync.Mutex
	commands []commandRecord // indexed by the number that is the command
	order    []uint64        // the commands in the order of their effects
	revealed uint64          // highest count that a caller has been told
}

type commandRecord struct {
	began time.Time
	after uint64 // history.revealed when the command was given
	count uint64 // 0 until the command is applied
	void  bool   // whether the caller was told that the command has no effect
}

// require reports only the first violation, because the later ones usually follow from it.
func (h *history) require(ok bool, format string, args ...any) {
	if !ok && !h.t.Failed() {
		h.t.Errorf("a promise is broken: "+format, args...)
	}
}

func (h *history) newCommand() []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.commands = append(h.commands, commandRecord{began: time.Now(), after: h.revealed})
	return binary.LittleEndian.AppendUint64(nil, uint64(len(h.commands)-1))
}

// recordOf returns what is known about a command so far.
func (h *history) recordOf(command []byte) commandRecord {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.commands[binary.LittleEndian.Uint64(command)]
}

func (h *history) noteApplied(command, count uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if count > uint64(len(h.order)) {
		c := &h.commands[command]
		h.require(c.count == 0, "command %d takes effect at %d and at %d", command, c.count, count)
		h.require(!c.void, "command %d takes effect after an error that rules this out", command)
		c.count = count
		h.order = append(h.order, command)
	}
	h.require(h.order[count-1] == command, "commands %d and %d both count to %d", h.order[count-1], command, count)
}

func (h *history) noteResult(command, result []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, count := h.commands[binary.LittleEndian.Uint64(command)], binary.LittleEndian.Uint64(result)
	h.require(count == c.count, "a command has counted to %d, and returns %d", c.count, count)
	h.require(count > c.after, "a command returns %d, after another call has returned %d", count, c.after)
	h.revealed = max(h.revealed, count)
}

func (h *history) noteVoid(command []byte, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &h.commands[binary.LittleEndian.Uint64(command)]
	h.require(c.count == 0, "a command has counted to %d, and fails with %q", c.count, err)
	c.void = true
}

// An operation gives one command or reads once, and checks the answer.
type operation func(context.Context) error

// reading returns an operation that reads the count with f.
func (h *history) reading(f func(context.Context) ([]byte, error)) operation {
	return func(ctx context.Context) error {
		h.mu.Lock()
		before := h.revealed
		h.mu.Unlock()
		result, err := f(ctx)
		if err != nil {
			return err
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		count := binary.LittleEndian.Uint64(result)
		h.require(count >= before, "a stale read returns %d, after another call has returned %d", count, before)
		h.revealed = max(h.revealed, count)
		return nil
	}
}

// writing returns an operation that gives a new command to f.
func (h *history) writing(f func(context.Context, []byte) ([]byte, error)) operation {
	return func(ctx context.Context) error {
		command := h.newCommand()
		result, err := f(ctx, command)
		if err == nil {
			h.noteResult(command, result)
		}
		return err
	}
}

func (s *timedService) do(h *timedHost) operation {
	return s.history.writing(func(ctx context.Context, command []byte) ([]byte, error) {
		result, err := h.replica().Do(ctx, command)
		if err != nil && !errors.Is(err, ErrUnknown) {
			s.history.noteVoid(command, err)
		}
		return result, err
	})
}

// doAs takes an idle client of DoAs for each command, or a new one.
func (s *timedService) doAs(h *timedHost) operation {
	idle := make(chan ClientID, 1<<14)
	var numbers atomic.Uint64
	return s.history.writing(func(ctx context.Context, command []byte) (_ []byte, err error) {
		var id ClientID
		select {
		case id = <-idle:
		default:
			if id, err = h.replica().NewClient(ctx); err != nil {
				return nil, err
			}
		}
		defer func() { idle <- id }()
		return h.replica().DoAs(ctx, id, numbers.Add(1), command)
	})
}

func (s *timedService) read(h *timedHost) operation {
	return s.history.reading(func(ctx context.Context) (count []byte, err error) {
		p := h.program.Load()
		err = p.replica.Read(ctx, func() { count = p.encodeCount() })
		return count, err
	})
}

func (s *timedService) connect(first *timedHost) *client.Client {
	c, err := client.Connect(s.ctx, s.clientOptions(first))
	testenv.Must(s.T, err)
	s.running.Go(func() {
		<-s.ctx.Done()
		c.Close()
	})
	return c
}

func (s *timedService) call(first *timedHost) operation {
	return s.history.writing(s.connect(first).Call)
}

func (s *timedService) query(first *timedHost) operation {
	r, err := client.NewReader(s.clientOptions(first))
	testenv.Must(s.T, err)
	s.running.Go(func() {
		<-s.ctx.Done()
		r.Close()
	})
	return s.history.reading(func(ctx context.Context) ([]byte, error) {
		var count bytes.Buffer
		_, err := r.Query(ctx, nil, &count)
		return count.Bytes(), err
	})
}
