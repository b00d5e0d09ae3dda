// Package netmodel models the network cards and switch ports of simulated hosts, and the foreign traffic that shares them.
//
//	sender ──► card ──► switch ──► port ──► receiver
//	            ▲                   ▲
//	         uploads            downloads
//
// Each card and port is a Queue in front of a Line. A Fate tells why a packet was dropped or delayed, so that a checker can
// tell a fault of the network from congestion that the cluster has caused. All times are in ns.
package netmodel

// Overhead is the bytes that IPv4 (20), UDP (8) and Ethernet (38, with preamble and gap) add to a datagram.
const Overhead = 66

// Cause is the reason why a packet was lost.
type Cause uint8

const (
	None           Cause = iota
	OwnTraffic           // the cluster's packets alone have filled a queue
	ForeignTraffic       // a queue would have had room without the packets of others
	Chance               // random loss, or a burst of it
	Cut                  // the path is interrupted
	Filter               // the path carries no packets of this size or kind
	Rule                 // a script has selected the packet
	Receiver             // the receiver is down or held up, or its buffer was made too small
)

// Fate is what has happened to a packet.
type Fate struct {
	Lost    Cause
	Own     int64 // time in queues that the cluster's packets account for, this one included
	Foreign int64 // further time in queues
	Path    int64 // time on the path, with jitter
}

// Delay returns the whole time that the packet takes.
func (f Fate) Delay() int64 { return f.Own + f.Foreign + f.Path }

// Line is the capacity of a card or port. It may change from one packet to the next. The zero value has no limits.
type Line struct {
	Rate    float64 // bits/s; 0 = no limit
	Buffer  int     // bytes that the queue holds; 0 = no limit
	Policed bool    // whether packets for which the queue has room pass without delay, as with a token bucket
}

// Policer returns a token bucket that holds 20 ms of a rate.
func Policer(rate float64) Line { return Line{Rate: rate, Buffer: int(rate / 8 / 50), Policed: true} }

// Time returns how long so many bytes occupy the line.
func (l Line) Time(bytes int) int64 {
	if l.Rate == 0 {
		return 0
	}
	return int64(8 * float64(bytes) / l.Rate * 1e9)
}

// holds reports whether the buffer has room for a backlog of this duration.
func (l Line) holds(backlog int64) bool { return l.Buffer == 0 || backlog <= l.Time(l.Buffer) }

// Queue is a first-in, first-out queue that drops at its tail. The zero value is empty.
type Queue struct {
	emptyAt    int64
	ownEmptyAt int64 // when it would be empty without foreign packets
}

// EmptyAt returns when the last packet has left.
func (q *Queue) EmptyAt() int64 { return q.emptyAt }

// Offer adds a packet of the cluster, if there is room.
func (q *Queue) Offer(now int64, l Line, bytes int) Fate {
	if l.Rate == 0 {
		return Fate{}
	}
	own := max(q.ownEmptyAt-now, 0) + l.Time(bytes)
	if !l.holds(own) {
		return Fate{Lost: OwnTraffic}
	}
	if !q.add(now, l, bytes) {
		return Fate{Lost: ForeignTraffic}
	}
	q.ownEmptyAt = now + own
	if l.Policed {
		return Fate{}
	}
	return Fate{Own: own, Foreign: q.emptyAt - q.ownEmptyAt}
}

// add adds anybody's packet, and reports whether there was room.
func (q *Queue) add(now int64, l Line, bytes int) bool {
	end := max(q.emptyAt, now) + l.Time(bytes)
	if !l.holds(end - now) {
		return false
	}
	q.emptyAt = end
	return true
}
