package bench

import (
	"fmt"
	"math"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"

	"stampede/bench/internal/worker"
)

// This file pools the latencies of several rounds. Percentiles cannot be averaged, so it adds up their histograms.

// SizeResult is the part of one size of a mix.
type SizeResult struct {
	Size      int      `json:"size"`
	LatencyUS *Latency `json:"latency_us"` // latency of its deliveries at all hosts, or of a service's answers; null if none was timed
}

// distribution is quantiles with the histogram.
func distribution(h *hdrhistogram.Histogram) *Latency {
	l := quantiles(h)
	if l != nil {
		text, _ := h.Encode(hdrhistogram.V2CompressedEncodingCookieBase) // It fails only for another version.
		l.Histogram = string(text)
	}
	return l
}

// hasHistogram is false for a nil latency, too. Results of release 0.19.0 have no histograms.
func (l *Latency) hasHistogram() bool { return l != nil && l.Histogram != "" }

// addTo adds the histogram of l to h, if it has one.
func (l *Latency) addTo(h *hdrhistogram.Histogram) error {
	if !l.hasHistogram() {
		return nil
	}
	own, err := hdrhistogram.Decode([]byte(l.Histogram))
	if err != nil {
		return err
	}
	if own.SignificantFigures() > h.SignificantFigures() { // A few bytes of text could then take 50 MB.
		return fmt.Errorf("it has %d significant digits", own.SignificantFigures())
	}
	if dropped := h.Merge(own); dropped > 0 {
		return fmt.Errorf("%d latencies are out of range", dropped)
	}
	return nil
}

// pool adds up a latency of several rounds.
func pool(rounds []*Result, of func(*Result) *Latency) *hdrhistogram.Histogram {
	h := worker.NewHistogram()
	for _, r := range rounds {
		of(r).addTo(h) // Redraw has checked the histograms that come from a file.
	}
	return h
}

// tail is the latency of the deliveries at one host, or of those of one size, in all rounds of a run.
type tail struct {
	host     int    // 0 for a size
	size     int    // 0 for a host
	name     string // name of the host or the size
	ns       *hdrhistogram.Histogram
	messages int64 // number of different messages among the deliveries

	// applied is set for a replica without callers, whose latency ends when it applies a command.
	applied bool
}

// at returns a percentile in µs, or 0 if the messages are too few for it.
func (t *tail) at(percentile float64) float64 {
	if !hasPercentile(t.messages, percentile) {
		return 0
	}
	return float64(t.ns.ValueAtQuantile(percentile)) / 1e3
}

func (t *tail) isHost() bool { return t.host > 0 }

func hostsOf(all []tail) []tail { return filter(all, func(t tail) bool { return t.isHost() }) }

// exceeds reports whether t misses a bound. The objective of a service is about its answers, which need no second clock.
// So the uncertainty of the clocks, in µs, counts in favour of a replica that only applies commands.
func (t *tail) exceeds(b bound, uncertainty float64) bool {
	if t.applied {
		return t.at(b.percentile)-uncertainty > b.us
	}
	return t.at(b.percentile) > b.us
}

// tails returns the tail of each host that times deliveries, and then that of each size of a mix.
func tails(rounds []*Result) (all []tail) {
	if len(rounds) == 0 {
		return nil
	}
	first := rounds[0]
	programs := int64(first.clients()) // Each of them times all messages.
	if first.engine().service {
		programs = 1
	}
	for _, host := range first.PerHost {
		ns := pool(rounds, func(r *Result) *Latency { return r.host(host.Host).LatencyUS })
		if n := ns.TotalCount(); n > 0 {
			all = append(all, tail{host: host.Host, name: first.nameOf(host), ns: ns, messages: n / programs, applied: first.lacksCallers(host.Host)})
		}
	}
	receivers := programs * int64(max(1, len(all)))
	if first.engine().service { // Only its caller times a command.
		receivers = 1
	}
	for _, size := range first.PerSize {
		ns := pool(rounds, func(r *Result) *Latency { return r.size(size.Size).LatencyUS })
		all = append(all, tail{size: size.Size, name: fmt.Sprint(size.Size, " B"), ns: ns, messages: ns.TotalCount() / receivers})
	}
	return all
}

// nameOf names a host in a list of all hosts.
func (r *Result) nameOf(h HostResult) string {
	if h.Host > r.Hosts {
		return strings.TrimSpace("gateway " + h.Name)
	}
	return h.label()
}

// lacksCallers reports whether a host is a replica that gives no commands.
func (s *Scenario) lacksCallers(host int) bool {
	return s.engine().service && host <= s.Hosts && (s.hasGateway() || host > s.Senders)
}

// host returns the part of a host, which is empty if the host has none.
func (r *Result) host(number int) HostResult {
	for _, h := range r.PerHost {
		if h.Host == number {
			return h
		}
	}
	return HostResult{}
}

// size returns the part of a size, which is empty if the run has no such part.
func (r *Result) size(bytes int) SizeResult {
	for _, s := range r.PerSize {
		if s.Size == bytes {
			return s
		}
	}
	return SizeResult{}
}

// clockUncertainty returns by how many µs the tails of these rounds may be wrong.
func clockUncertainty(rounds []*Result) float64 {
	_, _, most := spread(rounds, func(r *Result) float64 {
		if !r.timesOthers() && !r.lacksCallers(r.Hosts) {
			return math.NaN()
		}
		return r.ClockUncertaintyUS
	})
	return most
}
