package flow

// A Reason names the limit for which a sender waits. The package documentation explains each.
type Reason uint8

const (
	None Reason = iota
	History
	Slots
	Window
	Overload
	Network
	SlowStart
	Burst
	Pace
	NumReasons
)

var reasonNames = [NumReasons]string{"none", "history", "slots", "window", "overload", "network", "slow_start", "burst", "pace"}

func (r Reason) String() string { return reasonNames[r] }

// Amount is a running total of this processor's data.
type Amount struct{ Datagrams, Bytes uint64 }

// Flight says how far this processor's data has come.
type Flight struct {
	Sent     Amount
	Stable   Amount // held by all members
	Released Amount // no longer used by any application

	Unstamped int  // datagrams without a position in the agreed order
	FreeSlots int  // further datagrams for which every member has a slot
	Sequencer bool // whether this processor is the sequencer
}

// credit is the least of several limits.
type credit struct {
	datagrams int
	reason    Reason
}

func (c *credit) limit(datagrams int, r Reason) {
	if datagrams < c.datagrams {
		*c = credit{datagrams, r}
	}
}

// Credit returns how many data datagrams this processor may send now, which may be negative, and why no more.
func (c *Control) Credit(now int64, f *Flight) (int, Reason) {
	share := c.window.self().share
	inFlight := int(f.Sent.Datagrams - f.Stable.Datagrams)
	least := credit{c.cfg.History - int(f.Sent.Datagrams-f.Released.Datagrams), History}
	least.limit(f.FreeSlots, Slots)
	least.limit(share-inFlight, Window)
	least.limit(c.tokens(now, f), Pace)
	if c.controlsCongestion() && !c.cfg.FixedWindow {
		least.limit(c.start.credit(f), SlowStart)
	}
	switch burst := c.window.burst(share); {
	case burst >= share:
	case f.Sequencer: // its data needs no stamp, so it waits for the acknowledgements, which take longer
		least.limit(burst*3/2-inFlight, Burst)
	default:
		least.limit(burst-f.Unstamped, Burst)
	}
	if least.reason == Window && least.datagrams <= 0 {
		least.reason = c.shareReason()
	}
	return least.datagrams, least.reason
}

// shareReason returns what has set the size of the shares.
func (c *Control) shareReason() Reason {
	switch {
	case c.window.isLimited():
		return Network
	case c.window.isShrunk():
		return Overload
	}
	return Window
}

// tokens returns how many datagrams the pacer allows now.
func (c *Control) tokens(now int64, f *Flight) int {
	return c.pacer.credit(now, c.window.limit.Interval, f.Sent.Datagrams+c.Traffic.Repaired)
}

// NoteSent notes that this processor has sent what it could, and that backlog datagrams are left in its send queue.
// It returns why they wait.
func (c *Control) NoteSent(now int64, f *Flight, backlog int) Reason {
	reason := None
	if backlog > 0 {
		if n, why := c.Credit(now, f); n <= 0 {
			reason = why
		}
	}
	c.waits.note(now, reason)
	c.window.self().blocked = reason != None
	return reason
}

// Adapt adapts slow start after a step has sent data.
func (c *Control) Adapt(now int64, f *Flight) { c.start.update(now, f, &c.window) }

// Deadline returns when the next step is due if nothing arrives.
func (c *Control) Deadline(now int64, f *Flight) int64 {
	if c.waits.reason != None {
		if n, _ := c.Credit(now, f); n > 0 {
			return now
		}
	}
	switch {
	case c.prober.deferred:
		return now
	case c.waits.reason != None && c.tokens(now, f) <= 0:
		return c.pacer.deadline(c.window.limit.Interval)
	}
	return never
}

// Waited returns for how long data of this processor has waited for a reason, including the configurations that Inherit continues.
func (c *Control) Waited(r Reason) uint64 { return c.waits.total[r] }

// waits adds up the time for which this processor's data has waited.
type waits struct {
	reason Reason
	since  int64
	total  [NumReasons]uint64
}

func (w *waits) note(now int64, r Reason) {
	if w.reason != None {
		w.total[w.reason] += uint64(max(now-w.since, 0))
	}
	w.reason = r
	w.since = now
}
