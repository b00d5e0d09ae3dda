package core

import (
	"testing"

	"stampede/batch"
)

func newQueue(t *testing.T) *Queue {
	c := batch.PackerConfig{DatagramBytes: 1000, MaxMessage: 1000, QueueBytes: 100_000}
	q, err := NewQueue(c, batch.NewArena(make([]byte, batch.QueueMemory(c))))
	if err != nil {
		t.Fatal(err)
	}
	return q
}

// The loop must be woken for the first message after Take has found the queue empty, and for
// no other.
func TestQueueWakesLoopForFirstMessage(t *testing.T) {
	q := newQueue(t)
	send := func(wake bool) {
		t.Helper()
		if _, err := q.Append(&batch.Message{}, [][]byte{make([]byte, 600)}); err != nil {
			t.Fatal(err)
		}
		if got := q.NoteAppended(); got != wake {
			t.Errorf("NoteAppended returns %v, want %v", got, wake)
		}
	}
	take := func(room, want, left int) (ds []batch.Datagram) {
		t.Helper()
		ds = make([]batch.Datagram, room)
		if n, backlog := q.Take(ds); n != want || backlog != left {
			t.Errorf("Take returns %d, %d, want %d, %d", n, backlog, want, left)
		}
		return ds[:want]
	}
	q.Repack(1000)
	send(false) // the loop has not looked yet
	send(false)
	q.Release(take(1, 1, 1), nil)
	send(false) // the loop has left something behind
	q.Release(take(9, 2, 0), nil)
	send(true)
	send(false)
	q.Release(take(2, 2, 0), nil) // as many as there was credit for
	send(true)
	send(false)
	if _, wake := q.Release(take(9, 2, 0), nil); wake || q.HoldsBack() {
		t.Error("an empty queue holds something back")
	}
}

// If Take holds datagrams back because too many others are in use, the loop must be woken when
// one of these is released.
func TestQueueWakesLoopForMemory(t *testing.T) {
	q := newQueue(t)
	var inUse []batch.Datagram
	for accepted := true; accepted; { // until memory is short
		accepted = false
		for q.Queued() < 90_000 {
			if _, err := q.Append(&batch.Message{}, [][]byte{make([]byte, 600)}); err != nil {
				break
			}
			accepted = true
		}
		ds := make([]batch.Datagram, 10)
		n, _ := q.Take(ds)
		inUse = append(inUse, ds[:n]...)
	}
	q.Repack(1000) // copies what waits, beside the datagrams in use
	if n, backlog := q.Take(make([]batch.Datagram, 1)); n != 0 || backlog == 0 || !q.HoldsBack() {
		t.Fatalf("Take returns %d, %d although memory is short", n, backlog)
	}
	if _, wake := q.Release(nil, nil); wake || !q.HoldsBack() {
		t.Error("the loop is woken though nothing was released")
	}
	if _, wake := q.Release(inUse, nil); !wake || q.HoldsBack() {
		t.Error("the loop is not woken when memory is released")
	}
	if n, _ := q.Take(make([]batch.Datagram, 1000)); n == 0 {
		t.Error("Take still returns nothing")
	}
}
