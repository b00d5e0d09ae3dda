package worker

import (
	"slices"
	"testing"

	"stampede/evs"
)

func TestEachGroupGetsTheWholeMix(t *testing.T) {
	mix := Mix{{Bytes: 200, Weight: 90}, {Bytes: 8000, Weight: 10}}
	for _, groups := range []uint64{1, 2, 10, 16, 100, 1000} {
		for group := range min(groups, 3) {
			long := 0
			for n := range uint64(1000) {
				long += mix.index(2, n*groups+group)
			}
			if long < 90 || long > 110 {
				t.Errorf("group %d of %d gets %d long messages in 1000", group, groups, long)
			}
		}
	}
}

// The place in the filler must advance by the size of each message. By that of the longest, it would hardly move here.
func TestShortMessagesOfAMixDoNotOverlapWithCompression(t *testing.T) {
	a := &Assignment{Host: 1, Plan: flood()}
	a.Plan.Mix, a.Plan.Filler, a.Plan.Compress = Mix{{Bytes: 200, Weight: 1000}, {Bytes: contentsPeriod, Weight: 1}}, Noise, evs.CompressS2
	l := NewLoad(nil, a)
	first := slices.Clone(l.compose(0, 0)[0])
	if second := l.compose(0, 0)[0]; len(first) != 200 || slices.Equal(first, second) {
		t.Errorf("%x\n%x", first, second)
	}
}
