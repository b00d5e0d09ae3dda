package replication

import (
	"maps"
	"slices"
)

const (
	// readingLife is how long the reading of a clock counts, in ns. A wrong monotonic clock cannot advance it by more.
	readingLife = 1e9
	// clockTolerance is how far a clock may be from the agreed time before Status names it, in ns.
	clockTolerance = 1e9
)

// clocks holds the readings of the replicas' wall clocks that come with their Hellos, and tells the time from them.
type clocks struct {
	env    *env
	out    *outbox
	ledger *ledger

	readings map[uint32]reading // by processor, including this one
}

type reading struct {
	wall     int64  // in ns since 1970
	received int64  // local monotonic time at which the Hello arrived, or was sent if it is this replica's own
	lineage  uint64 // a new replica may get a Hello before it knows the lineage of its service
}

func (c *clocks) onHello(from uint32, lineage uint64, wall int64) {
	c.readings[from] = reading{wall, c.env.now, lineage}
}

func (c *clocks) forgetAbsent() { maps.DeleteFunc(c.readings, absent[reading](c.env)) }

// reading returns what the wall clock of a replica shows now, if its last Hello is recent.
func (c *clocks) reading(id uint32) (wall int64, ok bool) {
	h, ok := c.readings[id]
	age := c.env.now - h.received
	return h.wall + age, ok && age < readingLife && h.lineage == c.out.lineage
}

// estimate returns the latest time that the clocks of a majority of the voters have reached, or 0 without so many readings.
func (c *clocks) estimate() int64 {
	var all [MaxVoters]int64
	voters, readings := c.ledger.voters(), all[:0]
	for _, id := range voters {
		if wall, ok := c.reading(id); ok {
			readings = append(readings, wall)
		}
	}
	if 2*len(readings) <= len(voters) {
		return 0
	}
	slices.Sort(readings)
	return max(1, readings[len(readings)-1-len(voters)/2])
}

// wrongClocks returns the voters whose clocks are far from the estimate.
func (c *clocks) wrongClocks() []uint32 {
	t := c.estimate()
	return slices.DeleteFunc(slices.Clone(c.ledger.voters()), func(id uint32) bool {
		wall, ok := c.reading(id)
		return t == 0 || !ok || max(wall-t, t-wall) <= clockTolerance
	})
}
