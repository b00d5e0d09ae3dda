package outbox

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/wire"
)

const queueBytes, messageBytes = 256 << 10, 1000

// rig is a Queue with the Loop that a test runs by hand.
type rig struct {
	*Queue
	t        *testing.T
	now      int64
	wakes    int
	sentNow  int
	finished []*batch.Loan
}

func (r *rig) Now() int64     { return r.now }
func (r *rig) Wake()          { r.wakes++ }
func (r *rig) SendNow()       { r.sentNow++ }
func (r *rig) IsCaller() bool { return false }

func withRig(t *testing.T, f func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		packer := batch.PackerConfig{DatagramBytes: 1400, MaxMessage: queueBytes, QueueBytes: core.QueueCapacity(queueBytes, queueBytes)}
		r := &rig{t: t, now: 1}
		var err error
		r.Queue, err = New(Config{Packer: packer, Memory: make([]byte, 2*batch.QueueMemory(packer)), Bytes: queueBytes, MaxMessageBytes: queueBytes, GroupsOf: groupsOf}, r)
		if err != nil {
			t.Fatal(err)
		}
		r.pass(0)
		defer r.Close()
		f(t, r)
	})
}

// pass takes up to n datagrams, which all members then have, and whose messages are then ordered.
func (r *rig) pass(n int) PassResult {
	datagrams := make([]batch.Datagram, n)
	n, _ = r.Take(datagrams)
	r.now += int64(time.Millisecond)
	result := r.AfterPass(&Pass{Now: r.now, Returned: datagrams[:n], Ordered: r.queue.Sent(), Ended: r.finished})
	r.finished = result.Ended
	synctest.Wait()
	return result
}

// handle is an Owner whose program receives nothing.
type handle struct {
	Sender
	isClosed   atomic.Bool
	cannotWait bool
	resumed    int // number of calls of Resume
}

func (h *handle) IsFull() bool        { return false }
func (h *handle) BeginWait(bool) bool { return !h.cannotWait }
func (h *handle) Resume()             { h.resumed++ }

func (r *rig) handle() *handle {
	h := new(handle)
	h.Sender = r.NewSender(h, &h.isClosed)
	return h
}

func (h *handle) send(ctx context.Context, mode Mode) error {
	_, _, err := h.Send(ctx, &batch.Message{Guarantee: wire.Agreed}, [][]byte{make([]byte, messageBytes)}, mode)
	return err
}

// fill sends until the queue is full. The sender then gives its place in line up.
func (r *rig) fill() {
	h := r.handle()
	for h.send(r.t.Context(), Try) == nil {
	}
	h.Abandon()
}

// A call runs on a goroutine of its own.
type call chan error

func begin(f func() error) call {
	c := make(call, 1)
	go func() { c <- f() }()
	synctest.Wait()
	return c
}

func (c call) wantWaiting(t *testing.T) {
	t.Helper()
	if len(c) > 0 {
		t.Fatalf("the call has returned %v", <-c)
	}
}

func (c call) want(t *testing.T, want error) {
	t.Helper()
	synctest.Wait()
	if len(c) == 0 {
		t.Fatalf("the call still waits, want %v", want)
	}
	if err := <-c; err != want {
		t.Errorf("the call returns %v, want %v", err, want)
	}
}

func TestSenderWaitsUntilThereIsRoom(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.fill()
		h, before := r.handle(), r.Stats().Accepted
		sending := begin(func() error { return h.send(t.Context(), Wait) })
		if result := r.pass(0); result.Waiting != 1 {
			t.Errorf("%d calls wait", result.Waiting)
		}
		sending.wantWaiting(t)
		r.pass(1000)
		sending.want(t, nil)
		if s := r.Stats(); s.Accepted != before+1 || s.Waiting != 0 {
			t.Errorf("%d messages were accepted before, and the counters are %+v", before, s)
		}
	})
}

