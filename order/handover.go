package order

import "stampede/wire"

// This file decides when the sequencer hands its role over, and to whom. sequencer.go performs the hand-off.
//
// The member that sends most should be the sequencer: its AGREED messages are then delivered
// everywhere in one hop instead of two.
//
// But it should not be late. A processor can get little CPU time: its container may use only 1 % of
// a CPU, or its host is overloaded. It still sends heartbeats in time, so it does not count as
// failed. But as the sequencer it delays every message of all members.
//
// So each processor measures for how much of the time it was late, and reports that in its
// acknowledgements. For example, 1 is the sequencer, and runs for 1 ms of every 100 ms:
//
//	1 → all   ACK: late for 80 % of the last half second
//	2 → all   ACK: late for 0 %
//	1 → all   HANDOFF to 2
//
// 1 does not get the role back for sending most (followLoad): for that it would have to send in
// each of several short intervals.
//
// The same field has other faults (fitness.go) and distance (prefer.go), which move the role in the same way.

// HandOff makes the sequencer hand its role over to a member in its next step.
// It returns false, and does nothing, if this processor is not the sequencer.
func (s *Session) HandOff(to wire.ProcessorID) bool {
	return s.stamper.plan(s.index(to))
}

// plan is HandOff with the index of the member.
func (p *stamper) plan(to int) bool {
	if to < 0 || to == p.cfg.Self || !p.walk.isSequencer() || p.walk.awaitingAccept {
		return false
	}
	p.handoffTo = to
	return true
}

// loadFollower finds the member that sends most.
type loadFollower struct {
	counted   []uint64 // number of datagrams from each member at the last check of the load; of this processor, only data datagrams count
	senders   lastSenders
	nextCheck int64
	candidate int
	busyUntil int64 // time (ns) until which this processor counts as the member that sends most
	resumesAt int64 // time (ns) before which the role does not follow the load
	inARow    int   // number of consecutive checks of the load in which the candidate for sequencer sent at least 3/4 of all datagrams
}

const (
	followInterval = 20_000_000     // ns between two checks of which member sends most
	followChecks   = 5              // consecutive checks in which a member must send most to become the sequencer; bursts under 100 ms change nothing
	followPause    = 2_000_000_000  // ns for which the role does not follow the load after the busiest member was unsuited
	busyMemory     = 1_000_000_000  // ns for which a sequencer that has sent most counts as the busiest member
	senderMemory   = 10_000_000_000 // ns for which a member counts as a sender after its last message
	followLeast    = 8              // fewest datagrams that a member must send between two checks of the load to become the sequencer
)

// followLoad gives up the role of the sequencer if this processor is unsuited for it.
// Otherwise it hands the role to a member that has sent at least
// three quarters of all data for some time. A lower threshold would move the
// role back and forth between two busy members. So would a member that is late,
// because it would soon hand the role over again (see above).
func (p *stamper) followLoad(now int64) {
	f := &p.load
	if now < f.nextCheck {
		return
	}
	f.nextCheck = now + followInterval
	if f.counted == nil {
		f.counted = make([]uint64, len(p.members))
	}
	var most, total uint64
	busiest := p.cfg.Self
	for i := range p.streams {
		count := p.streams[i].prefix
		if i == p.cfg.Self {
			count = p.sender.data.Datagrams // without its stamps
		}
		n := count - f.counted[i]
		f.counted[i] = count
		total += n
		if n > most {
			most, busiest = n, i
		}
	}
	if most < followLeast || most < total*3/4 {
		busiest = -1
	}
	if busiest == p.cfg.Self || total == 0 && now < f.busyUntil {
		f.busyUntil = now + busyMemory
	}
	// Floods cause loss, stalls and delay by themselves, and a new sequencer would have to measure the network again.
	floods := p.flow.Floods(now) && (now < f.busyUntil || p.flow.Congested())
	alone := f.senders.isAlone(now, p.cfg.Self)
	keeps := floods && len(p.preferred) == 0 && p.lateness < tooLate && (alone || !p.flow.IsFartherThan(2*farTrip))
	best := p.best(now)
	if !keeps && p.unsuited(p.cfg.Self, best, alone && now < f.busyUntil) && p.plan(best) {
		return
	}
	// A sender's own queue makes it look far now and then, as during a state transfer. It would hand the role back each time.
	if busiest >= 0 && p.unsuited(busiest, best, f.senders.isAlone(now, busiest)) {
		f.resumesAt = now + followPause
	}
	// On a slow link, floods take turns for longer than the checks last.
	if busiest < 0 || busiest == p.cfg.Self || p.flow.Floods(now) || now < f.resumesAt {
		f.inARow = 0
		return
	}
	if busiest != f.candidate {
		f.candidate, f.inARow = busiest, 0
	}
	if f.inARow++; f.inARow >= followChecks {
		f.inARow = 0
		p.plan(busiest)
	}
}

// lastSenders are the last two members that have sent messages, the latest first.
type lastSenders [2]struct {
	member int
	until  int64
}

func (l *lastSenders) note(now int64, member int) {
	if l[0].member != member {
		l[1] = l[0]
	}
	l[0].member, l[0].until = member, now+senderMemory
}

// isAlone reports whether no other member has lately sent messages. Then this member's distance delays nobody else.
func (l *lastSenders) isAlone(now int64, member int) bool {
	return now >= l[1].until && (now >= l[0].until || l[0].member == member)
}

// tooLate is the lateness, in percent of the time, at which a processor should no longer be the sequencer.
const tooLate = 20

// SetLate tells the session for what percentage of the last half second this processor was late:
// it should have run, and could not. If the percentage is high, the sequencer hands its role over
// to the member with the lowest one.
func (s *Session) SetLate(percentage uint32) {
	s.stamper.lateness = percentage
	s.updateRating()
}

// updateRating computes this processor's rating, and reports a change that could move the role.
func (s *Session) updateRating() {
	p, self := &s.stamper, &s.members[s.cfg.Self]
	before := self.late
	self.late = p.rating(s.now, max(p.lateness, s.fitness.penalty(s.now)))
	isLate := self.late >= tooLate
	if isLate != (before >= tooLate) || len(p.preferred) > 0 && !isLate && self.late != before {
		s.acks.bodyChanged = true
	}
}
