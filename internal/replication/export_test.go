package replication

import "fmt"

// OpenEpoch returns the number of the present epoch, or 0.
func (c *Core) OpenEpoch() uint64 {
	if c.exchange.phase != open {
		return 0
	}
	return c.exchange.number
}

// OpenedWith returns what the epoch was opened with: the same at all replicas.
func (c *Core) OpenedWith() string { return fmt.Sprint(c.exchange.name, c.exchange.base.last) }

// SetPromised changes the promise in memory.
func (c *Core) SetPromised(epoch uint64) { c.ledger.Promised = epoch }

// CarriesSwitch reports whether a message has a Switch as its entry.
func CarriesSwitch(message []byte) bool {
	r := reader{b: message}
	kind, _, m := messageKind(r.byte()), r.fixed(), r.command()
	return kind == commandMessage && (&Entry{Kind: m.kind, Body: r.b}).IsSwitch()
}

// TimesOut reports whether the Core has a deadline other than that of its next poll.
func (c *Core) TimesOut() bool { return min(c.callDeadline(), c.exchange.stateDue) != never }

// AwaitsVoters reports whether the stored log has a vacancy that is not known to be committed.
func (s *Stored) AwaitsVoters() bool { return newLog(nil, s).vacancy > s.Committed }