func TestCallThatCannotWaitAnyLongerSendsNothing(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.fill()
		h, before := r.handle(), r.Stats().Accepted
		begin(func() error { return h.send(t.Context(), Try) }).want(t, batch.ErrFull)

		ctx, cancel := context.WithCancel(t.Context())
		sending := begin(func() error { return h.send(ctx, Wait) })
		cancel()
		sending.want(t, context.Canceled)

		h.cannotWait = true
		begin(func() error { return h.send(t.Context(), Wait) }).want(t, ErrWouldBlock)
		if s := r.Stats(); s.Accepted != before || s.Waiting != 0 {
			t.Errorf("%d messages were accepted before, and the counters are %+v", before, s)
		}
	})
}

func TestClosingEndsOnlyTheCallsThatItConcerns(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.fill()
		closing, other := r.handle(), r.handle()
		abandoned := begin(func() error { return closing.send(t.Context(), Wait) })
		sending := begin(func() error { return other.send(t.Context(), Wait) })
		flushing := begin(func() error { return other.Flush(t.Context()) })

		closing.isClosed.Store(true)
		closing.Abandon()
		abandoned.want(t, ErrClosed)
		sending.wantWaiting(t)
		r.Refuse()
		sending.want(t, ErrClosed)
		flushing.wantWaiting(t)
		r.Close()
		flushing.want(t, ErrClosed)
	})
}

func TestFlushWaitsForTheMessagesOfAllSenders(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.fill()
		flushing := begin(func() error { return r.handle().Flush(t.Context()) })
		r.pass(10)
		flushing.wantWaiting(t)
		r.pass(1000)
		flushing.want(t, nil)
	})
}

func TestOnlyACallThatWaitsForItselfFails(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.fill()
		patient, stuck := r.handle(), r.handle()
		waiting := begin(func() error { return patient.send(t.Context(), Wait) })
		failing := begin(func() error { return stuck.send(t.Context(), Wait) })
		r.pass(0)
		stuck.Fail()
		r.pass(0)
		failing.want(t, ErrWouldBlock)
		waiting.wantWaiting(t)
	})
}

func TestLoanEndsWhenAllMembersHaveTheMessage(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		_, lent, err := r.handle().Send(t.Context(), &batch.Message{Guarantee: wire.Agreed, Origin: 7}, [][]byte{make([]byte, queueBytes)}, Lend)
		if err != nil || !lent {
			t.Fatalf("lent is %t, and the error %v", lent, err)
		}
		if result := r.pass(10); !result.Lent || len(result.Ended) > 0 {
			t.Errorf("after a part of the message: %+v", result)
		}
		if result := r.pass(1000); result.Lent || len(result.Ended) != 1 || result.Ended[0].Handle != 7 {
			t.Errorf("after the whole message: %+v", result)
		}
	})
}

func TestOnlyMessagesThatComeSinglyAreSentByTheirSender(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		h := r.handle()
		sendInEachPass := func(messages int) {
			for range 10 {
				for range messages {
					begin(func() error { return h.send(t.Context(), Wait) }).want(t, nil)
				}
				r.pass(1000)
			}
		}
		sendInEachPass(2)
		if r.wakes != 10 || r.sentNow != 0 {
			t.Errorf("bursts have woken the loop %d times, and were sent at once %d times", r.wakes, r.sentNow)
		}
		sendInEachPass(1)
		if r.sentNow != 10-sparseStreak {
			t.Errorf("%d of 10 single messages were sent at once", r.sentNow)
		}
	})
}

func TestLoneMessagesNeedNoGap(t *testing.T) {
	for _, isLone := range []bool{false, true} {
		var s spacing
		for number := uint64(1); number < sparseStreak; number++ {
			if s.noteFirst(0, number, isLone) {
				t.Errorf("message %d comes singly already", number)
			}
		}
		if got := s.noteFirst(0, sparseStreak, isLone); got != isLone {
			t.Errorf("lone %v: got %v", isLone, got)
		}
		if s.noteFirst(0, sparseStreak+2, isLone) {
			t.Error("a message that has found the queue in use did not end the streak")
		}
	}
}
