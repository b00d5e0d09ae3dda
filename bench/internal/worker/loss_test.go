package worker

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"stampede/batch"
)

// trains is a network on which trains of 20 datagrams arrive, the last one of them short.
type trains struct{ left int }

func lossyTrains(n *trains, percent float64, seed uint64, host int) *lossy {
	l := newLossy(nil, percent, seed, host)
	l.receive = n.Receive
	return l
}

func (n *trains) Receive(dst []batch.Received) (int, error) {
	count := min(len(dst), n.left)
	for i := range dst[:count] {
		dst[i] = batch.Received{Bytes: bytes.Repeat([]byte{1}, 1950), SegmentBytes: 100}
	}
	n.left -= count
	return count, nil
}

// receiveAll returns for each datagram whether it was lost.
func receiveAll(t *testing.T, l *lossy) (lost []bool) {
	t.Helper()
	dst := make([]batch.Received, 10)
	for {
		n, err := l.Receive(dst)
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			return lost
		}
		for i := range dst[:n] {
			for rest := dst[i].Bytes; len(rest) > 0; {
				var b []byte
				b, rest = dst[i].Next(rest)
				if n := bytes.Count(b, []byte{0}); n != 0 && n != len(b) {
					t.Fatalf("%d of %d bytes are lost", n, len(b))
				}
				lost = append(lost, b[0] == 0)
			}
		}
	}
}

func TestLossIsAsOftenAsAsked(t *testing.T) {
	const count, seed = 2000, 11
	for _, percent := range []float64{0, 0.5, 5, 50, 99} {
		l := lossyTrains(&trains{left: count}, percent, seed, 1)
		dropped := 0.0
		for _, lost := range receiveAll(t, l) {
			if lost {
				dropped++
			}
		}
		if dropped != float64(l.dropped.Load()) {
			t.Errorf("%g %%: %g dropped, and %d counted", percent, dropped, l.dropped.Load())
		}
		// Five standard deviations of a binomial distribution.
		want := count * 20 * percent / 100
		if math.Abs(dropped-want) > 5*math.Sqrt(want*(1-percent/100)) {
			t.Errorf("%g %%: dropped %g of %d", percent, dropped, count*20)
		}
	}
}

func TestLossIsByHostAndSeed(t *testing.T) {
	receive := func(seed uint64, host int) []bool {
		return receiveAll(t, lossyTrains(&trains{left: 20}, 20, seed, host))
	}
	if !slices.Equal(receive(1, 1), receive(1, 1)) {
		t.Error("one seed, two losses")
	}
	if slices.Equal(receive(1, 1), receive(1, 2)) || slices.Equal(receive(1, 1), receive(2, 1)) {
		t.Error("another host or seed loses the same")
	}
}
