package slowreader

import "stampede/wire"

// A relief helps a handle whose call is stuck: the checks copy its backlog even if that makes no debts, and forgive the
// debts in its cycle. That lengthens the backlog, so each further relief must be earned. This file decides when a relief is
// granted, and how long it lasts. It knows only the facts that it is given.

const (
	// cycleSkew is how much later, in ns, one member of a cycle can find it than another. A reader stays blocked for so long
	// after its call, and other members are forgiven so late. Otherwise the first relief would hide the cycle from them.
	cycleSkew = 2 * int64(CheckInterval)

	// ReliefTime is the time, in ns, after which no call needs a relief any more.
	ReliefTime = 2 * StuckTimeout
)

// A Cycle is how a blocked reader waits for itself through debts. The zero value means that it does not.
type Cycle struct {
	// Debtors wait for what they owe the handle. Each is this processor, or a member for which this processor waits through
	// blocked readers only.
	Debtors  []wire.ProcessorID
	IsRemote bool // whether one of them is another member
}

// Progress is how far a handle and its processor have got at some time.
type Progress struct {
	At       int64  // time (ns) at which a pass began
	Received uint64 // number of events that the handle has received
	Accepted uint64 // number of the newest message that the send queue has accepted
	Sent     int64  // number of datagrams that have left the send queue
}

// relief is the last relief of a handle. The zero value stands for a handle that has had none. Only the loop uses it.
type relief struct {
	granted Progress // progress when the call was stuck
	cycle   Cycle    // the cycle in which it was; empty if it waited for the deliveries that its handle held
	doubles bool     // whether the debtors are forgiven twice as much as before, so that a long burst needs few reliefs

	isPending bool  // whether no check has applied the relief yet
	neededAt  int64 // time (ns) of the last pass at which a call needed it
}

// applies reports whether the check after this pass applies the relief. At least one check does, because the next relief
// must be earned.
func (r *relief) applies(lastPass int64) bool {
	if r.isPending {
		return !r.cycle.IsRemote || lastPass-r.granted.At >= cycleSkew
	}
	return r.granted.At != 0 && r.neededAt == lastPass
}

// noteCall notes that a call waits behind the message with this number, and whether it needs the relief. The stuck call
// does. So do later ones until the processor has sent most of its share, which has so many datagrams: the program's next
// replies would otherwise be stuck at once. The need ends when the program receives, because that reduces the backlog.
//
// "Most" is three quarters. While the relief applies, the processor is forgiven whenever it has used up its share. So the
// need must end before that, or one relief would add a second share to the backlog. The exact fraction is not critical.
func (r *relief) noteCall(now Progress, number uint64, share int64) {
	isUnfinished := number <= r.granted.Accepted || now.Sent-r.granted.Sent < share*3/4
	if isUnfinished && now.Received == r.granted.Received && now.At-r.granted.At < ReliefTime {
		r.neededAt = now.At
	}
}

// reliefFacts is what is known of the handle of a stuck call.
type reliefFacts struct {
	mayGrow  bool // whether its backlog is short enough for another copy
	isRouted bool // whether its program is a client of a daemon
	viaDebts bool // whether the call waits through debts, and not only for deliveries that the handle holds
	isRemote bool // whether the call's cycle has another member

	isFirst     bool // whether the handle has had no relief; otherwise the next three are about the last one
	wasRemote   bool // whether that relief has forgiven another member
	hasReceived bool // whether the program has received since
	hasSent     bool // whether the processor has sent since
}

// factsFor returns the facts for a call that is stuck in a cycle, which may be empty.
func (r *relief) factsFor(now Progress, c Cycle, mayGrow, isRouted bool) reliefFacts {
	return reliefFacts{
		mayGrow: mayGrow, isRouted: isRouted, viaDebts: len(c.Debtors) > 0, isRemote: c.IsRemote,
		isFirst: r.granted.At == 0, wasRemote: r.cycle.IsRemote,
		hasReceived: now.Received != r.granted.Received, hasSent: now.Sent != r.granted.Sent,
	}
}

// earnRelief reports whether the handle is relieved. If not, the call fails with ErrWouldBlock.
func (f reliefFacts) earnRelief() bool {
	switch {
	case !f.mayGrow:
		return false
	case f.isFirst, f.isRemote && !f.wasRemote: // No relief has yet forgiven the member for which the call waits.
		return true
	case f.isRemote && !f.hasSent: // That member was forgiven, and still does not read.
		return false
	case f.isRouted && !f.viaDebts && f.hasSent:
		// Buffers hide that a client has gone on, and it gets no error that would end the wait of all senders.
		return true
	}
	return f.hasReceived
}

// IsRelieved reports whether the check after the pass that began at this time applies a relief.
func (r *Reader) IsRelieved(lastPass int64) bool { return r.relief.applies(lastPass) }

// TakeRelief returns the debtors that a new relief forgives, and whether it forgives them twice as much as before. It returns
// them only once, or the relief would follow the floods of other members.
func (r *Reader) TakeRelief() (debtors []wire.ProcessorID, doubles, isNew bool) {
	isNew = r.relief.isPending
	r.relief.isPending = false
	return r.relief.cycle.Debtors, r.relief.doubles, isNew
}

// HasReceivedSinceRelief reports whether a program that has received so many events has got further since its last relief.
func (r *Reader) HasReceivedSinceRelief(received uint64) bool {
	return received != r.relief.granted.Received
}
