package order

import "stampede/wire"

// Honest members never send two different datagrams under one number, and never free a datagram
// that another member lacks. Both can happen if somebody forges datagrams, or if a member has a
// bug. Then a processor may have delivered other messages than the others. Or it may wait for a
// datagram that all others have deleted. It cannot correct this, so it isolates itself: it leaves
// the configuration, which the others keep, and forms one of its own. After that it joins the
// others again, like any processor.
//
// If two versions of a datagram arrive, one of them is forged. Only the sender knows which. So this
// processor asks the sender to repeat the datagram to all. For example, 2 has sent datagram 7, and
// somebody has sent another datagram 7 in its name:
//
//	1 holds the true one: it gets the same again, and goes on
//	3 holds the forged one: it gets something else than it holds, and isolates itself

// Reasons to isolate this processor. In these texts, "it" stands for Alarm.Member.
const (
	// notSent: the others may deliver these datagrams. This processor cannot.
	notSent      = "somebody has sent datagrams in the name of this processor"
	usedUnsent   = "this processor has used a datagram in its name that it has not sent"
	brokenStamps = "its stamps do not continue each other"
	otherSet     = "it has announced another group set than the one that this processor has used"
	otherDigest  = "it and other members have received other datagrams than this processor"
	noOrder      = "this processor has all datagrams, and cannot find the order in which the others deliver them"
	othersFreed  = "the others have deleted datagrams that this processor lacks: somebody has acknowledged them in its name"

	twoVersions  = "it has sent two different datagrams under one number, or somebody has in its name"
	tookWrong    = twoVersions + ", and this processor may have taken the wrong one"
	noAnswer     = twoVersions + ", and it does not say which is right"
	tooLateToAsk = twoVersions + ", and the configuration ends before it says which is right"
)

// Alarm reports something that an operator should know: what honest members never cause,
// what the network does not carry, or that a program has changed a held datagram.
type Alarm struct {
	Member wire.ProcessorID // member that the alarm is about; it may be this processor
	What   string           // text that describes the problem; "it" in the text stands for the member that the alarm is about
	// Longest is set if longer datagrams than this do not arrive. The members need a
	// configuration with shorter ones.
	Longest int
	// Trains is set if GSO batches of this processor do not arrive, and single datagrams do.
	Trains bool
	// Forged is set if somebody forges datagrams, or a member has a bug.
	Forged bool
	// Apart is set if this processor can no longer be sure that it delivers the same as the
	// other members. The session is frozen then.
	Apart bool
}

// Alarm returns the alarm that has not been reported yet, or nil if there is none.
func (s *Session) Alarm() *Alarm {
	a := s.audit.alarm
	if a != nil {
		s.audit.alarm = nil
	}
	return a
}

// audit collects the signs that somebody lies, and decides whether this processor must leave the
// configuration.
type audit struct {
	*setup
	*progress
	members   []member
	streams   []stream
	positions *positionLog
	counters  *Counters

	alarm    *Alarm // alarm that Session.Alarm has not returned yet; nil = none
	isolated bool   // whether this processor must leave the configuration and form one of its own

	conflict         conflict
	conflictReported int64      // time (ns) of the last alarm about two datagrams with one sequence number that did not isolate this processor
	lostForGood      standstill // tracks for how long others seem to have freed datagrams that this processor still lacks
	orderUnknown     standstill // tracks for how long other members have been ahead in the agreed order while this processor has not advanced
	digests          []digestCheck
}

// isolate freezes the session, and reports why. member is the one whose datagrams show the lie.
func (a *audit) isolate(member int, why string) {
	a.isolateWith(Alarm{Member: a.ids[member], What: why, Forged: true})
}

// isolateWith freezes the session, and raises an alarm that says why.
func (a *audit) isolateWith(why Alarm) {
	if a.isolated {
		return
	}
	a.isolated = true
	if a.phase == running {
		a.phase = frozen
	}
	why.Apart = true
	a.alarm = &why
}

// conflict is a datagram that has arrived in two versions.
type conflict struct {
	member int    // index of the member in whose name two versions of a datagram have arrived
	seq    uint64 // sequence number of the datagram that has arrived in two versions; 0 = there is no conflict
	asked  int32  // number of times that the sender was requested to retransmit the datagram that has arrived in two versions
	askAt  int64  // time (ns) of the next request to retransmit the datagram that has arrived in two versions
}

const (
	// originalTries is how often a datagram that has arrived in two versions is requested from its sender.
	originalTries = 5
	// reportInterval is the shortest time, in ns, between two reports of conflicts that have no
	// consequence.
	reportInterval = 1_000_000_000
)

