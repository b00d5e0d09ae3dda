package member

import "stampede/wire"

// A peer that answers a Challenge to all, but not those to its own address, may be behind a filter
// that drops unicast. Loss has the same effect by chance. So before an operator is told, the peer
// gets pairs of Challenges, one pair in each BeaconInterval:
//
//	1 → 2     Challenge
//	1 → all   Challenge for 2
//	2 → all   the answer to the second one: evidence of a filter
//
// One answer to the first kind ends the test. Loss hits both kinds alike, so it gives each further
// piece of evidence a chance of less than one half.

// enoughFiltered is the number of answers by multicast, without one by unicast, that show a filter.
const enoughFiltered = 24

// filterTest tests whether unicast between a peer and this processor is dropped. It tests one peer
// at a time, because all processors receive the Challenges to all and their answers.
type filterTest struct {
	next     int64 // time (ns) of the next test for a firewall that drops unicast: one unicast and one multicast Challenge
	reported int64 // time (ns) at which operators were last warned of a firewall that drops unicast; 0 = never
}

// filterState is the state of the test for one peer.
type filterState struct {
	evidence int    // multicast Challenges that the peer answered since its last answer to a unicast one, or the last warning
	first    uint32 // sequence number of the Challenge whose answer first suggested that unicast to the peer is dropped
}

// testFilter sends a pair of Challenges to the first member that may be behind a filter.
func (l *listener) testFilter(now int64) {
	t := &l.filter
	if now < t.next || t.reported != 0 && now-t.reported < warningInterval {
		return
	}
	t.next = now + l.cfg.BeaconInterval
	for _, p := range l.neighbours.list {
		if p.filter.evidence > 0 && l.current.isMember(p) {
			l.challenges.askAlways(now, p, p.address, p.keys.IDs[0])
			l.challenges.askAll(now, p, p.id, p.address, p.keys.IDs[0])
			return
		}
	}
}

// noteMulticastAnswer notes that a peer has answered a Challenge to all, and reports a filter if
// there is enough evidence.
func (l *listener) noteMulticastAnswer(now int64, p *peer) {
	s, t := &p.filter, &l.filter
	if s.evidence == 0 {
		s.first = p.challenge
	}
	if s.evidence++; s.evidence < enoughFiltered {
		return
	}
	*s, t.reported = filterState{}, now
	l.report(l.neighbours.problemWith(p.id, "multicast arrives, but not what it and this processor send to each other alone: probably a firewall drops it. "+
		"The cluster works, but retransmits lost datagrams more slowly. Let UDP pass between the two addresses, in both directions"))
}

// refuteFilter ends the test if a Join answers a Challenge that went to the peer alone. The answer to
// the other Challenge of the pair may have overtaken it, so earlier Challenge numbers count, too.
func (l *listener) refuteFilter(now int64, p *peer, j *wire.Join) {
	if p == nil || p.filter.evidence == 0 || j.Echo == 0 {
		return
	}
	for age := range min(p.challenge-p.filter.first, enoughFiltered) + 1 {
		if l.challenges.isToken(now, j.Echo, p.address, p.challenge-age) {
			p.filter = filterState{}
			return
		}
	}
}
