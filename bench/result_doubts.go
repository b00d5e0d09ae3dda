package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// This file finds the figures that would mislead although the order was right.

// hasPercentile reports whether at least one of count samples lies beyond a percentile.
func hasPercentile(count int64, percentile float64) bool {
	return float64(count) >= math.Round(100/(100-percentile))
}

func (l *Latency) count() int64     { return cmp.Or(l, &Latency{}).Count }
func (l *Latency) p50() float64     { return cmp.Or(l, &Latency{}).P50 }
func (l *Latency) longest() float64 { return cmp.Or(l, &Latency{}).Max }

// p99 and p999 return 0 if the samples are too few.
func (l *Latency) p99() float64 {
	if !hasPercentile(l.count(), 99) {
		return 0
	}
	return l.P99
}

func (l *Latency) p999() float64 {
	if !hasPercentile(l.count(), 99.9) {
		return 0
	}
	return l.P999
}

func atSenders(r *Result) *Latency { return r.LatencyUS }
func atOthers(r *Result) *Latency  { return r.LatencyOthersUS }

// slower returns a percentile at the sender or at the other hosts, whichever is higher.
func (r *Result) slower(percentile func(*Latency) float64) float64 {
	return max(percentile(r.LatencyUS), percentile(r.LatencyOthersUS))
}

// offered returns the messages/s that each host should deliver, from the senders that survive.
func (s *Scenario) offered() float64 {
	if s.Kill == killSequencer && !s.hasGateway() {
		return s.Rate * float64(s.Senders-1)
	}
	return s.Rate * float64(s.Senders)
}

// judgeRate decides whether the rate was reached. queued is the most ns by which a client's median latency
// exceeds its lowest.
//
// It was not if senders gave up, or if the deliveries fell behind steadily. A pause near the end of the run leaves a
// backlog too, but only a steady one delays the median message, by at least half of the final backlog.
func (r *Result) judgeRate(queued int64) {
	if r.OfferedPerS = r.asked.offered(); r.OfferedPerS == 0 {
		return
	}
	seconds, timed := r.asked.Duration.Seconds(), float64(r.LatencyUS.count())
	if r.Echo {
		timed = 2 * (timed + float64(r.Unanswered)) // a request and its answer
	} else if !r.engine().service {
		timed /= float64(r.clients()) // each of them times all messages of its host
	}
	slack := seconds/100 + 1/r.Rate
	unsent, backlog := seconds-timed/r.OfferedPerS, seconds*(1-r.DeliveredPerS/r.OfferedPerS)
	waited, excused := float64(queued)/1e9, r.GapMS/1e3
	if pause := r.mostPaused().LongestPauseMS / 1e3; pause > waited { // in a short run, it can delay the median too
		excused = max(excused, pause)
	}
	tolerated := max(slack, maxShortfall*min(seconds, 10)) // limited, or a long run could hide a long queue
	r.RateNotReached = unsent > slack || backlog > tolerated+excused && waited > backlog/3
}

// maxShortfall is the share of a rate that a run may miss without a note. A few time slices of other programs can cost as much.
const maxShortfall = 0.025

// stalled reports whether a run fell short of its rate, although judgeRate found no overload.
func (r *Result) stalled() bool {
	return !r.RateNotReached && r.Unanswered == 0 && r.DeliveredPerS > 0 && r.Rate > 0 &&
		r.DeliveredPerS < r.OfferedPerS*(1-maxShortfall-1/r.Rate/r.DurationS)
}

// understatesLimit reports whether r is a flood on plain sockets that has retransmitted more than 1 % of its datagrams, and
// so shows less than the sockets can carry. Such a flood has no congestion control, so it can be slower than Stampede if
// a switch drops datagrams.
func (r *Result) understatesLimit() bool {
	return r.engine().baseline && r.Rate == 0 && r.sentDatagrams > 0 && r.Retransmits > r.sentDatagrams/100
}

// limitedByBuffer reports whether a small receive buffer has held a sender back for a quarter of the run or more.
// The smallest buffer sets the window of all senders. On a full link, a larger window would gain nothing.
func (r *Result) limitedByBuffer() bool {
	share, _ := r.linkShare()
	if r.Link != nil {
		share = r.Link.SharePercent
	}
	return len(r.smallBuffers()) > 0 && r.windowWait > (r.asked.Warmup+r.asked.Duration)/4 && share < fullLinkPercent && !r.disturbed()
}

// smallBuffers returns the hosts whose receive buffer reduces the window.
func (r *Result) smallBuffers() []HostResult {
	return filter(r.PerHost, func(h HostResult) bool { return h.SmallBuffer })
}

// diskP99 returns the p99 in µs of the writes at the slowest replica of the fastest majority, or 0.
func (r *Result) diskP99() float64 {
	var all []float64
	for _, h := range r.PerHost {
		if h.DiskWriteUS != nil {
			all = append(all, h.DiskWriteUS.P99)
		}
	}
	if all == nil {
		return 0
	}
	slices.Sort(all)
	return all[len(all)/2]
}

// diskExplainsTail reports whether the disk alone accounts for the p99, or exceeds the bound for it. A command waits
// for two writes: the one that is under way, and its own.
func (r *Result) diskExplainsTail() bool {
	p99 := r.LatencyUS.p99()
	return p99 > 0 && (2*r.diskP99() >= p99 || r.P99BoundUS > 0 && r.diskP99() >= r.P99BoundUS)
}

// mostPaused returns the host with the longest pause.
func (r *Result) mostPaused() (most HostResult) {
	for _, h := range r.PerHost {
		if h.LongestPauseMS > most.LongestPauseMS {
			most = h
		}
	}
	return most
}

// pausesExplainTail reports whether the hosts paused long and often enough to cause a p99 far above the median, and
// lost datagrams cannot be its cause.
//
// A pause delays a message by the p99 only if it goes on for that long after the message was due. Such parts of pauses
// must cover 1 % of the time. A pause is measured too short by the rest of the sleep in which it began, so half of each
// limit is enough.
func (r *Result) pausesExplainTail() bool {
	p99 := r.slower((*Latency).p99)
	coveredMS := 0.
	for _, h := range r.PerHost {
		if delayMS := p99 / 2 / 1e3; h.LongestPauseMS > delayMS {
			coveredMS += h.PausedMS * (1 - delayMS/h.LongestPauseMS)
		}
	}
	return !r.RateNotReached && p99 > 3*r.slower((*Latency).p50) && coveredMS/1e3 >= r.DurationS/200 && !r.hasLostDatagrams()
}

// starvedPercent is the share of the time from which a host that could not run is named.
const starvedPercent = 20

// addStarved names the hosts that lacked far more CPU time than most, which the average of all would hide.
func (r *Result) addStarved() {
	if r.engine().hasServer { // A worker without callers is idle, however busy its server is.
		return
	}
	var lacked []float64
	for _, h := range r.PerHost {
		lacked = append(lacked, max(h.CPUWaitPercent, min(100, ratio(h.PausedMS/10, h.DurationS))))
	}
	usual := slices.Sorted(slices.Values(lacked))[(len(lacked)-1)/2]
	for i, percent := range lacked {
		if percent >= max(starvedPercent, outlierFactor*usual) {
			r.LackedCPU = fmt.Sprintf("%s; %s could not run for %.0f %% of the time",
				cmp.Or(r.LackedCPU, "lacked CPU time"), r.PerHost[i].label(), percent)
		}
	}
}

func (h HostResult) label() string { return cmp.Or(h.Name, fmt.Sprint("host ", h.Host)) }
