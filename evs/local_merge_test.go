package evs

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
	"stampede/order"
	"stampede/perf"
	"stampede/wire"
)

// twins are two handles that get the same deliveries. Only the queue of the first one is merged.
type twins struct {
	t             *testing.T
	random        *rand.Rand
	fanout        *fanout
	merged, plain *local
	handed        deliveryIndex
	chunk         *batch.Chunk
	sets          [3][]*order.Set // for each sender, the sets that it has announced
}

func newTwins(t *testing.T, seed uint64) *twins {
	f := fanoutWith(t, Group{'a'}, Group{'a'})
	for _, h := range f.handles {
		h.whenFull = OverflowDisconnect
		h.limit = disconnectQueue
		h.clock = new(clock)
		h.fanout = f
		h.mailbox = new(mailbox)
	}
	w := &twins{t: t, random: rand.New(rand.NewPCG(seed, 0)), fanout: f, merged: f.handles[0], plain: f.handles[1]}
	w.changeView()
	return w
}

func (w *twins) changeView() {
	base := ProcessorID(w.handed)
	w.fanout.view = &view{members: []Member{{ID: base + 1}, {ID: base + 2}, {ID: base + 3}}}
}

// deliver offers a random delivery. Most have one short message. Some have several, also for another group, or a long one.
func (w *twins) deliver() {
	sender := w.random.IntN(len(w.sets))
	if len(w.sets[sender]) == 0 || w.random.IntN(100) == 0 {
		name := "ab"[len(w.sets[sender])%2]
		keys := []wire.Group{{name}, {'z', byte(len(w.sets[sender]))}}
		w.sets[sender] = append(slices.Clip(w.sets[sender]), &order.Set{Keys: keys})
	}
	if w.chunk == nil || w.random.IntN(2) == 0 {
		w.chunk = new(batch.Chunk)
	}
	d := order.Delivery{Member: sender, Number: 1 + w.random.Uint64N(1000), Chunk: w.chunk, Sets: w.sets[sender]}
	for range 1 + w.random.IntN(2)*w.random.IntN(5) {
		size := w.random.IntN(10)
		if w.random.IntN(50) == 0 {
			size = 2 * itemCost
		}
		d.Frames = wire.AppendMessage(d.Frames, wire.Agreed, uint16(w.random.IntN(len(d.Sets))), 1, size)
		for range size {
			d.Frames = append(d.Frames, byte(w.random.Uint32()))
		}
	}
	w.handed++
	w.fanout.offer([]order.Delivery{d}, w.handed)
}

// check copies both backlogs, as a periodic check does, and compares the bytes by which the handles would end.
func (w *twins) check() {
	for _, h := range w.fanout.handles {
		h.handOver(1, new(perf.Histogram))
		h.reader.pinned = true // There is no transport whose memory could be pinned.
		h.copyUpTo(w.handed, nil, new(copier))
	}
	w.merged.mergeCopies()
	if got, want := w.merged.unreadUpTo(w.handed), w.plain.unreadUpTo(w.handed); got != want {
		w.t.Fatalf("the merged queue counts %d bytes, and the other one %d", got, want)
	}
}

// receive compares up to n events of both handles, and returns their number.
func (w *twins) receive(n int) int {
	var events [2][]Event
	for i, h := range w.fanout.handles {
		events[i] = make([]Event, n)
		got, err := h.take(events[i], false)
		must(w.t, err)
		events[i] = events[i][:got]
	}
	if !reflect.DeepEqual(events[0], events[1]) {
		w.t.Fatalf("the merged queue yields\n%+v\nand the other one\n%+v", events[0], events[1])
	}
	return len(events[0])
}

func TestMergingChangesNeitherTheEventsNorTheBytesThatWait(t *testing.T) {
	for seed := range uint64(testenv.Seeds(5, 100)) {
		w := newTwins(t, seed)
		var saved int
		for range 40 {
			for range w.random.IntN(2 * minMergeItems) {
				w.deliver()
			}
			w.check()
			saved = max(saved, len(w.plain.queue.pending)-len(w.merged.queue.pending))
			for range w.random.IntN(20) {
				w.receive(1 + w.random.IntN(30))
				w.check()
			}
			if w.random.IntN(5) == 0 {
				w.changeView()
			}
		}
		for w.receive(1+w.random.IntN(7)) > 0 {
			w.check()
		}
		if saved < minMergeItems {
			t.Errorf("seed %d: merging has saved at most %d items", seed, saved)
		}
	}
}
