package throughput

import (
	"math"
	"slices"

	"stampede/internal/sim/netmodel"
)

// Result is what a run has delivered in the measured time, and what limits it.
type Result struct {
	Run
	Delivered float64 `json:"delivered_per_s"`          // messages delivered per second, at the host that delivered the fewest
	Megabytes float64 `json:"mb_per_s"`                 // payload delivered in 10⁶ bytes per second, at the host that delivered the least
	Sent      float64 `json:"datagrams_sent_per_s"`     // datagrams sent per second, averaged over the hosts
	Received  float64 `json:"datagrams_received_per_s"` // datagrams received per second, averaged over the hosts
	AckShare  float64 `json:"ack_share"`                // fraction of all received datagrams that are acknowledgements
	Train     float64 `json:"datagrams_per_train"`      // mean number of datagrams that the kernel hands over as one packet (a GRO train)
	CPU       float64 `json:"cpu_share"`                // fraction of a core that a host uses, averaged over the hosts
	CPUMost   float64 `json:"cpu_share_most"`           // fraction of a core that the busiest host uses
	LinkMost  float64 `json:"link_share_most"`          // fraction of its bandwidth that the busiest link uses
	Nanos     float64 `json:"cpu_ns_per_delivery"`      // CPU time in ns of all hosts, divided by the messages that all hosts delivered
	Overruns  int64   `json:"overruns"`                 // number of packets (GRO trains) dropped at full socket buffers, at all hosts together
	Repairs   int64   `json:"repairs"`                  // number of datagrams that all hosts together retransmitted
	Limit     string  `json:"limit"`                    // what limits the throughput: "processor" (the CPU), "link", "window" or the senders' "rate"

	ReceivedBytes float64 `json:"bytes_received_per_s"`     // bytes of UDP payload received per second, averaged over the hosts
	AcksMost      float64 `json:"acks_received_per_s_most"` // acknowledgements received per second by the host that receives the most
	Latency       int64   `json:"latency_ns,omitempty"`     // median ns until a sender delivers its own message; only if senders have a fixed rate

	Dropped  float64 `json:"dropped_share"` // fraction of its packets that the worst port or policer has dropped
	Fairness float64 `json:"-"`             // rate of the slowest sender, divided by that of the fastest
	BulkLink float64 `json:"-"`             // fraction of the link that the flow of Conditions.Bulk has used

	Shares map[string]float64 `json:"cpu_by_step"` // fraction of all hosts' CPU time that each kind of work takes, by its name

	Start      Change  `json:"start"`
	AfterCrash *Change `json:"after_crash,omitempty"`
}

// Change is what it took from the start, or from a crash, until all hosts were in one
// configuration.
type Change struct {
	Nanos          int64   `json:"ns"`
	FailedAttempts int64   `json:"failed_attempts"`    // number of failed attempts to form the configuration, at the host with the most
	Received       float64 `json:"datagrams_received"` // datagrams received during the configuration change, averaged over the hosts
	ReceivedBytes  float64 `json:"bytes_received"`     // bytes received during the configuration change, averaged over the hosts
	Busy           float64 `json:"cpu_ns"`             // CPU time in ns used during the configuration change, averaged over the hosts
}

func (r Run) result(o outcome, c *Costs) Result {
	out := Result{Run: r, Start: o.start, AfterCrash: o.crash}
	seconds, n := float64(r.Measure)/1e9, float64(r.Hosts)
	least, payload := int64(math.MaxInt64), int64(math.MaxInt64)
	var own []int64
	var all tally
	for i := range o.tallies {
		t := &o.tallies[i]
		all.latencies = append(all.latencies, t.latencies...)
		out.AcksMost = max(out.AcksMost, float64(t.acks)/seconds)
		least, payload = min(least, t.delivered), min(payload, t.payload)
		own = append(own, t.own)
		out.Dropped = max(out.Dropped, t.port.share(), t.policer.share())
		out.BulkLink += float64(t.bulk) / float64(r.Measure)
		all.work.addAll(&t.work)
		all.busy += t.busy
		all.sent += t.sent
		all.received += t.received
		all.acks += t.acks
		all.delivered += t.delivered
		out.Overruns += t.overruns
		out.Repairs += t.retransmits
		out.CPUMost = max(out.CPUMost, float64(t.busy)/float64(r.Measure))
		if r.Link > 0 {
			in := t.work[Receive].bytes + t.received*netmodel.Overhead
			sent := t.work[Send].bytes + t.sent*netmodel.Overhead
			out.LinkMost = max(out.LinkMost, 8*float64(max(in, sent))/(r.Link*seconds))
		}
	}
	ratio := func(a, b int64) float64 { return float64(a) / float64(max(b, 1)) }
	out.Delivered = float64(least) / seconds
	out.Megabytes = float64(payload) / seconds / 1e6
	out.Fairness = ratio(slices.Min(own[:r.Senders]), slices.Max(own[:r.Senders]))
	out.Sent, out.Received = float64(all.sent)/n/seconds, float64(all.received)/n/seconds
	out.CPU = float64(all.busy) / n / float64(r.Measure)
	out.AckShare = ratio(all.acks, all.received)
	out.Train = ratio(all.received, all.work[Receive].count)
	out.Nanos = ratio(all.busy, all.delivered)
	out.ReceivedBytes = float64(all.work[Receive].bytes) / n / seconds
	if l := all.latencies; len(l) > 0 {
		slices.Sort(l)
		out.Latency = l[len(l)/2]
	}
	out.Shares = c.shares(&all.work)

	const full = 0.97
	busiest := out.CPUMost
	if r.Shared > 0 {
		busiest = out.CPU * n / float64(r.Shared)
	}
	switch {
	case out.LinkMost >= full:
		out.Limit = "link"
	case busiest >= full:
		out.Limit = "processor"
	case r.Idle || r.Rate > 0:
		out.Limit = "rate"
	default:
		out.Limit = "window"
	}
	return out
}
