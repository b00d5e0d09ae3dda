package member_test

import (
	"bytes"
	"testing"

	"stampede/wire"
)

// TestProfiles: when processors come together, each one gets the profiles of exactly those that it
// was not with, whole, even if datagrams are lost or forged.
func TestProfiles(t *testing.T) {
	for _, loss := range []float64{0, 0.1} {
		w := newWorld(t, 5, 4)
		w.loss = loss
		forged := 0
		w.tape = func(from int, kind wire.Kind, b []byte) {
			if kind == wire.KindProfile && len(b) > wire.HeaderBytes+wire.ProfileBytes && forged < 3 && w.rng.IntN(50) == 0 {
				forged++
				b[len(b)-1] ^= 1
				wire.PutChecksum(b)
			}
		}
		w.start(0, 1, 2, 3)
		for i, n := range []int{0, 1, 5000, wire.MaxProfileBytes} {
			w.nodes[i].profile = bytes.Repeat([]byte{byte(1 + i)}, n)
		}
		check := func(i int, joined ...int) {
			t.Helper()
			c := w.nodes[i].last()
			if len(c.Joined) != len(joined) || len(c.Profiles) != len(joined) {
				w.fatal("others have joined")
			}
			for k, j := range joined {
				if !bytes.Equal(c.Profiles[k], w.nodes[j].profile) {
					t.Errorf("loss %v: processor %d has %d bytes of processor %d, want %d", loss, i+1, len(c.Profiles[k]), j+1, len(w.nodes[j].profile))
				}
			}
		}
		w.meet(0, 1, 2, 3)
		if len(w.nodes[0].events) == 1 { // otherwise some have met before
			check(0, 0, 1, 2, 3)
		}
		w.split(true, []int{0, 1}, []int{2, 3})
		w.meet(0, 1)
		w.meet(2, 3)
		sent := 0
		w.tape = func(_ int, kind wire.Kind, _ []byte) {
			if kind == wire.KindProfile {
				sent++
			}
		}
		check(0)
		w.split(false, []int{0, 1}, []int{2, 3})
		w.meet(0, 1, 2, 3)
		if sent == 0 {
			t.Error("no profile was sent")
		}
		if n := len(w.nodes[0].last().Joined); n == 2 { // with loss, they may come one by one
			check(0, 2, 3)
			check(1, 2, 3)
			check(2, 0, 1)
			check(3, 0, 1)
		}
	}
}

// TestLongProfileOnSlowPath: the representative notices no progress while others fetch its profile,
// and ends the attempt. What they have got must count in the next one.
func TestLongProfileOnSlowPath(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.delay = 25 * ms
	w.start(0, 1, 2)
	w.nodes[0].profile = make([]byte, wire.MaxProfileBytes)
	w.meet(0, 1, 2)
}
