package journal

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"stampede/internal/replication"
)

// Restore fills a new or empty directory from a backup. The directory begins a new history of the service, with the replica on one
// processor as its only voter; see replication.Override, also for random. If the backup had several voters, and the service keeps
// its name, the history waits until its voters are set. After an error, the directory is as it was.
func Restore(backup io.Reader, path, service string, processor uint32, random uint64) error {
	_, err := RestoreUntil(backup, path, service, processor, random, 0)
	return err
}

// RestoreUntil is like Restore, but drops the entries after until, unless that is 0. It returns the index of the last
// entry that it has taken from the backup.
func RestoreUntil(backup io.Reader, path, service string, processor uint32, random, until uint64) (last uint64, err error) {
	const retry = "restore the backup again"
	if err := replication.CheckName(service); err != nil {
		return 0, fmt.Errorf("the name %w", err)
	}
	if path, err = Locate(path); err != nil {
		return 0, err
	}
	names, err := os.ReadDir(path)
	isNew := errors.Is(err, fs.ErrNotExist)
	target, _ := os.Readlink(path)
	switch {
	case isNew && target != "":
		return 0, fmt.Errorf("%s is a symbolic link to %s, which does not exist: create or mount that directory, and %s", path, target, retry)
	case err != nil && !isNew:
		return 0, withCure(err, retry)
	case len(names) > 1 || len(names) == 1 && names[0].Name() != "lost+found":
		return 0, fmt.Errorf("%s is not empty: move it away, or name another directory", path)
	}
	j, _, err := Open(context.Background(), path, replication.GroupOf(service, processor))
	if err == nil {
		last, err = j.fill(backup, processor, random, until)
		err = cmp.Or(err, j.Close())
	} else if !errors.As(err, new(syscall.Errno)) {
		return 0, err // another process has taken the directory meanwhile, so the files are not ours
	}
	if err != nil {
		names, _ := os.ReadDir(path)
		for _, name := range names {
			if !name.IsDir() && name.Name() != "lost+found" {
				os.Remove(filepath.Join(path, name.Name()))
			}
		}
		if isNew {
			os.Remove(path)
		}
	}
	return last, withCure(err, retry)
}

// restoringName is the name of a file that exists while Restore runs. No replica opens such a directory, so an interrupted
// Restore can pass neither for a new directory nor for a part of the old history.
const restoringName = "restoring"

var errRestoring = errors.New("a restore into this directory has not finished: restore the backup again, into a new or empty directory")

// fill writes a backup to an empty journal, and returns the index of the last entry that it has taken. The entries are
// written before the backup's checksum is known, but nobody opens the directory while it has restoringName.
func (j *Journal) fill(backup io.Reader, processor uint32, random, until uint64) (last uint64, err error) {
	marker, err := j.disk.Create(restoringName)
	if err != nil {
		return 0, err
	}
	if err := cmp.Or(marker.Close(), j.disk.Sync()); err != nil {
		return 0, err
	}
	r := &restorer{journal: j, until: until, record: replication.Write{First: 1}}
	b, err := readBackup(backup, sha256.New(), r)
	if err != nil {
		return 0, err
	}
	if err := b.checkUntil(until); err != nil {
		return 0, err
	}
	if err := r.beginHistory(&b, processor, random); err != nil {
		return 0, err
	}
	return r.end.Index, cmp.Or(j.disk.Remove(restoringName), j.disk.Sync())
}

// checkUntil returns an error unless until is 0, or a restore of b can end at that entry.
func (b *Backup) checkUntil(until uint64) error {
	switch {
	case until > b.Last:
		return fmt.Errorf("the backup ends at entry %d, before entry %d: use a later one, or that of another replica", b.Last, until)
	case until != 0 && until < b.Snapshot.Index:
		return fmt.Errorf("the backup begins with the state after entry %d, and cannot go back to entry %d: use an earlier one",
			b.Snapshot.Index, until)
	}
	return nil
}

// restorer is the backupSink that writes to an empty journal.
type restorer struct {
	journal *Journal
	until   uint64 // index of the last entry to take; 0 = all

	end    replication.SnapshotInfo // index and epoch of the last restored entry, in the form that Override needs
	voters replication.VoterCount

	// Each record costs a sync, and a block may have a single command, so short blocks share a record.
	record replication.Write // the entries that are not written yet
	bodies []byte            // memory for their bodies
	size   int               // their approximate length in the log
}

func (r *restorer) snapshot(s replication.SnapshotInfo, copyData func(io.Writer) error) error {
	w, err := r.journal.CreateSnapshot(s.Index)
	if err != nil {
		return err
	}
	if err := copyData(w); err != nil {
		w.Abort()
		return err
	}
	if err := w.Finish(); err != nil {
		return err
	}
	r.end = s
	r.voters = replication.CountVoters(&s)
	r.record.First = s.Index + 1
	return r.journal.Write([]replication.Write{{Snapshot: s}})
}

func (r *restorer) entries(list []replication.Entry) error {
	for _, e := range list {
		if r.until != 0 && r.end.Index >= r.until {
			break
		}
		if r.size >= blockBytes {
			if err := r.flush(); err != nil {
				return err
			}
		}
		start := len(r.bodies)
		r.bodies = append(r.bodies, e.Body...)
		e.Body = r.bodies[start:]
		r.record.Entries = append(r.record.Entries, e)
		r.size += entryBytes(e)
		r.voters.Add(&e)
		r.end.Index++
		r.end.Epoch = e.Epoch
	}
	return nil
}

// flush writes the present record, and begins the next one.
func (r *restorer) flush() error {
	err := r.journal.Write([]replication.Write{r.record})
	r.record = replication.Write{First: r.end.Index + 1, Entries: r.record.Entries[:0]}
	r.bodies = r.bodies[:0]
	r.size = 0
	return err
}

// beginHistory writes the last entries of the backup b, and those that begin the new history.
func (r *restorer) beginHistory(b *Backup, processor uint32, random uint64) error {
	override, err := replication.Override(&replication.Stored{Head: b.Head, Snapshot: r.end}, []uint32{processor}, random)
	if err != nil {
		return err
	}
	if isTrial := r.journal.service != replication.GroupOf(b.Service, processor); !isTrial {
		r.voters.AwaitVoters(&override)
	}
	return r.journal.Write([]replication.Write{r.record, override})
}
