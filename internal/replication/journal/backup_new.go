package journal

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"

	"stampede/internal/replication"
)

// NewBackup writes a backup without a log, whose snapshot of entry 1 has the given state of the machine. It reads the
// state twice, because the checksum comes first. random is any random number.
func NewBackup(w io.Writer, service string, state io.ReaderAt, size int64, random uint64) error {
	sessions := replication.ImportedSessions()
	var prefix bytes.Buffer
	sessions.Save(&prefix) // a Buffer returns no errors
	sum := crc32.New(castagnoli)
	sum.Write(prefix.Bytes())
	if n, err := io.Copy(sum, io.NewSectionReader(state, 0, size)); err != nil {
		return err
	} else if n != size {
		return fmt.Errorf("the state has %d bytes, not %d", n, size)
	}
	info := sessions.Info()
	info.Bytes, info.Sum = int64(prefix.Len())+size, uint64(sum.Sum32())
	head := replication.ImportedHead(info.Sum, random)
	snapshot := &Snapshot{info, prefixed{prefix: prefix.Bytes(), rest: state}}
	return WriteBackup(w, service, &replication.Stored{Head: head, Snapshot: info}, snapshot, nil)
}

// prefixed is a file of two parts. It can only be read.
type prefixed struct {
	file
	prefix []byte
	rest   io.ReaderAt
}

func (p prefixed) ReadAt(b []byte, offset int64) (int, error) {
	length := int64(len(p.prefix))
	n := copy(b, p.prefix[min(offset, length):])
	if n == len(b) {
		return n, nil
	}
	more, err := p.rest.ReadAt(b[n:], max(0, offset-length))
	return n + more, err
}
