package trial

import (
	"slices"

	"stampede/internal/replication"
)

// leaveOnDisk takes the committed entries out of s, as a journal does, and lets the machine apply them first.
func (h *Host) leaveOnDisk(s *replication.Stored) {
	for index := s.Snapshot.Index + 1; index <= s.Committed; index++ {
		e := s.Log[0]
		if len(s.Older) == 0 || e.IsControl() {
			s.Older = append(s.Older, replication.Span{First: e})
		}
		s.Older[len(s.Older)-1].Last, s.Log = index, s.Log[1:]
		h.work = append(h.work, func() { h.apply(index, e) })
	}
}

// keepTrail keeps the last entries that a snapshot at index is about to replace.
func (h *Host) keepTrail(index uint64) {
	d := &h.Disk
	if index > d.Snapshot.Index+uint64(len(d.Log)) {
		h.trail = nil
		return
	}
	h.trail = slices.Concat(h.trail, d.Log[:index-d.Snapshot.Index])
	const entryBytes = 80 // about what an entry of the simulation takes
	h.trail = h.trail[max(0, len(h.trail)-h.Core.TrailBytes/entryBytes):]
}

// start returns the index after which the disk has all entries.
func (h *Host) start() uint64 { return h.Disk.Snapshot.Index - uint64(len(h.trail)) }

// onDisk returns the entries after one index, up to another, which the Core has evicted.
func (h *Host) onDisk(after, last uint64) []replication.Entry {
	if after == last {
		return nil
	}
	all := slices.Concat(h.trail, h.Disk.Log)
	if after < h.start() || last > h.start()+uint64(len(all)) {
		h.Judge.Fail("%d has the entries %d to %d neither in memory nor on disk", h.ID, after+1, last)
		return nil
	}
	return all[after-h.start() : last-h.start()]
}

// loadEntries reads some entries of l now, and gives them to the Core later.
func (h *Host) loadEntries(l replication.Load) {
	entries := h.onDisk(l.After, l.Last)
	n := 1 + int(l.After+l.Last+h.number)%16
	if h.LoadBytes > 0 && len(entries) > 0 {
		n = 1 + h.LoadBytes/(1+len(entries[0].Body))
	}
	if entries = entries[:min(len(entries), n)]; n == 16 && h.BadReads {
		entries = nil
	}
	h.Judge.Log("%d reads %d entries after %d from its disk", h.ID, len(entries), l.After)
	h.work = append(h.work, func() { h.Core.Loaded(l, entries) })
}
