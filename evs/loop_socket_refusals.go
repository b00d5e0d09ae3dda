package evs

import (
	"errors"
	"fmt"
	"time"

	"stampede/internal/kernel/netif"
	"stampede/sock"
)

// refusalMemory is how long the advice to set mtu outlasts the last refusal. Retransmissions can be minutes apart.
const refusalMemory = int64(5 * time.Minute)

// sizeRefusals finds out whether the kernel refuses retransmissions as too long.
//
// IPsec or a tunnel can leave less room in a unicast packet than in one to the multicast group. The members shorten
// their datagrams only if the group loses long ones, so the operator must set mtu. A narrow path alone is no reason
// to say so, because the kernel may have learned it from ICMP, which can be forged.
type sizeRefusals struct {
	narrowest *netif.NarrowPathError // the path with the smallest MTU of those that were reported beside refusals, or nil
	count     uint64                 // last known value of sock.Stats.DroppedTooBig
	until     int64                  // time (ns) until which the last refusal is remembered
	advice    string                 // what operators were last told
}

// update notes the socket's new degradations, and reports whether the advice has changed. Reading the socket's
// counters takes system calls, so it calls stats only if a path is narrow.
func (r *sizeRefusals) update(now int64, degradations []sock.Degradation, stats func() sock.Stats) (changed bool) {
	narrowest := r.narrowest
	for _, d := range degradations {
		if path, ok := errors.AsType[*netif.NarrowPathError](d.Cause); ok && (narrowest == nil || path.MTU < narrowest.MTU) {
			narrowest = path
		}
	}
	if narrowest == nil {
		return false
	}
	if count := stats().DroppedTooBig; count > r.count {
		r.count = count
		r.until = now + refusalMemory
	}
	advice := ""
	if now < r.until {
		r.narrowest = narrowest
		advice = fmt.Sprintf("set mtu = %d at all hosts: this host cannot retransmit full datagrams to %v, because "+
			"that path has a smaller MTU than the multicast group, as with IPsec or a tunnel", max(narrowest.MTU, MinMTU), narrowest.To)
	}
	changed = advice != r.advice
	r.advice = advice
	return changed
}

// reportSizeRefusals tells operators if they must set mtu. Without multicast, the members find the size by themselves.
func (l *loop) reportSizeRefusals(degradations []sock.Degradation) {
	n := l.net
	if !n.facts.Multicast || n.counters == nil || !n.refusals.update(l.published, degradations, n.counters.Stats) {
		return
	}
	if advice := n.refusals.advice; advice != "" {
		l.log.warn(advice)
	} else {
		l.log.resolved("the kernel no longer refuses retransmissions as too long")
	}
	l.stats.setSocketProblem("path mtu", n.refusals.advice)
}
