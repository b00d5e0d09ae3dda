package replication

// End returns the epoch and the index of the last entry, and the voters that are in force after it.
func (s *Stored) End() (epoch, index uint64, voters []uint32) {
	l := newLog(nil, s)
	last := l.last()
	return last.epoch, last.index, l.sets[len(l.sets)-1].ids
}

// CommittedLog returns the snapshot and the committed entries after it. With Config.Memory, a snapshot with 0 bytes does not exist.
func (c *Core) CommittedLog() Stored {
	s := c.log.snapshot
	return Stored{Head: c.Head, Snapshot: s, Log: c.log.from(s.Index)[:c.Committed-s.Index]}
}
