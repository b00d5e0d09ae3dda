package replication

// Founding returns the Head and the Sessions of a new history after its first entry, for a service that begins with a
// snapshot. Override must then name the voters. random is any random number.
func Founding(random uint64) (Head, *Sessions) {
	head := Head{Lineage: newLineage(0, random, random>>32), Promised: 1, Counts: true, Committed: 1}
	return head, &Sessions{last: position{1, 1}, voters: []uint32{1}}
}
