package agenda

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestOrder: what was added comes in the order of time, and at one time in that of adding,
// whatever is added in between.
func TestOrder(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	type thing struct {
		at  int64
		nth int
	}
	var a Agenda
	var there []thing
	var got thing
	for nth := range 10_000 {
		if r.IntN(5) < 3 {
			x := thing{a.Now + r.Int64N(50), nth}
			there = append(there, x)
			a.At(x.at, func() { got = thing{a.Now, nth} })
			continue
		}
		if len(there) == 0 {
			continue
		}
		first := slices.MinFunc(there, func(x, y thing) int {
			return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(x.nth, y.nth))
		})
		if a.Now < first.at && a.Next(first.at-1) || a.Now > first.at || !a.Next(first.at) {
			t.Fatalf("at %d: the event at %d comes too early or too late", a.Now, first.at)
		}
		if got != first {
			t.Fatalf("%+v happens, want %+v", got, first)
		}
		there = slices.DeleteFunc(there, func(x thing) bool { return x == first })
	}
	a = Agenda{Now: 5}
	if a.Next(9) || a.Now != 9 {
		t.Fatalf("without events, time does not pass: %d", a.Now)
	}
}