// noteCopy notes whether a datagram that has arrived equals the one that is held under its number. It
// returns true if the sender must be asked now for the original.
func (a *audit) noteCopy(now int64, st *stream, sl *slot, equal bool) (ask bool) {
	c := &a.conflict
	known := c.seq == sl.seq && c.member == st.member
	if equal {
		if known && c.asked > 0 {
			*c = conflict{} // the sender has repeated what is held here
		}
		return false
	}
	a.counters.Conflicts++
	switch {
	case a.phase == running && known && c.asked == 0: // the next step asks the sender
	case a.phase == running && c.seq == 0:
		*c = conflict{member: st.member, seq: sl.seq, askAt: now}
		if a.alarm == nil && now >= a.conflictReported+reportInterval {
			a.conflictReported = now
			a.alarm = &Alarm{Member: a.ids[st.member], What: twoVersions, Forged: true}
		}
		return true
	default: // the sender has repeated the other version, there is a second conflict, or no time to ask
		a.isolate(st.member, tookWrong)
	}
	return false
}

// conflictDue reports whether it is time to ask for the original of the datagram in conflict. It
// isolates this processor if no answer can come any more.
func (a *audit) conflictDue(now int64) bool {
	c := &a.conflict
	if now < c.askAt {
		return false
	}
	if c.asked == originalTries || c.asked > 0 && a.originalFreed() {
		a.isolate(c.member, noAnswer)
		return false
	}
	return true
}

// originalFreed reports whether this processor or the sender has freed the datagram in conflict.
// Then nobody can find out any more which version is right.
func (a *audit) originalFreed() bool {
	c := &a.conflict
	sl := a.streams[c.member].held(c.seq)
	return sl == nil || sl.position > 0 && sl.position <= min(a.stable, a.members[c.member].released)
}

// end isolates this processor if a conflict is still open when the configuration ends.
func (a *audit) end() {
	if a.conflict.seq != 0 {
		a.isolate(a.conflict.member, tooLateToAsk)
	}
}

// standstill records for how long there have been signs that this processor is stuck, without its aru
// growing.
type standstill struct {
	aru         uint64
	since, last int64 // times (ns) of the first and the latest in a series of signs that this processor is stuck; 0 = none
}

const (
	// stuckAfter is how long, in ns, there must be signs before this processor counts as stuck.
	stuckAfter = 500_000_000
	// signDelay is how long, in ns, the next sign may take, in addition to the longest silence of a
	// member.
	signDelay = 200_000_000
)

// sign takes a sign into account, and reports whether the standstill has lasted for stuckAfter. One
// sign can be false. silence is the longest time between two datagrams of a member.
func (x *standstill) sign(now int64, aru uint64, silence int64) (stuck bool) {
	if x.last == 0 || x.aru != aru || now > x.last+silence+signDelay {
		*x = standstill{aru: aru, since: now}
	}
	x.last = now
	return now >= x.since+stuckAfter
}

// checkLostForGood takes a sign into account that others have freed datagrams that this processor
// lacks: a member reports a stable position that this processor has not reached. If such signs come
// for stuckAfter, the datagrams that this processor waits for no longer exist.
func (a *audit) checkLostForGood(now int64) {
	if !a.lostForGood.sign(now, a.aru, a.timers.Heartbeat) {
		return
	}
	for i := range a.streams {
		if st := &a.streams[i]; st.high > st.prefix {
			a.isolate(a.cfg.Self, othersFreed)
			return
		}
	}
}

// checkOrderUnknown takes into account that a member has a higher aru than this processor. Usually
// this processor lacks a datagram, and will get it. If it lacks none, somebody has forged a
// datagram of the sequencer. For example, the forged datagram has a stamp for datagrams that do not
// exist. This processor waits for them, and the other members wait for its acknowledgements.
//
// advance lets the walk go on: what has arrived since the last step may end the standstill.
func (a *audit) checkOrderUnknown(now int64, sequencer int, advance func()) {
	if !a.orderUnknown.sign(now, a.aru, a.timers.Heartbeat) {
		return
	}
	advance()
	if a.orderUnknown.aru == a.aru && !a.mayLack(a.orderUnknown.since) {
		a.isolate(sequencer, noOrder)
	}
}

// mayLack reports whether this processor may lack a datagram that existed at a time. That is so if
// it holds a later datagram of the same stream, or if the last acknowledgement of the sender tells
// of more. It is also so if this acknowledgement may be from before that time. It is certainly
// later only if it echoes something that this processor has sent since: a network can delay
// datagrams for a long time.
func (a *audit) mayLack(since int64) bool {
	for i := range a.streams {
		st, m := &a.streams[i], &a.members[i]
		if i != a.cfg.Self && (m.lastReport.newest > st.prefix || m.lastReport.echo < since) {
			return true
		}
		for d := st.prefix + 1; d <= st.high; d++ {
			if st.held(d) != nil {
				return true
			}
		}
	}
	return false
}
