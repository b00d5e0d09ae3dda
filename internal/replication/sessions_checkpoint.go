package replication

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Checkpoint is what a machine with a database stores in each transaction, so that a start can continue from there.
// An index would not be enough: results, the alarm and the output also come from applying entries. The encoding is
//
//	magic | the fields, Progress.Switched | a snapshot without the machine's state | CRC-32C of all before it 4
//
// With a checkpoint in each transaction, a restart can use any state of the database since the last snapshot, so a commit
// need not sync. A separate file would need a durable commit, and two more syncs for each transaction.
type Checkpoint struct {
	Token    uint64 // random number that the replica's directory has while the database may be used; 0 = invalid
	Lineage  uint64
	Snapshot uint64 // index of the last snapshot that was begun or restored
	Logged   int64  // bytes of log that were applied since that snapshot
	Planned  int64  // value of Logged at which the next snapshot is due
}

const checkpointMagic = "stampede checkpoint 1\n"

// MaxCheckpointBytes is the length of the longest checkpoint. It fits into one value of the usual databases.
const MaxCheckpointBytes = 512 << 20

var errCheckpoint = errors.New("the checkpoint is damaged, or of a later release")

// Append appends the checkpoint with the present state of s. The caller must check the length.
func (c *Checkpoint) Append(b []byte, s *Sessions) []byte {
	w := bytes.NewBuffer(appendUints(append(b, checkpointMagic...),
		c.Token, c.Lineage, c.Snapshot, uint64(c.Logged), uint64(c.Planned), s.progress.Switched))
	saved := s.Capture()
	w.Grow(saved.bytes)
	saved.Save(w) // a Buffer returns no errors
	s.Tail()(w)
	return binary.LittleEndian.AppendUint32(w.Bytes(), crc32.Checksum(w.Bytes()[len(b):], castagnoli))
}

// ReadCheckpoint decodes a checkpoint, other than the part for Sessions.Resume.
func ReadCheckpoint(b []byte) (c Checkpoint, sessions []byte, err error) {
	end := len(b) - crc32.Size
	if end < 0 || len(b) > MaxCheckpointBytes || !bytes.HasPrefix(b[:end], []byte(checkpointMagic)) ||
		crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return c, nil, errCheckpoint
	}
	r := reader{b: b[len(checkpointMagic):end]}
	c = Checkpoint{r.uint(), r.uint(), r.uint(), int64(r.uint()), int64(r.uint())}
	if r.bad || uint64(c.Logged) > maxCounter || uint64(c.Planned) > maxCounter {
		return Checkpoint{}, nil, errCheckpoint
	}
	return c, r.b, nil
}

// Resume replaces s by the sessions of a checkpoint, if the stored log continues from their entry. After an error, s is
// unchanged. The error is ErrVersion if applying the log again would not help.
func (s *Sessions) Resume(sessions []byte, stored *Stored) error {
	r, next := reader{b: sessions}, Sessions{Rules: s.Rules}
	switched := r.uint()
	_, err := next.Restore(io.NewSectionReader(bytes.NewReader(r.b), 0, int64(len(r.b))))
	l, index := newLog(nil, stored), next.last.index
	switch p, known := l.at(index); {
	case errors.Is(err, ErrVersion) && next.progress.Version == 0: // the log may have no command of that version
		return errors.New("the checkpoint is from before the program's first version")
	case errors.Is(err, ErrVersion):
		return err
	case err != nil || r.bad || switched > index:
		return errCheckpoint
	case index < stored.Snapshot.Index:
		return fmt.Errorf("the database ends with entry %d, and the log begins after entry %d",
			index, stored.Snapshot.Index)
	case !known || p != next.last:
		return fmt.Errorf("the database has entry %d, which had not reached the log on disk", index)
	}
	next.progress.Switched = switched
	*s = next
	return nil
}
