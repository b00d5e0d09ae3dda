package evs

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/order"
	"stampede/wire"
)

// The work for interleaved groups, of the loop and of the readers, does not grow with the number of handles.
func TestHandlesAreOfferedOnlyTheirOwnMessages(t *testing.T) {
	const messages, datagrams, frameBytes = 2000, 20, wire.MessageOverhead + 16
	for _, count := range []int{2, 5, 50, 1000} {
		f := newFanout(new(lifetime), Member{}, new(order.Memory))
		f.view = &view{members: []Member{{ID: 1}}}
		var sets []*order.Set
		for k := range count {
			g := Group{byte(k), byte(k >> 8)}
			sets = append(sets, &order.Set{Keys: []wire.Group{wire.Group(g)}})
			h := new(local)
			h.receives.Store(newFilter(false, []Group{g}))
			if err := f.add(h); err != nil {
				t.Fatal(err)
			}
		}
		chunk, work := new(batch.Chunk), 0
		for n := range datagrams {
			first := n * messages / datagrams
			d := order.Delivery{Number: uint64(1 + first), Chunk: chunk, Sets: sets}
			for i := range messages / datagrams {
				d.Frames = wire.AppendMessage(d.Frames, wire.Agreed, uint16((first+i)%count), 1, 16)
				d.Frames = append(d.Frames, make([]byte, 16)...)
			}
			work += f.offer([]order.Delivery{d}, deliveryIndex(1+n))
		}
		if work > 2*messages {
			t.Errorf("%d handles: %d messages have taken %d steps", count, messages, work)
		}
		for k, h := range f.handles {
			if len(h.inLoop.burst) != 1 {
				t.Fatalf("%d handles: the datagrams of one chunk have taken %d items", count, len(h.inLoop.burst))
			}
			bytes := len(h.inLoop.burst[0].delivery.Frames)
			for _, e := range h.inLoop.extents {
				bytes += len(e.frames())
			}
			if want := messages / count * frameBytes; bytes != want {
				t.Fatalf("%d handles: handle %d must read %d bytes, want %d", count, k, bytes, want)
			}
		}
	}
}

// Short datagrams of different senders are copied into one chunk.
func TestItemHasOneSenderAndOneChunk(t *testing.T) {
	frames := wire.AppendMessage(nil, wire.Agreed, 0, 1, 0)
	a, b := new(batch.Chunk), new(batch.Chunk)
	h := new(local)
	for i, c := range []struct {
		d       order.Delivery
		newItem bool
	}{
		{d: order.Delivery{Member: 0, Chunk: a}, newItem: true},
		{d: order.Delivery{Member: 0, Chunk: a}, newItem: false},
		{d: order.Delivery{Member: 1, Chunk: a}, newItem: true},
		{d: order.Delivery{Member: 1, Chunk: b}, newItem: true},
		{d: order.Delivery{Member: 1}, newItem: true},
		{d: order.Delivery{Member: 1}, newItem: true}, // it may be in another buffer of the pool
	} {
		c.d.Frames = frames
		before := len(h.inLoop.burst)
		h.addSpan(&c.d, &span{end: len(frames)}, nil, deliveryIndex(1+i))
		if got := len(h.inLoop.burst) > before; got != c.newItem {
			t.Errorf("delivery %d begins an item: %v, want %v", i, got, c.newItem)
		}
	}
}

// This is the example at the top of fanout.go.
func TestEachQueueIsChargedTheWholeDatagramOnce(t *testing.T) {
	const frameBytes, bodyBytes = 100, 100 - wire.MessageOverhead
	a, b, c := Group{'a'}, Group{'b'}, Group{'c'}
	f := fanoutWith(t, a, b)
	f.view = &view{members: []Member{{ID: 1}}}
	f.handles[0].receives.Store(newFilter(false, []Group{a, b}))
	f.changed.add(f.handles[0])
	d := order.Delivery{Number: 1, Chunk: new(batch.Chunk)}
	for _, g := range []Group{a, b, c} {
		d.Sets = append(d.Sets, &order.Set{Keys: []wire.Group{wire.Group(g)}})
	}
	for _, set := range []uint16{0, 0, 1, 2, 1} {
		d.Frames = wire.AppendMessage(d.Frames, wire.Agreed, set, 1, bodyBytes)
		d.Frames = append(d.Frames, make([]byte, bodyBytes)...)
	}
	for datagrams := 1; datagrams <= 2; datagrams++ { // The second one shares the chunk, and so the item.
		f.offer([]order.Delivery{d}, deliveryIndex(datagrams))
		for k, messages := range []int{3, 1} {
			side := &f.handles[k].inLoop
			it := side.lastItem()
			if len(side.burst) != 1 || it.ownBytes() != messages*frameBytes || int(it.extents) != 2*datagrams-1 || it.size() != datagrams*len(d.Frames) {
				t.Errorf("after %d datagrams, handle %d has %d items; the last has %d bytes and %d extents, and is charged %d",
					datagrams, k+1, len(side.burst), it.ownBytes(), it.extents, it.size())
			}
		}
	}
}

// The first extents belong to items that are copied already, and the last item is not due.
func TestCopiesOfExtentsHaveTheSameBytes(t *testing.T) {
	const copiedBefore, upTo = 3, 19
	random := rand.New(rand.NewPCG(1, 0))
	items, extents := make([]item, upTo+1), make([]extent, copiedBefore)
	var want [][]byte
	var due, dueBytes int
	for i := range items {
		it := &items[i]
		it.lastIndex = deliveryIndex(1 + i)
		it.extents = int32(i % 7)
		for range it.extents {
			want = append(want, bytes.Repeat([]byte{byte(1 + len(want))}, 1+random.IntN(2*itemCost)))
			frames := slices.Clone(want[len(want)-1])
			extents = append(extents, extent{data: &frames[0], length: int32(len(frames))})
			if it.lastIndex <= upTo {
				due++
				dueBytes += len(frames)
			}
		}
	}
	originals := slices.Clone(extents[copiedBefore:])
	var c copier
	copyExtents(items, extents, upTo, &c)
	for i, e := range extents[copiedBefore:] {
		if isCopy := e.data != originals[i].data; isCopy != (i < due) || !bytes.Equal(e.frames(), want[i]) {
			t.Errorf("extent %d, of which %d are due, is a copy: %v; it has %v", i, due, isCopy, e.frames())
		}
	}
	if c.bytes != dueBytes {
		t.Errorf("%d bytes are counted, want %d", c.bytes, dueBytes)
	}
}
