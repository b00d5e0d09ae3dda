package replication

import "slices"

// blockEntries is the number of entries in a full block of an entryList.
const blockEntries = 512

// entryList is a list of entries that grows without moving them. A log in memory can have a million entries. If they
// were in one slice, all replicas would stop at the same command to copy it.
type entryList struct {
	blocks  [][]Entry // all but the last are full
	dropped int       // number of entries at the beginning of the first block that are no longer in the list
	count   int
}

func (l *entryList) append(e Entry) {
	i := (l.dropped + l.count) / blockEntries
	switch {
	case l.blocks == nil: // the first block grows as needed, so that a short log stays small
		l.blocks = [][]Entry{nil}
	case i == len(l.blocks):
		l.blocks = append(l.blocks, make([]Entry, 0, blockEntries))
	}
	l.blocks[i] = append(l.blocks[i], e)
	l.count++
}

// from returns entry i and the rest of its block, or nil if i is the length of the list.
func (l *entryList) from(i int) []Entry {
	if i == l.count {
		return nil
	}
	i += l.dropped
	return l.blocks[i/blockEntries][i%blockEntries:]
}

// clone returns a copy of n entries, from entry i on.
func (l *entryList) clone(i, n int) []Entry {
	entries := make([]Entry, n)
	for done := 0; done < n; {
		done += copy(entries[done:], l.from(i+done))
	}
	return entries
}

// cut keeps the first n entries, which must be fewer than there are. The next ones go into new memory.
func (l *entryList) cut(n int) {
	i, rest := (l.dropped+n)/blockEntries, (l.dropped+n)%blockEntries
	l.blocks = slices.Delete(l.blocks, i+1, len(l.blocks))
	l.blocks[i] = slices.Clip(l.blocks[i][:rest])
	l.count = n
}

// dropFirst removes the first entry.
func (l *entryList) dropFirst() {
	l.blocks[0][l.dropped] = Entry{}
	l.count--
	l.dropped++
	if l.dropped == blockEntries {
		l.blocks[0] = nil
		l.blocks = dequeue(l.blocks)
		l.dropped = 0
	}
}
