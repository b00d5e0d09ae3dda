package order

import (
	"stampede/batch"
	"stampede/wire"
)

// relay requests a stamped datagram from the sequencer, which is sure to hold it. All later messages wait for that
// datagram, so they would otherwise wait for a sender that is far, has stopped, or loses its repairs.
type relay struct {
	position uint64 // position of the missing datagram at which the walk has last stopped
	at       int64  // time (ns) at which to request that datagram; never = no request is due
	lastAt   int64  // time (ns) of the last request
	scratch  [wire.HeaderBytes + 64]byte
}

const (
	// relayMemory is how long, in ns, a request makes later ones skip the sender's chance to repair.
	relayMemory = 100_000_000
	// maxRelayed is the most datagrams in one request.
	maxRelayed = 16
)

// requestRelay asks the sequencer once for the datagrams at which the walk stands. In a flood they are more likely to be
// in a queue than lost.
func (r *requests) requestRelay(now int64, out *batch.SendBatch) {
	w, y := r.walk, &r.relay
	if !w.atHole() || w.isSequencer() || r.flow.SendersFlood(now) {
		y.position = 0
		y.at = never
		return
	}
	if y.position != w.aru+1 {
		y.position = w.aru + 1
		y.at = now + r.timers.Grace
		if y.lastAt == 0 || now-y.lastAt > relayMemory {
			y.at += max(r.timers.Retry, 2*r.rtt.Smoothed(w.sequencer))
		}
	}
	if now < y.at {
		return
	}
	y.at = never
	y.lastAt = now
	r.ranges = append(r.ranges[:0], wire.Range{
		Stream: r.ids[w.runMember], Asked: r.ids[w.sequencer], First: w.runNext, Count: uint16(min(w.runLeft, maxRelayed)),
	})
	r.body.Ranges = r.ranges
	r.sender.sendUnnumbered(wire.KindNack, w.sequencer, r.body.AppendTo(y.scratch[:wire.HeaderBytes]), 0, out)
	r.counters.SentNacks++
}
