package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"stampede/bench/internal/worker"
)

// This file finds the hosts that lose datagrams. The protocol retransmits them, so that no message is missing, and
// only the latency and the counters of the hosts show the fault.

// Datagrams counts the datagrams of one host in the whole run.
type Datagrams struct {
	Sent          uint64 `json:"sent"` // those with messages, without retransmissions
	Retransmitted uint64 `json:"retransmitted"`
	Received      uint64 `json:"received"` // different datagrams of other hosts, whether they came at once or were retransmitted
	Missed        uint64 `json:"missed"`   // those of Received that the host had to request
	Overruns      uint64 `json:"overruns"` // packets dropped at the full receive buffer
}

func datagramsOf(s *worker.State) Datagrams {
	if s.Kept == 0 && s.SentData == 0 { // The engine does not count them.
		return Datagrams{}
	}
	return Datagrams{Sent: s.SentData, Retransmitted: s.Retransmits, Received: s.Kept, Missed: s.Missed, Overruns: s.Overruns}
}

func (d *Datagrams) add(other Datagrams) {
	d.Sent += other.Sent
	d.Retransmitted += other.Retransmitted
	d.Received += other.Received
	d.Missed += other.Missed
	d.Overruns += other.Overruns
}

func (d *Datagrams) missedShare() float64 {
	return min(1, ratio(float64(d.Missed), float64(d.Received)))
}

// The shares of lost datagrams that matter.
const (
	noticeableLoss = 0.005 // busy hosts also request some datagrams that are only late
	severeLoss     = 0.01  // it decides the p99, and fails an objective
	overloadLoss   = 0.03  // congestion alone can cause less in a flood
)

// minLost is the fewest lost datagrams from which a share is computed.
const minLost = 10

// datagramLoss is what findLoss has found. It is the zero value if the network is healthy.
type datagramLoss struct {
	text      string // names the hosts
	share     float64
	receivers []int // hosts whose missed datagrams show the loss
}

func (l datagramLoss) isSevere() bool { return l.share >= severeLoss }

// findLoss looks for hosts that lose datagrams in runs that were not told to. It prefers the runs that the cluster has
// carried easily, because overload causes losses on a healthy network, too.
func findLoss(results []Result) datagramLoss {
	undisturbed := filter(pointers(results), func(r *Result) bool {
		return r.Wrong() == nil && r.Loss+r.LinkLoss+r.LinkRate == 0 && !r.disturbed() && r.Forged == ""
	})
	easy := filter(undisturbed, func(r *Result) bool {
		return r.Rate > 0 && r.carried() && (r.P99BoundUS == 0 || r.withinBound())
	})
	if len(easy) > 0 {
		return blameLoss(datagramsOfHosts(easy), noticeableLoss)
	}
	return blameLoss(datagramsOfHosts(undisturbed), overloadLoss)
}

// datagramsOfHosts returns each host with the sum of its Datagrams in several runs.
func datagramsOfHosts(runs []*Result) (hosts []HostResult) {
	var all []HostResult
	for _, r := range runs {
		all = append(all, r.PerHost...)
	}
	for _, same := range groupBy(all, func(h HostResult) int { return h.Host }) {
		sum := same[0]
		for _, h := range same[1:] {
			sum.Datagrams.add(h.Datagrams)
		}
		hosts = append(hosts, sum)
	}
	return hosts
}

