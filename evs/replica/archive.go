package replica

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// archive is the state of Options.Archive. When a new snapshot is complete, its goroutine waits in awaitArchive until the
// old snapshot and the log up to the new one are a backup there. Only the goroutine of keepArchiving touches the
// directory, so a file system that hangs delays neither commands nor Open, Status or Close.
type archive struct {
	dir   string // "" if there is no archive
	limit int64
	wake  chan struct{}

	wanted  atomic.Uint64          // index of the last entry that is to be archived
	done    atomic.Uint64          // index of the last entry that was archived, or given up
	busy    atomic.Int64           // time of the last progress of the present attempt; 0 between attempts
	failure atomic.Pointer[string] // why the last attempt has failed; nil if it has not
}

const (
	archiveRetry = 10 * time.Second // pause after a failed attempt
	archiveHang  = 10 * time.Second // time without progress after which the archive has a problem
	// archiveSyncBytes is how much of a file is written without a sync. A single sync of all of it would hold up the log.
	archiveSyncBytes = 16 << 20
)

// init checks the options.
func (a *archive) init(o *Options) (err error) {
	switch {
	case o.Archive == "":
		return nil
	case o.InMemory:
		return errors.New("Options.Archive needs Options.Dir: a replica in memory has no log to archive")
	case o.ArchiveBytes <= 0:
		return errors.New("Options.Archive needs Options.ArchiveBytes: set it below the room on the archive's disk")
	}
	a.limit = o.ArchiveBytes
	a.wake = make(chan struct{}, 1)
	a.dir, err = journal.Locate(o.Archive)
	if own, _ := journal.Locate(o.Dir); err == nil && own == a.dir {
		return errors.New("Options.Archive and Options.Dir are the same: give the archive a directory of its own")
	}
	return err
}

// archiveProblem returns Status.ArchiveProblem.
func (m *machine) archiveProblem() string {
	a := &m.archive
	if since := a.busy.Load(); since != 0 && m.now()-since >= int64(archiveHang) {
		return fmt.Sprintf("a write to %s has taken more than %v: check its disk", a.dir, archiveHang)
	}
	if failure := a.failure.Load(); failure != nil {
		return *failure
	}
	return ""
}

// awaitArchive returns when a snapshot may replace the log up to the entry last.
func (m *machine) awaitArchive(last uint64) error {
	a := &m.archive
	if a.dir == "" {
		return nil
	}
	a.wanted.Store(last)
	notify(a.wake)
	var checked uint64 // the last request for an urgent snapshot after which the files were checked
	var damage error
	err := pollUntil(m.stopped, func(time.Duration) bool {
		var replaced uint64
		m.driver.inspect(func(c *replication.Core) { replaced = c.Status().Snapshot })
		damage = m.integrity.err() // The repair of a database waits for this snapshot to end.
		if a.done.Load() >= last || replaced >= last || damage != nil {
			return true
		}
		// A blocked archive reads nothing, and so does not find the damage that this snapshot is needed to repair.
		urgent := m.queue.urgent.Load()
		if urgent <= max(replaced, checked) || m.archiveProblem() == "" {
			return false
		}
		checked = urgent
		return m.giveUpIfDamaged(m.checkFiles(m.stopped, func() {}), last)
	})
	return cmp.Or(err, damage)
}

// giveUpIfDamaged reports whether an error of reading the snapshot or the log means that they can never be archived.
func (m *machine) giveUpIfDamaged(err error, last uint64) bool {
	isTemporary := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
	if err == nil || isTemporary || m.stopped.Err() != nil {
		return false
	}
	m.log.Warn("the snapshot or the log is damaged, so this archive gets a gap; keep the archives of the other replicas",
		"until_entry", last, "why", journal.WithoutAdvice(err))
	return true
}

// runArchive runs keepArchiving, but waits only briefly for its end, because nothing can interrupt a system call that hangs.
func (m *machine) runArchive() {
	if m.archive.dir == "" {
		return
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		m.keepArchiving()
	}()
	<-m.stopped.Done()
	select {
	case <-ended:
	case <-time.After(time.Second):
	}
}

// keepArchiving writes what is wanted until the replica ends. It also tries the archive at the start and after each
// file, so that a problem shows before the log waits for it.
func (m *machine) keepArchiving() {
	a := &m.archive
	a.busy.Store(m.now())
	journal.MakeDirectory(a.dir) // Later, a missing directory means a lost volume. The first attempt reports any error.
	for m.stopped.Err() == nil {
		a.busy.Store(m.now())
		wrote, err := m.tryArchive()
		var retry <-chan time.Time
		if err != nil {
			a.failure.Store(new(err.Error()))
			retry = time.After(archiveRetry)
		} else {
			a.failure.Store(nil)
		}
		a.busy.Store(0)
		if wrote {
			continue
		}
		select {
		case <-a.wake:
		case <-retry:
		case <-m.stopped.Done():
		}
	}
}

