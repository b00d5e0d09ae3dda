package worker

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// MaxLatency is the longest latency, in ns, that histograms can hold. Longer ones
// count as this.
const MaxLatency = int64(time.Hour)

// NewHistogram returns a histogram for latencies in ns.
func NewHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, MaxLatency, 3) }

// Bars are the values and counts of a histogram with three significant digits.
type Bars [][2]int64

// BarsOf returns the bars of h that are not empty.
func BarsOf(h *hdrhistogram.Histogram) (b Bars) {
	for _, bar := range h.Distribution() {
		if bar.Count > 0 {
			b = append(b, [2]int64{bar.From, bar.Count})
		}
	}
	return b
}

// AddTo adds the bars to a histogram.
func (b Bars) AddTo(h *hdrhistogram.Histogram) {
	for _, bar := range b {
		h.RecordValues(min(max(1, bar[0]), MaxLatency), bar[1])
	}
}

// Without returns b less a part of its values.
func (b Bars) Without(part Bars) (rest Bars) {
	for _, bar := range b {
		if len(part) > 0 && part[0][0] == bar[0] {
			bar[1], part = bar[1]-part[0][1], part[1:]
		}
		if bar[1] > 0 {
			rest = append(rest, bar)
		}
	}
	return rest
}

func (b Bars) count() (n int64) {
	for _, bar := range b {
		n += bar[1]
	}
	return n
}

// Queued returns by how much the median exceeds the lowest value.
func (b Bars) Queued() int64 {
	below := b.count() / 2
	for _, bar := range b {
		if below -= bar[1]; below < 0 {
			return bar[0] - b[0][0]
		}
	}
	return 0
}
