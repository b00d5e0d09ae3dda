package member_test

import (
	"slices"
	"testing"

	"stampede/wire"
)

// Processor 2 restarts in each case, and processor 1 judges it when they are together again.
func TestWhoHasOnlyBeenDown(t *testing.T) {
	const detect = 3000 * ms
	cut := func(w *world, apart bool) { w.split(apart, []int{0}, []int{1}) }
	leave := func(w *world) {
		w.nodes[1].Leave(w.now)
		if !w.run(detect, w.nodes[1].Left) {
			w.fatal("2 has not left")
		}
	}
	for _, test := range []struct {
		name     string
		before   func(w *world) // runs before the restart
		after    func(w *world)
		onlyDown bool
	}{
		{name: "crash", onlyDown: true},
		{name: "leave", before: leave, onlyDown: true},
		{name: "long after a leave", before: func(w *world) { leave(w); w.nodes[1] = nil; w.run(detect, nil) }},
		{name: "after a cut", before: func(w *world) { cut(w, true); w.run(2*detect, nil); cut(w, false) }},
		{
			name:   "after a cut in one direction",
			before: func(w *world) { w.cut[[2]int{0, 1}] = true; w.meet(1); cut(w, false) },
		},
		{
			name:   "during a pause",
			before: func(w *world) { w.nodes[0].asleep = true; w.meet(1); w.nodes[0].asleep = false },
		},
		{
			name: "a leave from another configuration",
			before: func(w *world) {
				cut(w, true)
				w.nodes[0].asleep = true
				w.meet(1)
				cut(w, false)
				leave(w)
				w.nodes[0].asleep = false
			},
		},
		{name: "the new life has been alone", after: func(w *world) {
			cut(w, true)
			w.meet(1)
			cut(w, false)
		}},
	} {
		for seed := range uint64(10) {
			w := newWorld(t, seed, 2)
			w.detect = detect
			w.start(0, 1)
			w.meet(0, 1)
			w.run(2*detect+w.rng.Int64N(detect), nil)
			if test.before != nil {
				test.before(w)
			}
			w.start(1)
			if test.after != nil {
				test.after(w)
			}
			w.meet(0, 1)
			if got := w.nodes[0].last().OnlyDown; slices.Equal(got, []wire.ProcessorID{2}) != test.onlyDown {
				t.Errorf("%s, seed %d: only down: %v", test.name, seed, got)
			}
		}
	}
}
