package replica

import (
	"container/heap"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"
)

// Timers is a set of timers with ids. It is a part of a Stepper's state, and takes over the alarm: a machine has one
// Timers, and does not call Step.WakeAt itself. The zero value has no timers.
//
// Packages gob and json store a Timers like any other field. Assigning it copies no timers, so Freezer.Freeze must call
// Clone.
type Timers struct {
	queue timerQueue
}

// Set starts the timer with an id, or moves it to another time. The zero time cancels it.
//
// s is the present step. It is nil in Machine.Restore, for a machine that stores its deadlines in a format of its own.
func (t *Timers) Set(s *Step, id uint64, due time.Time) {
	if i, ok := t.queue.index[id]; ok {
		heap.Remove(&t.queue, i)
	}
	if !due.IsZero() {
		t.queue.add(timer{alarmTime(due), id})
	}
	t.setAlarm(s)
}

// Due removes the timers that s.Time has reached, and yields their ids, by time and then by id. Call it in each step
// with the cause Alarm, or simply in every step.
//
// The loop may call Set. It ends after as many ids as there were timers at its beginning, even if it keeps setting
// timers that are due already. What is left, also after a break, causes another Alarm step.
func (t *Timers) Due(s *Step) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		defer t.setAlarm(s)
		for range t.queue.Len() {
			if t.queue.Len() == 0 || t.queue.list[0].due > alarmTime(s.Time) {
				return
			}
			id := t.queue.list[0].id
			if heap.Pop(&t.queue); !yield(id) {
				return
			}
		}
	}
}

// Clone returns a copy that later changes of t do not affect.
func (t *Timers) Clone() Timers {
	return Timers{timerQueue{slices.Clone(t.queue.list), maps.Clone(t.queue.index)}}
}

func (t *Timers) setAlarm(s *Step) {
	switch {
	case s == nil:
	case t.queue.Len() == 0:
		s.WakeAt(time.Time{})
	default:
		s.WakeAt(time.Unix(0, t.queue.list[0].due).UTC())
	}
}

const (
	timersFormat = 1 // first byte of the result of MarshalBinary
	timerBytes   = 16
)

// MarshalBinary returns the timers, in 16 bytes each. The result is the same at all replicas.
func (t Timers) MarshalBinary() ([]byte, error) {
	b := append(make([]byte, 0, 1+timerBytes*len(t.queue.list)), timersFormat)
	for _, x := range t.queue.list {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, uint64(x.due)), x.id)
	}
	return b, nil
}

// UnmarshalBinary replaces the timers by those that MarshalBinary has returned. After an error, they are unchanged.
func (t *Timers) UnmarshalBinary(b []byte) error {
	if len(b)%timerBytes != 1 || b[0] != timersFormat {
		return errors.New("replica: these are not the bytes of Timers.MarshalBinary: check that Restore reads what Snapshot writes")
	}
	var q timerQueue
	for b = b[1:]; len(b) > 0; b = b[timerBytes:] {
		x := timer{int64(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:])}
		if _, twice := q.index[x.id]; twice || x.due < 1 {
			return fmt.Errorf("replica: timer %d is damaged: check that Restore reads what Snapshot writes", x.id)
		}
		q.add(x)
	}
	t.queue = q
	return nil
}

// MarshalText returns the result of MarshalBinary in base64. Without it, package json would silently store no timers.
func (t Timers) MarshalText() ([]byte, error) {
	b, err := t.MarshalBinary()
	return base64.StdEncoding.AppendEncode(nil, b), err
}

// UnmarshalText replaces the timers by those that MarshalText has returned.
func (t *Timers) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err != nil {
		return fmt.Errorf("replica: this is not the text of Timers.MarshalText: %w", err)
	}
	return t.UnmarshalBinary(b)
}

type timer struct {
	due int64 // ns since 1970
	id  uint64
}

// timerQueue is a heap with the earliest timer first. Its Push and Pop pass no timer, which would be allocated.
type timerQueue struct {
	list  []timer
	index map[uint64]int // place in list by id
}

func (q *timerQueue) add(x timer) {
	if q.index == nil {
		q.index = map[uint64]int{}
	}
	q.index[x.id], q.list = len(q.list), append(q.list, x)
	heap.Push(q, nil)
}

func (q *timerQueue) Len() int { return len(q.list) }
func (q *timerQueue) Push(any) {}

func (q *timerQueue) Pop() any {
	last := len(q.list) - 1
	delete(q.index, q.list[last].id)
	q.list = q.list[:last]
	return nil
}

func (q *timerQueue) Less(i, j int) bool {
	a, b := q.list[i], q.list[j]
	return a.due < b.due || a.due == b.due && a.id < b.id
}

func (q *timerQueue) Swap(i, j int) {
	q.list[i], q.list[j] = q.list[j], q.list[i]
	q.index[q.list[i].id], q.index[q.list[j].id] = i, j
}
