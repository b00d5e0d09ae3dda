package replication

// ImportedSessions returns the Sessions after the first entry of a service that begins with a snapshot of existing data.
func ImportedSessions() *Sessions { return &Sessions{last: position{1, 1}, voters: []uint32{1}} }

// ImportedHead returns the Head of such a service. Override must then name the voters. sum is a checksum of the data,
// which makes imports of the same data rivals. random is any random number.
func ImportedHead(sum, random uint64) Head {
	return Head{Lineage: newLineage(0, random, sum), Promised: 1, Counts: true, Committed: 1}
}
