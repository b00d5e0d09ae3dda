package replication

import "math"

// foreignCount is the last result of Core.ForeignCommands, and the part of the log for which it holds.
type foreignCount struct {
	applied  uint64
	last     position
	commands int
}

// maxCountedEntries bounds the time for Core.ForeignCommands.
const maxCountedEntries = 1000

// ForeignCommands returns how many commands of other replicas are in the log, and not applied here yet. If the replica is too
// far behind to count them, it returns a huge number.
func (c *Core) ForeignCommands() int {
	l, f := &c.ledger, &c.foreign
	last := l.log.last()
	if l.applied < l.log.evicted || last.index-l.applied > maxCountedEntries {
		return math.MaxInt32 / 2
	}
	if f.applied != l.applied || f.last != last {
		*f = foreignCount{applied: l.applied, last: last}
		for index := l.applied; index < last.index; index++ {
			e := &l.log.from(index)[0]
			if b := Batch(e.Body); e.Kind == Commands && len(b) >= BatchOverhead && b.head().origin != c.Self {
				n, _ := b.scan()
				f.commands += n
			}
		}
	}
	return f.commands
}
