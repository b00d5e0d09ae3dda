package evs

import (
	"slices"
	"time"

	"stampede/batch"
)

// Not every device carries the frames of a packet socket, and the kernel need not report that it drops them. So
// with SocketRaw and SocketRing, membership datagrams, except some Beacons, go by UDP: processors meet, and answer
// Challenges, wherever UDP works.
// If frames are lost, a member misses the heartbeats of this processor, and sends a Challenge long before it
// would exclude it. After such a doubt, everything goes by UDP for a while:
//
//	frames  ──?      ──?                ──?
//	UDP        ──────   ────────────────   ───────────────────── ...
//
// A doubt has many possible causes. But if it stays away during UDP, and returns with the frames, then they are the
// cause. Each time that happens, UDP is used for longer.
//
// Sending on both paths would also survive a firewall that refuses UDP, but the duplicates would look like replays.
// Instead, a socket keeps sending frames if its UDP multicast is refused.

const (
	// enoughDoubts is the number of doubts in a row, each about frames only, at which operators are told.
	enoughDoubts = 3
	// longestUDP is the longest time, in ns, until frames are tried again.
	longestUDP = int64(time.Hour)
	// enoughLostTrains is the number of lost trains in a row from which trains go by UDP. It is half of the
	// number at which package order gives up trains.
	enoughLostTrains = 6
)

// frameProof decides which batches avoid the packet socket. Times are in ns.
type frameProof struct {
	seen         uint64 // doubts so far
	inRow        int    // doubts in a row that concerned frames only
	since, until int64  // latest period in which everything goes by UDP

	nextBeacon int64 // time from which a Beacon goes by UDP again

	trainsByUDP  bool
	trainsProved bool // whether trains have arrived again since they go by UDP
}

// noteDoubts takes the number of doubts so far, and the failure timeout.
func (p *frameProof) noteDoubts(now int64, doubts uint64, timeout int64) {
	isNew := doubts != p.seen
	p.seen = doubts
	if now >= p.until+timeout {
		p.inRow = 0 // frames work
	}
	switch {
	case !isNew:
	case now >= p.until:
		p.inRow++
		p.since, p.until = now, now+min(3*timeout<<(2*min(p.inRow-1, 8)), longestUDP)
	case now >= p.since+timeout && p.inRow < enoughDoubts: // earlier ones may still be about the frames
		p.inRow, p.since, p.until = 0, now-timeout, now+3*timeout // UDP does not help
	}
}

// noteTrains takes the number of lost trains in a row, and whether the protocol has given up trains.
func (p *frameProof) noteTrains(lost int, givenUp bool) {
	p.trainsByUDP = !givenUp && (p.trainsByUDP || lost >= enoughLostTrains)
	p.trainsProved = p.trainsByUDP && (p.trainsProved || lost == 0)
}

// prefersUDP reports whether a batch without membership datagrams must go by UDP.
func (p *frameProof) prefersUDP(now int64, b *batch.SendBatch) bool {
	return now < p.until || p.trainsByUDP && slices.ContainsFunc(b.Trains, func(t batch.Train) bool { return t.Count > 1 })
}

// takeBeacon reports whether a Beacon goes by UDP. Enough do that no member excludes this processor, but so
// few that the members notice if its heartbeats are lost.
func (p *frameProof) takeBeacon(now, timeout int64) bool {
	if now < p.nextBeacon {
		return false
	}
	p.nextBeacon = now + timeout*2/5
	return true
}

// finding returns what operators must know, or "".
func (p *frameProof) finding() string {
	const cure = `: a driver or a filter drops them. Set socket = "udp", or use another interface`
	switch {
	case p.inRow >= enoughDoubts:
		return "this processor sends by UDP, which reaches the other members, while the frames of its packet socket do not" + cure
	case p.trainsProved:
		return "this processor sends trains by UDP, because the GSO batches of its packet socket are lost" + cure
	}
	return ""
}
