package perf

import (
	"math"
	"math/bits"
)

// The buckets are log-linear. Each value below 16 has its own bucket. Above,
// the range from one power of two to the next is divided into 16 buckets of
// equal width.
//
//	index   0 … 15    16 … 31    32 … 47        …    944 … 959
//	values  0 … 15    16 … 31    32 … 63        …    2^62 … 2^63-1
//	width   1         1          2              …    2^58
//
// The width of a bucket is at most 1/16 of its lowest value, which limits the
// error.
const (
	subBits = 4
	sub     = 1 << subBits
	buckets = (64 - subBits) * sub
)

// Histogram counts values, for example durations in ns or sizes in bytes, with
// a relative error of at most 1/16. The zero value is an empty histogram. A
// Histogram can be copied by assignment, has a fixed size of less than 8 KiB,
// and never allocates. It is not safe for concurrent use.
type Histogram struct {
	counts [buckets]uint64
	count  uint64 // number of values recorded in the histogram: the sum of all buckets
	sum    uint64
	max    int64
}

// Record adds the value v. A negative v counts as 0.
func (h *Histogram) Record(v int64) {
	v = max(v, 0)
	h.counts[bucket(uint64(v))]++
	h.count++
	h.sum += uint64(v)
	h.max = max(h.max, v)
}

// CopyTo is *to = *h, but leaves out the buckets above the largest value of either, which are empty in both.
func (h *Histogram) CopyTo(to *Histogram) {
	copy(to.counts[:], h.counts[:bucket(uint64(max(h.max, to.max)))+1])
	to.count, to.sum, to.max = h.count, h.sum, h.max
}

// bucket returns the index of the bucket for v, which is less than 2^63. For v
// >= 16 the highest bit of v and the four bits after it, a number from 16 to
// 31, select the bucket.
func bucket(v uint64) int {
	shift := max(bits.Len64(v), subBits+1) - (subBits + 1)
	return shift<<subBits + int(v>>shift)
}

// highest returns the largest value in bucket i.
func highest(i int) int64 {
	if i < sub {
		return int64(i)
	}
	shift := i>>subBits - 1
	lowest := uint64(sub+i&(sub-1)) << shift
	return int64(lowest + 1<<shift - 1)
}

// Count returns the number of values.
func (h *Histogram) Count() uint64 { return h.count }

// Sum returns the sum of the values, modulo 2^64.
func (h *Histogram) Sum() uint64 { return h.sum }

// Max returns the exact largest value, or 0 if there is none.
func (h *Histogram) Max() int64 { return h.max }

// AtMost returns how many values do not exceed v. Values that are less than 1/16 below v may be missing.
func (h *Histogram) AtMost(v int64) (n uint64) {
	for i := 0; i < buckets && highest(i) <= v; i++ {
		n += h.counts[i]
	}
	return n
}

// Since returns the values of h that were recorded after before was copied from h. Max and the quantiles of the result are at
// most 1/16 too high.
func (h *Histogram) Since(before *Histogram) Histogram {
	d := Histogram{count: h.count - before.count, sum: h.sum - before.sum}
	for i := range h.counts {
		if d.counts[i] = h.counts[i] - before.counts[i]; d.counts[i] > 0 {
			d.max = min(highest(i), h.max)
		}
	}
	return d
}

// Quantile returns the q-quantile, 0 <= q <= 1: at least the fraction q of the
// values do not exceed it. The result is never less than the exact quantile,
// and at most 1/16 larger. Quantile(1) is the same as Max. The quantiles of an
// empty histogram are 0. Quantile reads all buckets, so do not call it for
// every message.
func (h *Histogram) Quantile(q float64) int64 {
	if h.count == 0 || !(q < 1) {
		return h.max
	}
	rank := uint64(max(math.Ceil(q*float64(h.count)), 1)) // in the sorted values, from 1
	for i, n := range &h.counts {
		if rank <= n {
			return min(highest(i), h.max)
		}
		rank -= n
	}
	return h.max
}
