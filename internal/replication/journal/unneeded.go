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
		if strings.HasPrefix(name, prefix) && isIncomplete(name) {
			j.disk.Remove(name)
		}
	}
}

// isIncomplete reports whether a name has the form log-1.new, spare-log-1.new or snapshot-700-1.new. Other files with
// that suffix are the token, or belong to the operator or the program.
func isIncomplete(name string) bool {
	name, ok := strings.CutSuffix(name, incomplete)
	if !ok {
		return false
	}
	stem, number, _ := strings.CutLast(name, "-")
	_, ok = numbered(number, "")
	return ok && (stem == "log" || stem == sparePrefix+"log" || isSnapshotName(stem))
}

// removeReplaced is called when the journal is opened. It removes the log files and snapshots that the present snapshot has
// replaced, and the unused snapshots, and frees their space at once. These files may be the last good copy of the state, so
// nothing is removed if the present snapshot is damaged. Unused snapshots also stay if the log after it is damaged.
func (j *Journal) removeReplaced(ctx context.Context, diskIsFull bool) {
	names := j.unneeded()
	unused := j.unusedSnapshots(diskIsFull)
	// Reading a large snapshot would slow down the start of a replica.Keeper, which continues from its own database. So if
	// only old log files are to be removed, and the disk is not full, they stay until the next snapshot.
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

// unusedSnapshots returns the complete snapshots that are newer than the one that the log names. A snapshot whose index is
// beyond the end of the log was usually received from another replica. But it may also be the only copy of entries that the
// disk has lost, so it is included only if beyondLog is set.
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
