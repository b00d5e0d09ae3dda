package member

import (
	"slices"

	"stampede/order"
	"stampede/wire"
)

// presence records when each member last showed that it is in the current configuration: by a datagram of the session,
// or by a Join or Beacon that names the configuration. Other signs of life do not count, because a member that has gone
// on without this processor still sends them.
type presence struct {
	session *order.Session
	begunAt int64              // time (ns) at which the configuration was installed
	self    int                // place of this processor among the members
	named   []int64            // by member: time (ns) of its last such Join or Beacon, plus this processor's pauses since
	attempt int64              // time (ns) at which the last attempt to form a configuration began, plus the pauses since
	scratch []wire.ProcessorID // the last result of since, kept to reuse its memory
}

// begin starts the records of a new configuration. The Install may have been late, and the members may have left again
// already. So survivors keep their times, and newcomers get the beginning of the attempt, after which each has said Hold.
func (p *presence) begin(now int64, next *order.Session, self int, survivors []wire.ProcessorID) {
	named := make([]int64, len(next.Members()))
	for i, mb := range next.Members() {
		named[i] = p.attempt
		if p.session == nil || !listed(survivors, mb.ID) {
			continue
		}
		if old, found := slices.BinarySearchFunc(p.session.Members(), mb.ID, compareID); found {
			named[i] = p.lastShown(old)
		}
	}
	*p = presence{session: next, begunAt: now, self: self, named: named}
}

// noteAttempt notes that an attempt to form the next configuration begins.
func (p *presence) noteAttempt(now int64) { p.attempt = now }

// noteNamed notes that a Join or Beacon of member i has named the configuration.
func (p *presence) noteNamed(now int64, i int) { p.named[i] = now }

// noteDatagram notes an Ack that arrives together with the installation. The session's own record of it could not be told
// from the beginning of the session.
func (p *presence) noteDatagram(now int64, h *wire.Header) {
	if now == p.begunAt && h.Kind == wire.KindAck {
		p.noteSender(h.Sender)
	}
}

func (p *presence) noteSender(id wire.ProcessorID) {
	if i, found := slices.BinarySearchFunc(p.session.Members(), id, compareID); found {
		p.named[i] = p.begunAt
	}
}

// excusePause takes a pause of this processor, in ns, off the age of all records.
func (p *presence) excusePause(now, pause int64) {
	p.attempt = min(p.attempt+pause, now)
	for i := range p.named {
		p.named[i] = min(p.named[i]+pause, now)
	}
}

// lastShown returns when member i last showed that it is in the configuration.
func (p *presence) lastShown(i int) int64 {
	// A session counts its own beginning as a sign of life of all members, and never hears this processor after that.
	if heard := p.session.LastHeard(i); heard > p.session.LastHeard(p.self) {
		return max(heard, p.named[i])
	}
	return p.named[i]
}

// since returns this processor and the members that were present at a time or later, ascending by id. The next call
// overwrites the slice.
func (p *presence) since(at int64) []wire.ProcessorID {
	p.scratch = p.scratch[:0]
	for i, mb := range p.session.Members() {
		if i == p.self || p.lastShown(i) >= at {
			p.scratch = append(p.scratch, mb.ID)
		}
	}
	return p.scratch
}
