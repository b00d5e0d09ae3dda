package journal

import (
	"os"
	"path/filepath"
	"time"
)

// A directory does not show whether its service has gone on without it. So a replica tells other programs through its
// lock file, which it holds, and whose length and time of modification it sets. That takes neither a sync nor a block.
const (
	// silentLength is that of a directory which is not in use, or is used by release 0.20.0 or older.
	silentLength = iota
	unreadyLength
	readyLength
)

const (
	readyInterval = 5 * time.Second   // how often a replica repeats that it is ready
	readyTimeout  = 2 * readyInterval // how long that counts, because the replica may be paused, or its disk may hang
)

// Presence says whether a replica keeps a directory current.
type Presence int

const (
	Stopped Presence = iota // no program uses the directory
	Unready                 // its replica is starting, behind, paused, or without a majority
	Ready                   // its replica has been ready within the last seconds, or is too old to tell
)

// PresenceIn returns the presence of the replica in a directory. It changes nothing, and does not disturb a start.
func PresenceIn(path string) Presence {
	f, err := os.Open(filepath.Join(path, lockName))
	if err != nil {
		return Stopped
	}
	defer f.Close()
	if !isLocked(f) {
		return Stopped
	}
	info, err := f.Stat()
	switch {
	case err != nil:
		return Unready
	case info.Size() == silentLength:
		return Ready
	case info.Size() == readyLength && time.Since(info.ModTime()) < readyTimeout:
		return Ready
	}
	return Unready
}

// SetReady says whether the replica is ready, for PresenceIn. It should be called once a second, by the caller of Write.
func (j *Journal) SetReady(ready bool) {
	d, ok := j.disk.(*directory)
	switch {
	case !ok:
	case ready && (d.length != readyLength || time.Since(d.marked) >= readyInterval):
		d.mark(readyLength)
	case !ready && d.length != unreadyLength:
		d.mark(unreadyLength)
	}
}

// mark sets the length of the lock file, and thereby its time. It ignores errors, because the replica does not depend on it.
func (d *directory) mark(length int64) {
	d.length = length
	d.marked = time.Now()
	named, _ := os.Lstat(d.lock.Name())
	open, _ := d.lock.Stat()
	if os.SameFile(named, open) { // A symbolic link may lead to data that must not change.
		d.lock.Truncate(length)
	}
}

// lock takes the lock of a directory, or returns errLocked. A call of isLocked in another program holds the lock for a
// moment, but shares it, and so can be told from a replica.
func lock(f *os.File) error {
	const maxTries = 2000
	err := tryLock(f, true)
	for try := 0; err == errLocked && try < maxTries && !isLocked(f); try++ {
		time.Sleep(time.Millisecond)
		err = tryLock(f, true)
	}
	return err
}

// isLocked reports whether another opener of f has called lock.
func isLocked(f *os.File) bool {
	err := tryLock(f, false)
	if err == nil {
		unlock(f)
	}
	return err == errLocked
}
