package replication

import "slices"

// A disk learns that an entry is committed only with the next write, which never comes in an idle service. A write for
// that alone would cost a sync. So the position of the last committed entry follows the result of Core.Witness, which
// is stored without one. Releases up to 0.20.0 ignore it there. Only programs that read a directory use it.

// AppendCommitted appends the position of the last committed entry to a result of Witness.
func (c *Core) AppendCommitted(witnessed []byte) []byte {
	committed, known := c.ledger.log.at(c.ledger.Committed)
	if !known || committed.index == 0 {
		return witnessed
	}
	if witnessed == nil {
		witnessed = sightings(nil).append(nil)
	}
	return appendPosition(witnessed, committed)
}

// RaiseCommitted raises s.Committed as far as a result of AppendCommitted or Witness proves. That must come from the
// same history, but may be older or newer than s.
func (s *Stored) RaiseCommitted(witnessed []byte) {
	r := reader{b: witnessed}
	proofs := r.sightings()
	if len(r.b) > 0 {
		proofs = append(proofs, sighting{position: r.position()})
	}
	if r.bad {
		return
	}
	// An epoch has one sequence of entries. So if one of them is committed, so are its earlier ones, and all before those.
	for i, e := range slices.Backward(s.Log) {
		index := s.LogStart() + 1 + uint64(i)
		if slices.ContainsFunc(proofs, func(p sighting) bool { return p.epoch == e.Epoch && p.index >= index }) {
			s.Committed = max(s.Committed, index)
			return
		}
	}
}