// blameLoss names the hosts that lose more than a share of the datagrams.
func blameLoss(hosts []HostResult, limit float64) datagramLoss {
	if l := blameSender(hosts); l.share >= limit {
		return l
	}
	slices.SortStableFunc(hosts, func(a, b HostResult) int { return cmp.Compare(b.Datagrams.missedShare(), a.Datagrams.missedShare()) })
	lossy := filter(hosts, func(h HostResult) bool { return h.Datagrams.Missed >= minLost && h.Datagrams.missedShare() >= limit })
	if len(lossy) == 0 {
		return datagramLoss{}
	}
	// A bad cable also loses what its host sends, so the other hosts miss some datagrams, too. Counts tell them apart
	// better than shares, because the sequencer receives fewer datagrams than the others.
	var counts []float64
	for _, h := range hosts {
		counts = append(counts, float64(h.Datagrams.Missed))
	}
	usual := lowerMedian(counts)
	outstanding := filter(lossy, func(h HostResult) bool {
		return float64(h.Datagrams.Missed) > 2*usual+3*math.Sqrt(usual) // The second term allows for chance.
	})
	if len(outstanding) > 0 {
		lossy = outstanding
	}
	worst := &lossy[0]
	text := fmt.Sprintf("%s loses %s of the datagrams that are sent to it", worst.label(), percent(worst.Datagrams.missedShare()))
	if worst.Datagrams.Overruns > 0 {
		text += ", and its receive buffer has overflowed"
	}
	var others []string
	for _, h := range lossy[1:] {
		others = append(others, fmt.Sprintf("%s (%s)", h.label(), percent(h.Datagrams.missedShare())))
	}
	if others != nil {
		text += "; datagrams are also lost at " + firstFew(others)
	}
	loss := datagramLoss{text: text, share: worst.Datagrams.missedShare()}
	for _, h := range lossy {
		loss.receivers = append(loss.receivers, h.Host)
	}
	return loss
}

// blameSender names a host whose datagrams get lost on their way out: it makes most retransmissions, and all other
// hosts miss datagrams while it does not. Between two hosts, that cannot be told from a fault of the receiver.
func blameSender(hosts []HostResult) datagramLoss {
	if len(hosts) < 3 {
		return datagramLoss{}
	}
	sender := slices.MaxFunc(hosts, func(a, b HostResult) int { return cmp.Compare(a.Datagrams.Retransmitted, b.Datagrams.Retransmitted) })
	var others Datagrams
	var receivers []int
	fewestMissed := uint64(math.MaxUint64)
	for _, h := range hosts {
		if h.Host != sender.Host {
			others.add(h.Datagrams)
			receivers = append(receivers, h.Host)
			fewestMissed = min(fewestMissed, h.Datagrams.Missed)
		}
	}
	own, usuallyMissed := sender.Datagrams, others.Missed/uint64(len(hosts)-1)
	if fewestMissed < max(minLost, usuallyMissed/2) || own.Missed > usuallyMissed/4 || own.Retransmitted < 2*others.Retransmitted {
		return datagramLoss{}
	}
	share := min(1, ratio(float64(usuallyMissed), float64(own.Sent)))
	text := fmt.Sprintf("%s loses about %s of the datagrams that it sends", sender.label(), percent(share))
	// If all receivers had the fault, the sequencer would retransmit most, too, because it sends most.
	if others.Sent == 0 || own.Retransmitted < 5*others.Retransmitted {
		text += ", unless all other hosts lose what is sent to them"
	}
	return datagramLoss{text: text, share: share, receivers: receivers}
}

// hasLostDatagrams reports whether losses, even deliberate ones, were frequent enough to shape the tail of a run.
func (r *Result) hasLostDatagrams() bool {
	return slices.ContainsFunc(r.PerHost, func(h HostResult) bool { return h.Datagrams.missedShare() >= noticeableLoss })
}

// sentence returns the finding with the next step.
func (l datagramLoss) sentence() string {
	return l.text + ". They were retransmitted, which takes time. To test the cables and ports, run stampede network."
}

func percent(share float64) string {
	if share >= 0.0995 {
		return fmt.Sprintf("%.0f %%", 100*share)
	}
	return fmt.Sprintf("%.2g %%", 100*share)
}

// firstFew joins the first items of a list, and counts the rest.
func firstFew(items []string) string {
	const most = 4
	if len(items) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], ", "), len(items)-most)
	}
	return strings.Join(items, ", ")
}