// tryArchive checks that the archive takes another file, and writes one if that is wanted.
func (m *machine) tryArchive() (wrote bool, err error) {
	a := &m.archive
	prefix := fmt.Sprintf("%s-%d-", url.PathEscape(m.store.service), m.self)
	if err := a.checkRoom("." + prefix); err != nil {
		return false, err
	}
	// The name is that of this run, because an earlier one may still hang in a call that removes or renames its file.
	temporary := filepath.Join(a.dir, fmt.Sprintf(".%s%016x.new", prefix, m.life))
	f, err := os.OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	defer os.Remove(temporary) // fails after the renaming
	defer f.Close()
	last := a.wanted.Load()
	if last <= a.done.Load() {
		return false, nil
	}
	name, err := m.writeArchive(&archiveFile{m: m, file: f}, last)
	if err == nil && name != "" {
		err = cmp.Or(f.Sync(), f.Close())
		if err == nil {
			err = cmp.Or(os.Rename(temporary, filepath.Join(a.dir, prefix+name)), journal.SyncDirectory(a.dir))
		}
	}
	if err != nil {
		return false, err
	}
	a.failure.Store(nil) // Whoever waits for the snapshot must not see the old one.
	a.done.Store(last)
	return true, nil
}

// checkRoom returns an error if the archive is full. It removes the incomplete files of this replica, whose names begin
// with prefix.
func (a *archive) checkRoom(prefix string) error {
	files, err := os.ReadDir(a.dir)
	if err != nil {
		return err
	}
	var used int64
	for _, f := range files {
		rest, isOwn := strings.CutPrefix(f.Name(), prefix)
		if isOwn && strings.HasSuffix(rest, ".new") && !strings.Contains(rest, "-") { // Otherwise it is of another service.
			os.Remove(filepath.Join(a.dir, f.Name()))
		} else if info, err := f.Info(); err == nil && !f.IsDir() {
			used += info.Size()
		}
	}
	if used >= a.limit {
		return fmt.Errorf("%s has reached its limit of %d bytes: move or delete its oldest files", a.dir, a.limit)
	}
	return nil
}

// writeArchive writes a backup up to the entry last, and returns the end of its name. That is empty if there is nothing
// to keep, because the log is damaged, or the snapshot of another replica has replaced it.
func (m *machine) writeArchive(f *archiveFile, last uint64) (name string, err error) {
	s, snapshot, older, err := m.committed(m.stopped, last)
	if err != nil {
		return "", err
	}
	defer older.Close()
	if snapshot != nil {
		defer snapshot.Close()
	}
	if last <= s.Snapshot.Index {
		return "", nil
	}
	paced := &pacedWriter{m: m, file: f, logged: m.logged.Load()}
	out := bufio.NewWriterSize(contextWriter{m.stopped, paced}, paceBytes)
	err = journal.WriteBackup(out, m.store.service, &s, snapshot, older)
	if failed := out.Flush(); failed != nil { // It also returns an earlier error of the archive.
		return "", failed
	}
	if m.giveUpIfDamaged(err, last) {
		return "", nil
	}
	return fmt.Sprintf("%s-%016d-%016d%s", historyOf(s.Lineage), s.Snapshot.Index+1, last, journal.BackupSuffix), err
}

// archiveFile is a file of the archive that is being written. It notes the progress.
type archiveFile struct {
	m        *machine
	file     *os.File
	unsynced int // bytes
}

// Tests replace this by a write that hangs.
var writeArchiveFile = (*os.File).Write

func (f *archiveFile) Write(b []byte) (int, error) {
	n, err := writeArchiveFile(f.file, b)
	f.m.archive.busy.Store(f.m.now())
	f.unsynced += n
	if err == nil && f.unsynced >= archiveSyncBytes {
		err = f.Sync()
	}
	return n, err
}

func (f *archiveFile) Sync() error {
	f.unsynced = 0
	return f.file.Sync()
}

// archiveLog logs each Status.ArchiveProblem once, and logs its end.
type archiveLog struct{ logged string }

// note is called once a second.
func (l *archiveLog) note(log *slog.Logger, problem string) {
	switch problem {
	case l.logged:
	case "":
		log.Info("the archive can be written again")
	default:
		log.Warn("the archive cannot be written, so the log stays, and fills the replica's disk", "why", problem)
	}
	l.logged = problem
}
