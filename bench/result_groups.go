package bench

import (
	"fmt"
	"slices"

	"stampede/bench/internal/worker"
)

// deliveries has what the clients of one group have sent and received.
type deliveries struct {
	digests []worker.Digest
	hosts   []int    // host of each digest, from 1
	sent    []uint64 // number of messages of each sender; worker.Unknown for one that was killed
}

// newDeliveries returns empty deliveries for each group of a run, or only one if a single handle receives all groups.
func newDeliveries(s *Scenario) []deliveries {
	groups := make([]deliveries, s.handles())
	for i := range groups {
		groups[i].sent = slices.Repeat([]uint64{worker.Unknown}, s.Senders)
	}
	return groups
}

// add adds the result of a client on a host.
func (d *deliveries) add(s *Scenario, host int, c *worker.Client) {
	if c.Order.Senders != nil { // otherwise the engine does not show its order
		d.digests = append(d.digests, c.Order)
		d.hosts = append(d.hosts, host)
	}
	if host > s.Hosts { // a gateway's commands count as those of host 1
		host = 1
	}
	if host > s.Senders {
		return
	}
	if d.sent[host-1] == worker.Unknown {
		d.sent[host-1] = 0
	}
	d.sent[host-1] += c.Sent
}

// judgeGroups checks each group alone, and records the first fault and the sum of the counts.
func (r *Result) judgeGroups(groups []deliveries) {
	for i, d := range groups {
		v := worker.Judge(d.digests, d.hosts, d.sent)
		r.Lost += v.Lost
		r.Duplicates += v.Duplicates
		r.Damaged += v.Damaged
		if r.OrderFault != "" || v.Fault == "" {
			continue
		}
		r.OrderFault = v.Fault
		if len(groups) > 1 {
			r.OrderFault = fmt.Sprintf("group %d: %s", i+1, v.Fault)
		}
	}
	r.OrderOK = r.OrderFault == ""
}
