package journal

import (
	"context"
	"slices"
	"strings"
)

// unneeded forgets the files that the last snapshot has replaced, and returns those that exist. So if one cannot be
// removed, the next call returns it again.
func (j *Journal) unneeded() (unneeded []string) {
	for len(j.files) > 1 && j.files[1].last <= j.Start() {
		j.files = j.files[1:]
	}
	names, _ := j.disk.List()
	for _, name := range names {
		log, isLog := numbered(name, "log-")
		snapshot, isSnapshot := numbered(name, "snapshot-")
		if isLog && log < j.files[0].number || isSnapshot && snapshot < j.state.snapshot.Index {
			unneeded = append(unneeded, name)
		}
	}
	return unneeded
}

// removeIncomplete removes what was being written when the program ended, if its name begins with prefix.
func (j *Journal) removeIncomplete(prefix string) {
	names, _ := j.disk.List()
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && strings.HasSuffix(name, incomplete) && name != tokenName {
			j.disk.Remove(name)
		}
	}
}

// removeReplaced removes the complete files that a start does not need, and frees their space at once. They may be the
// last good copy, so it first reads what replaces them. Unless the disk is full, it leaves some to a later snapshot.
func (j *Journal) removeReplaced(ctx context.Context, diskIsFull bool) {
	names := j.unneeded()
	unused := j.unusedSnapshots(diskIsFull)
	// Checking a long snapshot would slow down the start of a Keeper, so old log files alone stay.
	canWait := !diskIsFull && j.state.snapshot.Bytes > fileBytes && !slices.ContainsFunc(names, isSnapshotName)
	if len(unused) == 0 && (len(names) == 0 || canWait) {
		return
	}
	if j.checkSnapshot(ctx) != nil {
		return
	}
	if len(unused) > 0 && j.CheckEntries(ctx, j.state.snapshot.Index) == nil {
		names = append(names, unused...)
	}
	for _, name := range names {
		j.disk.Remove(name)
	}
}

func isSnapshotName(name string) bool {
	_, ok := numbered(name, "snapshot-")
	return ok
}

// unusedSnapshots returns the complete snapshots that have not taken effect. One beyond the end of the log is usually from
// another replica, but it may also be all that is left of lost writes. So it is included only on request.
func (j *Journal) unusedSnapshots(beyondLog bool) (unused []string) {
	names, _ := j.disk.List()
	for _, name := range names {
		if index, ok := numbered(name, "snapshot-"); ok && j.state.snapshot.Index < index && (index <= j.state.last || beyondLog) {
			unused = append(unused, name)
		}
	}
	return unused
}

// checkSnapshot returns an error if the log begins with a snapshot that is missing or damaged.
func (j *Journal) checkSnapshot(ctx context.Context) error {
	if j.state.snapshot.Index == 0 {
		return nil
	}
	s, err := j.OpenSnapshot(j.state.snapshot)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.Check(ctx)
}
