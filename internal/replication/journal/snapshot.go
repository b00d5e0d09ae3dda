package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"strconv"

	"stampede/internal/replication"
)

// syncBytes is how much of a snapshot is written before it is synced. A single sync of all of it
// would hold up the log for long.
const syncBytes = 16 << 20

// SnapshotWriter writes the data of a snapshot.
type SnapshotWriter struct {
	disk  disk
	index uint64
	name  string // temporary name of the snapshot's file, until the snapshot is complete
	file  file
	bytes int64
	sum   uint32
}

// CreateSnapshot begins a snapshot of the state after the entry with this index.
func (j *Journal) CreateSnapshot(index uint64) (*SnapshotWriter, error) {
	name := fmt.Sprintf("%s-%d%s", snapshotName(index), j.writers.Add(1), incomplete)
	f, err := j.disk.Create(name)
	if err != nil {
		return nil, err
	}
	return &SnapshotWriter{disk: j.disk, index: index, name: name, file: f}, nil
}

func snapshotName(index uint64) string { return "snapshot-" + strconv.FormatUint(index, 10) }

// Write appends to the snapshot.
func (w *SnapshotWriter) Write(b []byte) (int, error) {
	n, err := w.file.WriteAt(b, w.bytes)
	w.sum = crc32.Update(w.sum, castagnoli, b[:n])
	before := w.bytes
	w.bytes += int64(n)
	if err == nil && before/syncBytes != w.bytes/syncBytes {
		err = w.file.Sync()
	}
	return n, err
}

// Sync waits until the data so far are on disk.
func (w *SnapshotWriter) Sync() error { return w.file.Sync() }

// Written returns the length of the data so far, and their sum.
func (w *SnapshotWriter) Written() (bytes int64, sum uint64) { return w.bytes, uint64(w.sum) }

// Bytes returns the length of the data so far.
func (w *SnapshotWriter) Bytes() int64 { return w.bytes }

// Finish makes the snapshot durable. It takes effect with Compact. After an error its file is removed.
func (w *SnapshotWriter) Finish() error {
	err := cmp.Or(w.file.Sync(), w.file.Close())
	if err == nil {
		err = complete(w.disk, w.name, snapshotName(w.index))
	}
	if err != nil {
		w.Abort()
	}
	return err
}

// Abort removes what was written.
func (w *SnapshotWriter) Abort() {
	w.file.Close()
	w.disk.Remove(w.name)
}

// ErrDamaged means that a snapshot has not come as it was sent.
var ErrDamaged = errors.New("the snapshot of another replica has arrived damaged")

// Accept completes a snapshot that has come from another replica. It takes effect with Write. If the
// error is ErrDamaged, the data must be fetched again.
func (w *SnapshotWriter) Accept(s replication.SnapshotInfo) error {
	if bytes, sum := w.Written(); bytes != s.Bytes || sum != s.Sum {
		w.Abort()
		return ErrDamaged
	}
	return w.Finish()
}

// Snapshot is a complete snapshot, open for reading. It can be read until it is closed, even when a
// later one has replaced it.
type Snapshot struct {
	Info replication.SnapshotInfo
	file
}

// OpenSnapshot opens the snapshot that s describes.
func (j *Journal) OpenSnapshot(s replication.SnapshotInfo) (*Snapshot, error) {
	f, err := j.disk.Open(snapshotName(s.Index))
	if errors.Is(err, fs.ErrNotExist) { // after other errors, such as too many open files, the directory is still good
		err = fmt.Errorf("%w%s", err, advice)
	}
	if err != nil {
		return nil, err
	}
	return &Snapshot{s, f}, nil
}

// Check reads all of the snapshot, and returns an error if it is damaged, or ctx ends.
func (s *Snapshot) Check(ctx context.Context) error { return s.CheckWithProgress(ctx, func() {}) }

// CheckWithProgress is like Check, and calls progress after each read.
func (s *Snapshot) CheckWithProgress(ctx context.Context, progress func()) error {
	sum := crc32.New(castagnoli)
	in, buffer := s.Reader(), make([]byte, 1<<20)
	var bytes int64
	for ctx.Err() == nil {
		n, err := in.Read(buffer)
		progress()
		sum.Write(buffer[:n])
		bytes += int64(n)
		switch {
		case err == io.EOF && bytes == s.Info.Bytes && uint64(sum.Sum32()) == s.Info.Sum:
			return nil
		case err == io.EOF:
			return fmt.Errorf("%s is damaged%s", snapshotName(s.Info.Index), advice)
		case err != nil:
			return err
		}
	}
	return ctx.Err()
}

// Reader returns a reader of all of the data.
func (s *Snapshot) Reader() *io.SectionReader { return io.NewSectionReader(s.file, 0, s.Info.Bytes) }
