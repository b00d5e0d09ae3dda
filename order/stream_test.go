package order

import (
	"slices"
	"testing"

	"stampede/wire"
)

// TestSlotsAreUsedWhenNeeded fills the whole history, so that slots are added while
// datagrams are held.
func TestSlotsAreUsedWhenNeeded(t *testing.T) {
	w := newWorld(t, 1, shape{window: 600, history: 512})
	before := w.nodes[0].s.sender.self.mask
	slow := w.nodes[2]
	slow.asleep = true
	for range 30 {
		for _, n := range w.nodes {
			for range 30 {
				n.send(wire.Agreed, payload(400, w.rng.Uint64()))
			}
		}
		w.run(2_000_000, nil)
	}
	slow.asleep, slow.due = false, true
	w.within(10_000_000_000)
	if after := w.nodes[0].s.sender.self.mask; after <= before {
		t.Errorf("%d slots after a full history, and %d before", after+1, before+1)
	}
}

// TestStreamHoldsWhatComes stores datagrams with gaps, and more than it has slots for at first.
func TestStreamHoldsWhatComes(t *testing.T) {
	var st stream
	st.init(0, 256)
	for _, seq := range []uint64{1, 2, 4, 5, 200} {
		st.store(seq, new(wire.Header), []byte{byte(seq)}, nil, nil)
	}
	if st.prefix != 2 || st.high != 200 {
		t.Errorf("prefix %d, high %d", st.prefix, st.high)
	}
	if got, want := st.extras(), []wire.Span{{First: 4, Count: 2}, {First: 200, Count: 1}}; !slices.Equal(got, want) {
		t.Errorf("beyond the gap: %v, want %v", got, want)
	}
	st.store(3, new(wire.Header), []byte{3}, nil, nil)
	if sl := st.held(5); st.prefix != 5 || sl == nil || sl.bytes[0] != 5 || st.held(6) != nil {
		t.Errorf("prefix %d after the gap is closed, 5 is %+v", st.prefix, sl)
	}
}
