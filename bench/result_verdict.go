package bench

import (
	"errors"
	"slices"

	"stampede/bench/internal/worker"
	"stampede/internal/diagnose/fabric"
)

// runVerdict says how a run has ended, in the word that tables show.
type runVerdict string

const (
	runRight  runVerdict = "ok"
	runFailed runVerdict = "failed" // it has no figures, but nothing shows a bug in its engine
	runWrong  runVerdict = "WRONG"  // its engine has broken a promise about deliveries
)

// verdict judges a run. It uses only exported fields, so that saved results get the same verdict.
func (r *Result) verdict() runVerdict {
	switch {
	case r.Wrong() == nil:
		return runRight
	case r.engine().baseline: // Plain UDP promises nothing.
		return runFailed
	case r.OrderFault != "", r.Error == "" && (r.Lost > 0 || r.Duplicates > 0 || !r.OrderOK):
		return runWrong
	}
	return runFailed
}

// addPartition records that the network has split during a run that was not right. The run has then only failed,
// unless its deliveries have a fault that the partition does not explain.
func (r *Result) addPartition(p *fabric.Partition) {
	r.partitioned = errors.New(p.Description)
	if r.verdict() == runWrong && (r.incomplete == nil || slices.ContainsFunc(p.Groups, r.wrongWithin)) {
		return
	}
	if r.Error != "" {
		r.Error += "; "
	}
	r.Error += p.Description
	r.OrderFault = ""
}

// wrongWithin reports whether hosts that still reach each other have wrong deliveries. side has their indexes, from 0.
func (r *Result) wrongWithin(side []int) bool {
	return slices.ContainsFunc(r.incomplete, func(d deliveries) bool { return r.groupIsWrongWithin(&d, side) })
}

// groupIsWrongWithin is wrongWithin for one group. The hosts must have all messages of each other, and the same messages
// of the other hosts.
func (r *Result) groupIsWrongWithin(all *deliveries, side []int) bool {
	var digests []worker.Digest
	var hosts []int
	for i, host := range all.hosts {
		if slices.Contains(side, host-1) {
			digests = append(digests, all.digests[i])
			hosts = append(hosts, host)
		}
	}
	if digests == nil { // This side has only a killed host, or a gateway.
		return false
	}
	if r.engine().service && 2*len(hosts) <= r.Hosts { // Replicas without a majority may stop at different commands.
		return slices.ContainsFunc(digests, func(d worker.Digest) bool { return d.Damaged > 0 })
	}
	expected := slices.Clone(all.sent)
	for sender, seen := range digests[0].Senders {
		origin := sender
		if r.asked.hasGateway() { // It submits all commands, from the machine after those of the replicas.
			origin = r.Hosts
		}
		if !slices.Contains(side, origin) {
			expected[sender] = seen.Distinct
		}
	}
	return worker.Judge(digests, hosts, expected) != worker.Verdict{}
}
