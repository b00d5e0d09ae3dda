package batching

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// turnWatch checks how many bytes other lanes submit while the first batch of a lane is due.
type turnWatch struct {
	*wire
	lanes   []*Lane[string]
	longest int                   // size of the longest batch so far
	passed  map[*Lane[string]]int // bytes of other lanes since a lane became due
}

// note takes a batch that was submitted. In each round at least the first lane of each pool goes, so a lane waits for the
// rest of the present round, and for one round for each lane of its pool.
func (w *turnWatch) note(b *Batch[string]) {
	w.longest = max(w.longest, b.Bytes())
	roundBytes := 2 * numPools * max(w.longest, BatchBytes)
	for _, l := range w.lanes {
		if l == b.lane || l.state != due {
			w.passed[l] = 0
			continue
		}
		w.passed[l] += b.Bytes()
		if limit := (1 + w.lanesIn(l.pool)) * roundBytes; w.passed[l] > limit {
			w.t.Fatalf("%d bytes pass a batch of %d bytes in a lane of kind %d, want at most %d", w.passed[l], l.waiting[0].bytes, l.kind, limit)
		}
	}
}

func (w *turnWatch) lanesIn(p *pool[string]) (n int) {
	for _, l := range w.lanes {
		if l.pool == p {
			n++
		}
	}
	return n
}

func TestEveryLaneGetsItsTurnWhateverTheMix(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			oneOf := func(values ...int) int { return values[r.IntN(len(values))] }
			w := &turnWatch{wire: newWire(t, 2*ms), passed: map[*Lane[string]]int{}}
			var sources []func()
			addSource := func(count, size int) {
				l := w.NewLane([]Kind{Calls, Singles, Stream, Client}[r.IntN(4)])
				w.lanes = append(w.lanes, l)
				sources = append(sources, w.callers(l, count, size))
			}
			addSource(20, 10_000) // each mix is a flood
			for range 1 + r.IntN(8) {
				size := oneOf(100, 1000, 8000, earlyBytes-1, earlyBytes, 40_000, 100_000)
				addSource(oneOf(1, 1, 3, 8), size)
			}
			w.run(2, sources...)
			w.transfer = oneOf(linkBytes/20, linkBytes/5, linkBytes*2/3)
			w.submitted = w.note
			w.run(1, sources...)
			share := w.run(5, sources...)
			w.wantShare("all lanes", share, float64(w.transfer)/2/linkBytes)
			for i, l := range w.lanes {
				if w.answered[l] == 0 {
					t.Errorf("lane %d gets no answer", i)
				}
			}
		})
	}
}

// beginYielding runs the sources until they yield to a transfer.
func (w *wire) beginYielding(sources ...func()) {
	w.run(3, sources...)
	w.transfer = linkBytes / 5
	w.run(1, sources...)
}

func TestShortCommandsGetAsManyBytesAsLongOnes(t *testing.T) {
	w := newWire(t, 2*ms)
	short, long := w.NewLane(Singles), w.NewLane(Calls)
	sources := []func(){w.callers(short, 50, 2000), w.callers(long, 2, 500_000)}
	w.beginYielding(sources...)
	w.run(5, sources...)
	if a, b := w.answered[short], w.answered[long]; a > 2*b || b > 2*a {
		t.Errorf("short commands get %d bytes, and long ones %d", a, b)
	}
}

// The allowance grows with an input to the core, at which other lanes could use all of it before the next poll.
func TestPolledStreamGetsItsTurn(t *testing.T) {
	w := newWire(t, 2*ms)
	w.SetPolling(true)
	calls, stream := w.NewLane(Calls), w.NewLane(Stream)
	poll := func() {
		for _, o := range []Occasion{Stepped, Polled} {
			batches, _ := w.submit(o)
			w.queue = append(w.queue, batches...)
		}
	}
	sources := []func(){w.callers(calls, 8, 100_000), w.callers(stream, 8, 100_000), poll}
	w.beginYielding(sources...)
	w.run(3, sources...)
	if a, b := w.answered[calls], w.answered[stream]; a > 2*b || b > 2*a {
		t.Errorf("the callers get %d bytes, and the stream %d", a, b)
	}
}

func TestReadsNeitherWaitBehindAFloodNorUseItsAllowance(t *testing.T) {
	w := newWire(t, 2*ms)
	singles, reads := w.NewLane(Singles), w.NewLane(Reads)
	sources := []func(){w.callers(singles, 40, 10_000), w.callers(reads, 1, 10_000)}
	w.beginYielding(sources...)
	w.run(3, sources...)
	w.wantShare("the flood", float64(w.answered[singles])/(3000*linkBytes), 0.1)
	if n := w.answered[reads] / 10_000; n < 600 {
		t.Errorf("%d reads are answered in 3 s", n)
	}
}
