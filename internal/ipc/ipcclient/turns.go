package ipcclient

import "math/bits"

// turns keeps the goroutines that share a connection from starving each other. If a record finds no room, and a later one
// does, one record of the first one's kind is accepted without room. Kinds differ by powers of two in size, so that
// takes a bounded amount of memory.
type turns struct {
	refused   kinds // kinds that have found no room since a record last did
	overtaken kinds // kinds of which one record is due
}

// kinds is a set of kinds of records. The lower half is for senders that cannot wait, and the upper for those that do.
type kinds uint64

func kindOf(size int, wait bool) kinds {
	k := kinds(1) << bits.Len32(uint32(size))
	if wait {
		return k << 32
	}
	return k
}

// noteRoom notes that a record has found room. If its sender cannot wait, this may be the retry of a refused one, which
// does not overtake itself.
func (t *turns) noteRoom(size int, wait bool) {
	if t.refused == 0 {
		return
	}
	if !wait {
		t.refused &^= kindOf(size, false)
	}
	t.overtaken |= t.refused
	t.refused = 0
}

// claim notes that a record has found no room, and reports whether it is accepted all the same. A sender that can wait
// must have done so, or it would take the turn of one that has.
func (t *turns) claim(size int, wait, waited bool) bool {
	k := kindOf(size, wait)
	if t.overtaken&k != 0 && (waited || !wait) {
		t.overtaken &^= k
		return true
	}
	t.refused |= k
	return false
}
