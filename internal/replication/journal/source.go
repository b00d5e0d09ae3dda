package journal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"stampede/internal/replication"
)

// Source is a backup or a replica's directory, open for reading: a snapshot, and the entries after it.
type Source struct {
	// Backup describes the source. Until Check has passed, it may be wrong, and Last is not set.
	Backup
	Path string

	live   *live    // nil for a backup
	file   *os.File // nil for a directory
	dataAt int64    // offset of the snapshot's data in file
}

// BackupSuffix ends the names of the backups in an archive.
const BackupSuffix = ".backup"

// ListArchive returns the paths of the backups in a directory. isArchive is false if path is no directory, if a replica has
// a log there, or if it has only other files. A compressed backup is listed unless it is also there unpacked, so that
// OpenSource reports it, and its entries are not left out in silence.
func ListArchive(path string) (backups []string, isArchive bool) {
	files, err := os.ReadDir(path)
	if err != nil {
		return nil, false
	}
	hasOthers := false
	listed := map[string]bool{} // by unpacked name, which ReadDir sorts before the compressed ones
	for _, f := range files {
		_, isLog := numbered(f.Name(), "log-")
		unpacked := unpackedName(f.Name())
		switch {
		case isLog:
			return nil, false
		case listed[unpacked]:
		case strings.HasSuffix(unpacked, BackupSuffix):
			listed[unpacked] = true
			backups = append(backups, filepath.Join(path, f.Name()))
		case !f.IsDir() && !strings.HasPrefix(f.Name(), "."):
			hasOthers = true
		}
	}
	return backups, len(backups) > 0 || !hasOthers
}

// OpenSource opens a backup, or a directory that a replica may be using. It changes nothing. Its errors name the path.
func OpenSource(path string) (*Source, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return openDirectorySource(path)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file: a backup is checked before it is used, so write it to a file first", path)
	}
	s := &Source{Path: path}
	if s.file, err = os.Open(path); err != nil {
		return nil, err
	}
	if err := s.readHeader(); err != nil {
		s.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

func openDirectorySource(path string) (*Source, error) {
	l, err := openLive(path)
	if err != nil {
		return nil, forReader(err)
	}
	if l.last() == 0 {
		l.close()
		return nil, fmt.Errorf("%s: this replica has no log yet", path)
	}
	return &Source{Backup: Backup{Service: l.service, Head: l.stored.Head, Snapshot: l.stored.Snapshot}, Path: path, live: l}, nil
}

// forReader replaces the advice in an error, which is for a replica that cannot start.
func forReader(err error) error {
	if err == nil || !strings.Contains(err.Error(), advice) {
		return err
	}
	return errors.New(WithoutAdvice(err) + ": read the directory of another replica, or a backup")
}

func (s *Source) readHeader() error {
	all := s.from(0)
	in := bufio.NewReader(all)
	if err := skipNohupNotice(in); err != nil {
		return err
	}
	h, err := backupReader{in}.header()
	if err != nil {
		return err
	}
	s.Backup = Backup{Service: h.service, Head: h.state.Head, Snapshot: h.state.Snapshot}
	s.dataAt, err = all.Seek(-int64(in.Buffered()), io.SeekCurrent)
	return err
}

// from returns the file of a backup from an offset on.
func (s *Source) from(offset int64) *io.SectionReader {
	return io.NewSectionReader(s.file, offset, math.MaxInt64-offset)
}

// IsDirectory reports whether the source is a replica's directory.
func (s *Source) IsDirectory() bool { return s.live != nil }

// IsTorn reports whether the log of a stopped replica ends with a part of a record, as after a power failure.
func (s *Source) IsTorn() bool { return s.live != nil && s.live.torn }

// Check compares the checksums, and sets Last. It must precede Data and Entries. The entries of a directory have
// checksums of their own, which Entries compares.
func (s *Source) Check(ctx context.Context) (err error) {
	if s.live == nil {
		s.Backup, err = CheckBackup(contextReader{ctx, s.from(0)})
		return err
	}
	s.Last = s.live.last()
	if s.live.snapshot == nil {
		return nil
	}
	return forReader(s.live.snapshot.Check(ctx))
}

// contextReader fails when its context has ended.
type contextReader struct {
	ctx context.Context
	io.Reader
}

func (r contextReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

// AwaitCommit gives a running replica the time to note that the entries up to an index are committed, and raises
// Committed accordingly. The replica does that once a second.
func (s *Source) AwaitCommit(ctx context.Context, index uint64) {
	const interval, timeout = 20 * time.Millisecond, 2 * time.Second
	if s.live == nil {
		return
	}
	index = min(index, s.live.last())
	for began := time.Now(); s.Committed < index && time.Since(began) < timeout && ctx.Err() == nil; {
		if PresenceIn(s.Path) != Ready {
			return
		}
		sleep(ctx, interval)
		s.live.raiseCommitted()
		s.Committed = s.live.stored.Committed
	}
}

// Data returns the data of the snapshot. There must be one.
func (s *Source) Data() *io.SectionReader {
	if s.live != nil {
		return s.live.snapshot.Reader()
	}
	return io.NewSectionReader(s.file, s.dataAt, s.Snapshot.Bytes)
}

// Entries passes the entries after the snapshot to f, in parts, each with the index of its first entry. f may keep the
// bodies, but not the list. A further call may leave out entries that are committed.
func (s *Source) Entries(f func(first uint64, list []replication.Entry) error) error {
	next := s.Snapshot.Index + 1
	pass := func(list []replication.Entry) error {
		first := next
		next += uint64(len(list))
		return f(first, list)
	}
	if s.live == nil {
		return backupReader{bufio.NewReader(s.from(s.dataAt + s.Snapshot.Bytes))}.entries(false, pass)
	}
	for older := s.live.older; len(older.spans) > 0; {
		next = older.spans[0].first
		list, err := older.Next()
		if err != nil {
			return forReader(err)
		}
		if err := pass(list); err != nil {
			return err
		}
	}
	if err := f(s.live.stored.LogStart()+1, s.live.stored.Log); err != nil {
		return err
	}
	return forReader(s.live.damage)
}

// Close closes the files.
func (s *Source) Close() {
	if s.live != nil {
		s.live.close()
	} else {
		s.file.Close()
	}
}
