package replication

import "encoding/binary"

// commandHeadBytes is how much of a Command the Core reads at most: its kind, the lineage, the epoch, the kind of the
// entry, and the head of the Batch.
const commandHeadBytes = 1 + 8 + binary.MaxVarintLen64 + 1 + BatchOverhead

// Joiner prepares messages that arrive in parts for Core.Deliver.
type Joiner struct{ buffer []byte }

// Join copies as much of a message together as Core.Deliver needs in one piece, and returns the remaining parts. That
// is the head of a Command, and all of any other message. The result is valid until the next call.
func (j *Joiner) Join(parts [][]byte) (message []byte, rest [][]byte) {
	if len(parts) == 1 {
		return parts[0], nil
	}
	j.buffer = j.buffer[:0]
	for i, part := range parts {
		if len(j.buffer) >= commandHeadBytes && messageKind(j.buffer[0]) == commandMessage {
			return j.buffer, parts[i:]
		}
		j.buffer = append(j.buffer, part...)
	}
	return j.buffer, nil
}
