package replication

// HighestApplied returns the highest index that any replica is known to have applied. Replicas report that with their
// digests, so under load it is up to DigestEntries too low.
func (c *Core) HighestApplied() uint64 { return c.comparison.reported }
