package evs

import (
	"errors"
	"slices"

	"stampede/internal/protocol/quorum"
)

// Quorum says whether a configuration has enough votes to act for the whole cluster. Each processor in
// Config.Expect has one vote, and more than half of them are needed. So two quorate configurations have a
// member in common, if all processors expect the same IDs. If they expect only a Count, no more processors
// than that may run. A daemon with a corosync.conf counts the votes as that file says.
type Quorum struct {
	// Config is the configuration that was counted.
	Config  ConfigID `json:"config"`
	Quorate bool     `json:"quorate"`
	// Votes are those that are present.
	Votes  int `json:"votes"`
	Needed int `json:"needed"`
}

// countVotes returns the quorum of the present configuration, as Processor.Quorum describes it.
func countVotes(expect Expected, stalled bool, f *fanout) (Quorum, error) {
	if expect.Count == 0 {
		return Quorum{}, errors.New("evs: a quorum needs to know the processors of the cluster: set expect (Config.Expect in Go)")
	}
	if stalled { // and perhaps with the lock of f
		return Quorum{}, nil
	}
	c := f.configuration()
	if c.Members == nil {
		return Quorum{}, nil
	}
	q := Quorum{Config: c.ID}
	for _, m := range c.Members {
		if len(expect.IDs) == 0 || slices.Contains(expect.IDs, m.ID) {
			q.Votes++
		}
	}
	q.Needed = int(quorum.Majority(uint32(max(expect.Count, q.Votes))))
	q.Quorate = q.Votes >= q.Needed
	return q, nil
}
