package sock

import (
	"time"

	"stampede/internal/kernel/udpstat"
)

// The kernel counts the datagrams that it drops at a socket (SO_RXQ_OVFL,
// SO_MEMINFO), but not why: the receive buffer was full, the checksum was wrong,
// or a filter refused them. Only the counters of the network
// namespace tell these apart, and all its sockets share them.

// drops attributes the packets that the kernel has dropped at UDP sockets to
// their causes.
type drops struct {
	overruns uint64 // packets dropped at all UDP sockets together that are attributed to a full receive buffer; without /proc, all drops
	damaged  uint64 // packets that the kernel dropped because their UDP checksum was wrong
	refused  uint64 // packets that no counter of the namespace has explained, such as those of an IPv6 group on another interface

	counters int              // descriptor of the /proc file with the namespace's UDP counters; -1 = none
	known    uint64           // packets that all UDP sockets together had lost when drops were last attributed to their causes
	earlier  uint64           // the value of known before that
	last     udpstat.Counters // the network namespace's UDP counters when drops were last attributed to their causes
	settled  bool             // whether the last reading of the drop counters found no new drop and explained no old one, so that another is useless
	next     time.Time        // earliest time at which drops are attributed to causes again, since reading the counters in /proc is slow
}

// undecided returns how many of the lost packets have no reason yet.
func (d *drops) undecided(lost uint64) uint64 {
	return lost - min(lost, d.overruns+d.damaged+d.refused)
}

// classify finds the causes of the drops since its last call. lost is the total number of
// drops, and must have been read after the namespace's counters in now.
func (d *drops) classify(lost uint64, now udpstat.Counters) {
	// If drops that two readings have not explained stayed undecided, later overruns of other sockets would be
	// attributed to them.
	d.refused += d.undecided(d.earlier)
	d.earlier = d.known
	before := d.undecided(lost)
	d.overruns += min(d.undecided(lost), now.BufferErrors-d.last.BufferErrors)
	d.damaged += min(d.undecided(lost), now.ChecksumErrors-d.last.ChecksumErrors)
	d.settled = lost == d.known && d.undecided(lost) == before
	d.known, d.last = lost, now
}

// The more cores a machine has, the longer it takes to read the counters. So
// reading them gets about 1/readShare of the loop's time, but the pause between two
// reads is never longer than readPause.
const (
	readShare = 50
	readPause = 10 * time.Millisecond
)

// updateOverruns updates Stats.Overruns, and the part of Stats.DroppedDamaged
// that the kernel has dropped.
//
// The drop counter of a socket with a filter includes the packets that the filter has
// dropped, and the value in a packet is as old as the packet. So if ask is set,
// updateOverruns asks the kernel for the present value (SO_MEMINFO). Without ask
// it does so only if there are new drops, and not each time.
func (r *receiver) updateOverruns(ask bool) {
	d := r.drops
	lost, other := r.path.lost(r, ask)
	if lost > d.known || ask && !d.settled && d.undecided(lost) > 0 {
		if begin := time.Now(); ask || !begin.Before(d.next) {
			now, err := r.kernel.udpCounters(d.counters)
			if err != nil { // a full buffer is the usual reason
				now = d.last
				now.BufferErrors += lost
			}
			lost, other = r.path.lost(r, true)
			damaged := d.damaged
			d.classify(lost, now)
			r.status.stats.DroppedDamaged += d.damaged - damaged
			end := time.Now()
			d.next = end.Add(min(readShare*end.Sub(begin), readPause))
		}
	}
	r.status.stats.Overruns = d.overruns + other
}

// askDrops asks the kernel how many packets it has dropped at a source.
func (r *receiver) askDrops(src *source) {
	if m, err := r.kernel.memInfo(src.fd); err == nil {
		src.updateDrops(m[memDrops])
	}
}

// lost returns how many packets the kernel has dropped at some sources. With ask, it first asks the kernel.
//
// It subtracts the socket's own packets. The kernel loops these back during the
// send, so none is on its way now. If one was lost before it reached the filter,
// the result is too small by one. If the kernel was not asked, it is too small by
// those that this socket has sent since the last arrival. It is never too large and
// never decreases.
func (r *receiver) lost(sources []source, ask bool) (sum uint64) {
	for i := range sources {
		src := &sources[i]
		if ask {
			r.askDrops(src)
		}
		lost := src.dropped
		if src.filter {
			lost -= min(lost, r.status.stats.OwnFiltered)
		}
		src.lost = max(src.lost, lost)
		sum += src.lost
	}
	return sum
}
