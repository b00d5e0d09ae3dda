package evs

import (
	"slices"

	"stampede/internal/protocol/member"
	"stampede/wire"
)

// Expected says which processors a cluster should have. The zero value expects nothing.
type Expected struct {
	// IDs lists all of them, this processor included.
	IDs []ProcessorID
	// Count is their number. It is enough if their IDs are not known in advance. Default:
	// the number of IDs.
	Count int
}

func (e *Expected) validate(c *Config) error {
	const field = "Config.Expect"
	if most := member.MaxMembers(c.datagram()); e.Count < 0 || e.Count > most {
		return invalid(field, "%d processors are not within 0 to %d, the most that one configuration can have "+
			"(an MTU below 1280 allows fewer): use several clusters", e.Count, most)
	}
	if len(e.IDs) == 0 && c.OnlyExpected {
		return invalid(field, "OnlyExpected needs the IDs of the processors")
	}
	if len(e.IDs) == 0 {
		return nil
	}
	sorted := slices.Sorted(slices.Values(e.IDs))
	for i, id := range sorted {
		if id == 0 {
			return invalid(field, "0 is not the ID of a processor")
		}
		if i > 0 && id == sorted[i-1] {
			return invalid(field, "processor %d is listed twice", id)
		}
	}
	if !slices.Contains(e.IDs, c.ID) {
		return invalid(field, "this processor, %d, is missing", c.ID)
	}
	if e.Count != len(e.IDs) {
		return invalid(field, "the number %d contradicts the list of %d processors", e.Count, len(e.IDs))
	}
	if list := (&Expected{IDs: sorted}).wireIDs(); !member.CanName(list, c.datagram()) {
		return invalid(field, "a datagram cannot name %d processors whose IDs are so far apart: give them IDs close to each other", e.Count)
	}
	return nil
}

// wireIDs returns IDs as the protocol takes them.
func (e *Expected) wireIDs() (ids []wire.ProcessorID) {
	for _, id := range e.IDs {
		ids = append(ids, wire.ProcessorID(id))
	}
	return ids
}
