package probe

import (
	"math/rand/v2"
	"testing"
)

func TestHeaderComesBack(t *testing.T) {
	want := Header{Kind: Echo, Way: 1, Flags: Asks | Drained, Flow: 2, Cluster: 3, Sender: 4, To: 5, Sent: -6, Number: 7, Entries: 8, Name: 9, Guest: true}
	b := make([]byte, 100)
	var got Header
	if n := testing.AllocsPerRun(10, func() { want.Put(b); got.Read(b) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if s := got.Read(b); s != Valid || got != want {
		t.Fatalf("status %d: %+v", s, got)
	}
	for i := range 8 * len(b) {
		b[i/8] ^= 1 << (i % 8)
		if got.Read(b) == Valid {
			t.Errorf("bit %d may be wrong", i)
		}
		b[i/8] ^= 1 << (i % 8)
	}
}

// A tally agrees with a list of all numbers, through loss, duplicates and overtaking.
func TestTally(t *testing.T) {
	for seed := range uint64(200) {
		chance := rand.New(rand.NewPCG(seed, 0))
		sent, loss := 1+chance.IntN(3*remembered), chance.Float64()
		var arrivals []int
		for n := 1; n <= sent; n++ {
			for chance.Float64() > max(loss, 0.2) { // again: a duplicate
				arrivals = append(arrivals, n)
			}
		}
		for i := 0; i < len(arrivals) && loss < 0.9; i += 16 {
			part := arrivals[i:min(i+16, len(arrivals))]
			chance.Shuffle(len(part), func(a, b int) { part[a], part[b] = part[b], part[a] })
		}
		var tally Tally
		seen := map[int]bool{}
		for _, n := range arrivals {
			tally.Add(uint32(n))
			seen[n] = true
		}
		losses := 0
		for n := 1; n <= sent; n++ {
			if !seen[n] && (n == 1 || seen[n-1]) {
				losses++
			}
		}
		if int(tally.Received) != len(seen) || tally.Losses(sent) != losses {
			t.Fatalf("seed %d: %d received, %d losses; want %d, %d", seed, tally.Received, tally.Losses(sent), len(seen), losses)
		}
	}
}

func TestExpected(t *testing.T) {
	for c, want := range map[Count]uint64{{}: 0, {5, 9, 3}: 5, {9, 1, 3}: 3, {1, 2, 7}: 7} {
		if got := c.Expected(); got != want {
			t.Errorf("%+v: %d, want %d", c, got, want)
		}
	}
}
