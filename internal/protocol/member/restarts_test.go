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
	// Processor 2 times out first, and none of its Challenges arrives.
	cutUnevenly := func(w *world) {
		w.cut[[2]int{0, 1}] = true
		w.run(detect/5, nil)
		cut(w, true)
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
			name: "after a cut that begins in one direction",
			before: func(w *world) {
				w.cut[[2]int{0, 1}] = true
				w.run(detect*4/5, nil)
				cut(w, true)
				w.meet(1)
				cut(w, false)
			},
		},
		{
			name: "long after it has missed 1",
			before: func(w *world) {
				w.cut[[2]int{0, 1}] = true
				w.run(detect/2, nil)
				cut(w, false)
				w.run(2*detect, nil)
			},
			onlyDown: true,
		},
		{
			name:   "during a pause",
			before: func(w *world) { w.nodes[0].asleep = true; w.meet(1); w.nodes[0].asleep = false },
		},
		{name: "after an uneven cut", before: func(w *world) { cutUnevenly(w); w.meet(1); cut(w, false) }},
		{name: "a leave after an uneven cut", before: func(w *world) { cutUnevenly(w); w.meet(1); w.cut[[2]int{1, 0}] = false; leave(w); cut(w, false) }},
		{
			name: "only its Join arrives",
			before: func(w *world) {
				cutUnevenly(w)
				w.tape = func(from int, kind wire.Kind, _ []byte) { w.cut[[2]int{1, 0}] = kind != wire.KindJoin }
				w.meet(1)
				w.tape = nil
				cut(w, false)
			},
		},
		{
			name: "after a cut during a pause",
			before: func(w *world) {
				w.nodes[0].asleep = true
				w.run(detect/5, nil)
				cut(w, true)
				w.meet(1)
				cut(w, false)
				w.nodes[0].asleep = false
			},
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
			if got := w.nodes[0].last().OnlyDown; got != nil {
				t.Fatalf("seed %d: only down at the first start: %v", seed, got)
			}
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

// With some seeds, processor 2 hears of the restarts first, and begins the change.
func TestMembersThatRestartTogetherHaveOnlyBeenDown(t *testing.T) {
	for seed := range uint64(10) {
		w := newWorld(t, seed, 5)
		w.detect = 3000 * ms
		w.start(0, 1, 2, 3, 4)
		w.meet(0, 1, 2, 3, 4)
		w.run(2*w.detect, nil)
		w.start(2, 3, 4)
		w.meet(0, 1, 2, 3, 4)
		if got := w.nodes[0].last().OnlyDown; !slices.Equal(got, []wire.ProcessorID{3, 4, 5}) {
			t.Errorf("seed %d: only down: %v", seed, got)
		}
	}
}

// Processor 3 can go on with 2 at once, although it has never missed processor 1.
func TestRestartAfterABrokenLinkHasNotOnlyBeenDown(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed, 4)
		w.detect = 3000 * ms
		w.start(0, 1, 2, 3)
		w.meet(0, 1, 2, 3)
		w.run(2*w.detect+w.rng.Int64N(w.detect), nil)
		w.cut[[2]int{0, 1}] = true
		w.run(w.detect/5, nil)
		w.split(true, []int{0}, []int{1})
		w.run(2*w.detect, func() bool { return w.nodes[0].Phase() != "operational" })
		w.split(false, []int{0}, []int{1})
		w.start(2)
		w.meet(0, 1, 2, 3)
		if got := w.nodes[0].last().OnlyDown; got != nil {
			t.Errorf("seed %d: only down: %v", seed, got)
		}
	}
}
