package replication

import (
	"errors"
	"hash/crc32"
	"slices"
	"sort"
)

// Position is a place in the output of a service. The zero value is the place before the first event.
type Position struct {
	Event uint64 // sequence number of the last output event before this position; 0 = before the first event
	Sum   uint32 // checksum of all output events before this position; 0 = not to be checked
}

// Event is an element of the output. Its Position is the place after it.
type Event struct {
	Position
	Topic uint64
	Data  []byte
}

// Ring holds the last events of the output. Nothing that it holds is ever overwritten, so a copy of a Ring
// can be read by another goroutine while the original grows.
type Ring struct {
	full  []chunk // completed chunks of output events that are still kept, oldest first
	tail  chunk   // the chunk to which new output events are appended
	bytes int64   // bytes of all completed chunks together that are still kept, including eventHeadBytes for each event
}

// chunk holds consecutive events.
type chunk struct {
	before Position
	events []eventHead
	data   []byte
}

type eventHead struct {
	topic uint64
	sum   uint32
	end   uint32 // offset in the chunk's data at which the event ends
}

const (
	eventHeadBytes = 16
	chunkBytes     = 256 << 10 // size in bytes at which a chunk of output events is complete; smaller chunks are used if little output is kept
)

// Errors of Ring.After.
var (
	ErrDropped     = errors.New("the events after this position are no longer kept")
	ErrOtherOutput = errors.New("the output up to this position was different here")
)

func (c *chunk) size() int64 { return int64(len(c.data) + eventHeadBytes*len(c.events)) }

// at returns the position after the first n events of c.
func (c *chunk) at(n int) Position {
	if n == 0 {
		return c.before
	}
	return Position{c.before.Event + uint64(n), c.events[n-1].sum}
}

// Last returns the position after the last event.
func (r *Ring) Last() Position { return r.tail.at(len(r.tail.events)) }

// add appends an event, and drops the oldest chunks that are not needed to keep that many bytes.
func (r *Ring) add(topic uint64, event []byte, sum uint32, keep int64) {
	t := &r.tail
	if t.size() >= min(chunkBytes, keep/8+1) {
		r.seal(keep)
	}
	t.data = append(t.data, event...)
	t.events = append(t.events, eventHead{topic, sum, uint32(len(t.data))})
}

// seal begins a new chunk.
func (r *Ring) seal(keep int64) {
	old := r.tail
	r.full, r.bytes = append(r.full, old), r.bytes+old.size()
	r.tail = chunk{r.Last(), make([]eventHead, 0, len(old.events)), make([]byte, 0, min(len(old.data), chunkBytes))}
	n := 0
	for ; n < len(r.full)-1 && r.bytes-r.full[n].size() >= keep; n++ {
		r.bytes -= r.full[n].size()
	}
	if n > 0 {
		r.full = slices.Clone(r.full[n:]) // copies of the Ring still read the old array
	}
}

// After appends the events after p to list, up to the end of their chunk. There are none if p is the last position or a later one.
func (r *Ring) After(p Position, list []Event) ([]Event, error) {
	if p.Event > r.Last().Event {
		return list, nil
	}
	c := &r.tail
	if p.Event < c.before.Event {
		i := sort.Search(len(r.full), func(i int) bool { return r.full[i].before.Event > p.Event })
		if i == 0 {
			return list, ErrDropped
		}
		c = &r.full[i-1]
	}
	n := int(p.Event - c.before.Event)
	if p.Sum != 0 && p.Sum != c.at(n).Sum {
		return list, ErrOtherOutput
	}
	for begin := uint32(0); n < len(c.events); n++ {
		if n > 0 {
			begin = c.events[n-1].end
		}
		e := &c.events[n]
		list = append(list, Event{c.at(n + 1), e.topic, c.data[begin:e.end:e.end]})
	}
	return list, nil
}

// Emit appends an event to the output. It may be called only during a step.
func (s *Sessions) Emit(topic uint64, event []byte) {
	head := appendFixed(s.scratch[:0], topic, uint64(len(event)))
	sum := crc32.Update(crc32.Update(s.ring.Last().Sum, castagnoli, head), castagnoli, event)
	s.ring.add(topic, event, sum, s.Rules.KeepBytes)
}

// Output returns the ring. It changes with the next entry, so other goroutines need a copy.
func (s *Sessions) Output() *Ring { return &s.ring }

func (c *chunk) append(b []byte) []byte {
	b = appendUints(b, c.before.Event, uint64(c.before.Sum), uint64(len(c.events)))
	for _, e := range c.events {
		b = appendUints(b, e.topic, uint64(e.sum), uint64(e.end))
	}
	return append(b, c.data...)
}

func (r *reader) chunk() (c chunk) {
	c.before, c.events = Position{r.uint(), r.id()}, make([]eventHead, r.count(3))
	end := uint32(0)
	for i := range c.events {
		c.events[i] = eventHead{r.uint(), r.id(), r.id()}
		r.bad, end = r.bad || c.events[i].end < end, c.events[i].end
	}
	c.data = r.take(int(end))
	r.bad = r.bad || c.before.Event > maxCounter
	return c
}
