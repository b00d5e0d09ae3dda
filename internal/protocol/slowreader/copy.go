package slowreader

// This file decides whether a check copies a handle's backlog. It knows only the facts that it is given.

// A CopyReason says why a check copies a backlog.
type CopyReason uint8

// These are the values of a CopyReason.
const (
	NoCopy CopyReason = iota

	FitsQueue   // Memory is wanted, and nobody is to wait for so short a backlog.
	BecomesDebt // Memory is wanted, and only the senders of the backlog are to wait for it.

	RelievesCall       // A call of the handle waits for this very backlog.
	DisconnectPolicy   // The handle has OverflowDisconnect, so nobody is to wait for it.
	ConfigurationEnded // The handle holds deliveries of a configuration that is over.
)

func (r CopyReason) String() string {
	return [...]string{"no copy", "fits the queue", "becomes a debt", "relieves a call", "disconnect policy", "configuration ended"}[r]
}

// CopyFacts is what a check knows of a handle that holds deliveries.
type CopyFacts struct {
	// The check:
	Periodic  bool // whether CheckInterval has passed since the last periodic one
	LowMemory bool // whether the transport needs the handles to release deliveries
	Lent      bool // whether a zero-copy send waits for the release of its memory
	HasBudget bool // whether this check may copy more to give senders credit
	MayCharge bool // whether all members accept debts, and these are below their limit

	// The handle:
	Backlog
	Disconnects      bool // whether it has OverflowDisconnect
	IsBehind         bool // whether some of its backlog has waited for CheckInterval
	IsIdleOrFull     bool // whether it has received nothing since the last periodic check, or its queue is full
	HasDebtors       bool // whether its ledger has entries
	IsRelieved       bool // whether a relief applies to it
	HoldsEnded       bool // whether it holds deliveries of a configuration that is over
	HighlyCompressed bool // whether some of its backlog was compressed so highly that a copy would take too much memory
	InPlainFlood     bool // whether its whole backlog has arrived in a plain flood; see FloodFacts
}

// Reason decides whether the check copies the backlog.
func (f *CopyFacts) Reason() CopyReason {
	// Only periodic checks make the copies that can end a handle. An extra check follows each new configuration at once,
	// when a quick reader has not had the time to read.
	isOverdue := f.Periodic && (f.IsIdleOrFull || f.LowMemory)

	// Once senders owe, their new messages are copied too. If these stayed held, the senders would stand still until the
	// program had read all copies, and then send in a burst.
	wantsMemory := f.LowMemory || f.Lent || f.Periodic && f.HasDebtors
	isDue := f.IsBehind && wantsMemory && f.HasBudget

	switch {
	case f.Disconnects && isOverdue:
		return DisconnectPolicy
	case f.IsRelieved && f.MayGrow:
		return RelievesCall
	case isDue && f.Excess == 0:
		return FitsQueue
	case isDue && f.mayBecomeDebt():
		return BecomesDebt
	case f.HoldsEnded && isOverdue:
		return ConfigurationEnded
	}
	return NoCopy
}

// mayBecomeDebt reports whether what exceeds the handle's queue may be copied. Copies of highly compressed messages would
// take many times the memory of the datagrams that they release.
func (f *CopyFacts) mayBecomeDebt() bool {
	isAffordable := f.MayGrow && !f.HighlyCompressed
	return f.MayCharge && isAffordable && !f.Disconnects && !f.InPlainFlood
}

// FloodFacts tell a plain flood, in which a full queue delays only its own senders. A copy would only turn their unreleased
// datagrams into debts, for 1.7 times the CPU time.
type FloodFacts struct {
	IsFull       bool // whether the backlog exceeds the handle's queue
	DelaysOthers bool // whether other traffic, or a zero-copy send, waits behind it
	HasStopped   bool // whether the program has received nothing for StuckTimeout, and so may be blocked
	IsForced     bool // whether a relief or the end of a configuration has lengthened the backlog, or is about to
}

// IsPlain reports whether the flood is plain.
func (f FloodFacts) IsPlain() bool {
	return f.IsFull && !f.DelaysOthers && !f.HasStopped && !f.IsForced
}
