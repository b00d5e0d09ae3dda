package replication

import (
	"maps"
	"slices"
)

// allowance is how much a flood of commands at this replica may add to the log while other replicas catch up. A receiver
// gains on the log only if its transfer is faster than the log grows, and both share the links. So its supplier tells
// all replicas how much has arrived (transfer.takeReport), and the log may grow by half of that. Package batching decides
// which commands are a flood.
//
// Without reports there is no limit. So a receiver that has died or does not keep up holds nobody back.
type allowance struct {
	env *env

	total     int64            // bytes that were allowed since the start
	until     int64            // time up to which the total limits a flood
	transfers map[uint32]int64 // time at which each receiver's transfer counts as stopped
	foreign   int64            // size of the other replicas' entries up to the last report
	debt      int64            // the part of that which no report has covered
}

const (
	// transferRatio is how many times as fast as the log grows a transfer should be. It then has two thirds of a full
	// link, and the receiver's lag shrinks as fast as the log grows.
	transferRatio = 2
	// reportGrace is how late a report may be, in ns.
	reportGrace = 50e6
	// maxAllowanceDebt limits the debt, so that old entries of other replicas do not count against this one.
	maxAllowanceDebt = 4 << 20
)

// onReport takes a report. foreign is the size of all entries of other replicas so far, and submitters is the number of
// replicas that may submit commands.
func (a *allowance) onReport(m report, foreign int64, submitters int) {
	if !slices.Contains(a.env.members, m.receiver) {
		return
	}
	now := a.env.now
	a.transfers[m.receiver] = now + min(m.next, maxReportWait) + reportGrace
	a.updateUntil()
	running := 0
	for _, until := range a.transfers {
		if until > now {
			running++
		}
	}
	// The log must grow more slowly than each transfer, so their average counts, and not their sum. This replica gets
	// what the others leave, but at least an equal share, because replicas of earlier releases do not yield.
	growth := int64(m.bytes) / int64(running) / transferRatio
	a.debt = min(a.debt+max(0, foreign-a.foreign), maxAllowanceDebt)
	a.foreign = foreign
	own := max(growth-a.debt, growth/int64(submitters))
	a.debt = max(0, a.debt-(growth-own))
	a.total += own
}

func (a *allowance) forgetAbsent() {
	maps.DeleteFunc(a.transfers, absent[int64](a.env))
	a.updateUntil()
}

// updateUntil lets the limit end with the last transfer.
func (a *allowance) updateUntil() {
	a.until = 0
	for _, until := range a.transfers {
		a.until = max(a.until, until)
	}
}
