package journal

import (
	"context"
	"errors"
	"io"
	"strings"

	"stampede/internal/replication"
)

// live is what a directory had at one moment. It stays readable whatever its replica does afterwards.
type live struct {
	path     string
	service  string
	stored   replication.Stored // has only the entries that the log files do not show as committed
	snapshot *Snapshot          // nil if there is none
	older    *Entries           // the entries between the snapshot and stored.Log
	torn     bool               // whether a record may be lost at the end of the log
	damage   error              // set if that record was damaged after it was written
}

// openLive opens a directory that a replica may be using. It changes nothing.
func openLive(path string) (*live, error) {
	l := &live{path: path}
	if err := readLive(path, l.open); err != nil {
		return nil, err
	}
	l.raiseCommitted()
	return l, nil
}

func (l *live) open(c *contents, d disk) (err error) {
	l.service, _, _ = strings.Cut(c.service, "#")
	if l.stored, err = c.stored(context.Background(), d, c.Committed); err != nil {
		return err
	}
	l.torn = c.torn && PresenceIn(l.path) == Stopped // A running replica may be writing that record.
	if l.torn {
		if isDamaged, _ := c.hasDamagedEnd(d); isDamaged {
			l.damage = damaged(c.lastFile().name(), c.valid)
		}
	}
	l.older, err = openEntries(d, c.index.between(0, c.Committed))
	if err != nil || c.snapshot.Index == 0 {
		return err
	}
	f, err := d.Open(snapshotName(c.snapshot.Index))
	if err != nil {
		l.older.Close()
		return err
	}
	l.snapshot = &Snapshot{c.snapshot, f}
	return nil
}

// raiseCommitted reads what the replica has noted as committed outside its log.
func (l *live) raiseCommitted() {
	l.stored.RaiseCommitted(readWitnessed(&directory{path: l.path}, l.stored.Lineage))
}

// last returns the index of the last entry.
func (l *live) last() uint64 { return l.stored.LogStart() + uint64(len(l.stored.Log)) }

func (l *live) close() {
	l.older.Close()
	if l.snapshot != nil {
		l.snapshot.Close()
	}
}

// BackUpDirectory writes a backup of a directory, which a replica may be using. It includes the entries that are not known to be committed,
// because the disk learns that only later.
func BackUpDirectory(w io.Writer, path string) error {
	l, err := openLive(path)
	if err != nil {
		return err
	}
	defer l.close()
	if l.last() == 0 || !l.stored.Counts && !l.stored.InDoubt() {
		return errors.New(path + ": this replica does not have the whole log yet: take the backup at one that is ready")
	}
	return WriteBackup(w, l.service, &l.stored, l.snapshot, l.older)
}

// Extent says how far the log of a directory reaches.
type Extent struct {
	Service         string
	Lineage         uint64
	Committed       uint64 // index of the last entry that is known to be committed
	Last, LastEpoch uint64 // index and epoch of the last entry
	IsOnlyVoter     bool   // whether the service can commit nothing without this directory
}

// ReadExtent is like Read, but keeps no entries in memory.
func ReadExtent(path string) (x Extent, err error) {
	err = readLive(path, func(c *contents, d disk) error {
		s, err := c.stored(context.Background(), d, c.Committed)
		if err != nil {
			return err
		}
		s.RaiseCommitted(readWitnessed(d, s.Lineage))
		x = Extent{Lineage: s.Lineage, Committed: max(s.Committed, s.Snapshot.Index), IsOnlyVoter: c.isOnlyVoter(&s)}
		x.Service, _, _ = strings.Cut(c.service, "#")
		x.LastEpoch, x.Last, _ = s.End()

		// The others may have gone on without a change of the voters that was never committed.
		s.Log = s.Log[:min(x.Committed, x.Last)-s.LogStart()]
		x.IsOnlyVoter = x.IsOnlyVoter && c.isOnlyVoter(&s)
		return nil
	})
	return x, err
}
