package evs

import "stampede/internal/protocol/seal"

// ExportKeys returns a function that gives the keys of this closed processor to its successor, in place of those from
// the key file. The file may have been replaced, or still have a dropped key. The function must be called at most once,
// directly after New, with a processor that has the same Config.Cluster and Config.KeyFile, and IsSuccessor. It does not
// keep this processor's memory alive.
func (x processorInternals) ExportKeys() (restore func(successor *Processor)) {
	old := x.p.turn.loop.keys
	if old.sealer == nil {
		return func(*Processor) {}
	}
	keys, number, base, former, dropped := old.sealer.KeySet(), old.number, old.base, old.former, old.dropped
	untried, hasMet := old.untried, old.hasMet
	path := old.file.currentPath()
	return func(p *Processor) {
		r := p.turn.loop.keys
		r.sealer.SetKeySet(&keys)
		keys = seal.KeySet{}
		r.base, r.former, r.dropped, r.file.path = base, former, dropped, path
		r.untried, r.hasMet = untried, hasMet
		r.noteChange(number)
		r.file.check("") // The status must go on reporting a wrong file.
		p.stats.key = r.inUse()
	}
}
