package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// timeline joins the backups and directories of Replay into one log. It sorts them by their snapshots, begins with one
// snapshot, and takes from each source the committed entries that are new. Each later snapshot is only compared. At the
// very end comes the newest uncommitted tail, since any other may have been replaced.
type timeline struct {
	ctx             context.Context
	player          *player
	from, until     uint64
	withUncommitted bool

	sources    []*source // by the index of their snapshots
	uncompared []*source // the end of sources whose snapshots have not been reached
	tail       *source   // the source with the newest uncommitted entries, or nil
	start      uint64    // the index of the snapshot that was restored
	info       ReplayInfo
}

// errReached ends the reading of a source at the entry Until.
var errReached = errors.New("the last wanted entry is applied")

func (t *timeline) play(paths []string) error {
	ctx, cancel := context.WithCancel(t.ctx)
	t.ctx = ctx
	defer func() {
		cancel() // This ends a check that runs ahead.
		for _, s := range t.sources {
			s.close()
		}
	}()
	if t.until != 0 && t.from > t.until {
		return fmt.Errorf("the first entry, %d, is after the last one, %d", t.from, t.until)
	}
	if err := t.list(paths); err != nil {
		return err
	}
	if err := t.begin(); err != nil {
		return err
	}
	for _, s := range t.sources {
		isOlder := s.Snapshot.Index < t.start && s.Committed < t.start
		if isOlder || t.hasReachedUntil() {
			continue
		}
		if err := t.follow(s); err != nil {
			return err
		}
	}
	return t.end()
}

func (t *timeline) applied() uint64 { return t.player.last().Index }

func (t *timeline) hasReachedUntil() bool { return t.until != 0 && t.applied() >= t.until }

// list opens the directories of replicas, and reads the headers of the backups. It lists archives last, so that they have
// whatever a running replica has dropped from its directory before.
func (t *timeline) list(paths []string) error {
	var archives []string
	for _, path := range paths {
		if _, isArchive := journal.ListArchive(path); isArchive {
			archives = append(archives, path)
		} else if err := t.add(path); err != nil {
			return err
		}
	}
	for _, dir := range archives {
		backups, _ := journal.ListArchive(dir)
		for _, path := range backups {
			if err := t.add(path); err != nil {
				return err
			}
		}
	}
	if len(t.sources) == 0 {
		return fmt.Errorf("there is no replica and no backup in %q", paths)
	}
	slices.SortStableFunc(t.sources, func(a, b *source) int { return cmp.Compare(a.Snapshot.Index, b.Snapshot.Index) })
	return nil
}

func (t *timeline) add(path string) error {
	opened, err := journal.OpenSource(path)
	if err != nil {
		return err
	}
	s := &source{Source: opened, isOpen: true}
	t.sources = append(t.sources, s)
	if !s.IsDirectory() {
		s.close()
	}
	first := t.sources[0]
	if s.Service == first.Service && s.Lineage == first.Lineage {
		return nil
	}
	if err := cmp.Or(first.check(t.ctx), s.check(t.ctx)); err != nil { // Damage can look like another history.
		return err
	}
	return fmt.Errorf("%s has history %s of %q, and %s has history %s of %q: name the files of only one",
		first.Path, historyOf(first.Lineage), first.Service, s.Path, historyOf(s.Lineage), s.Service)
}

// begin restores the last snapshot before the first wanted entry.
func (t *timeline) begin() error {
	n := 1
	for n < len(t.sources) && t.sources[n].Snapshot.Index < t.from {
		n++
	}
	s := t.sources[n-1]
	t.uncompared = t.sources[n:]
	t.checkAhead()
	if err := s.check(t.ctx); err != nil {
		return err
	}
	t.start = s.Snapshot.Index
	t.info.First = max(t.from, t.start+1)
	lacksFirst := t.from != 0 && max(t.from, 2) <= t.start // Entry 1 founds the service, and has no commands.
	if lacksFirst || t.until != 0 && t.until < t.start {
		return fmt.Errorf("%s has the entries up to %d only as a snapshot: add the archive, or an earlier backup", s.Path, t.start)
	}
	if t.start == 0 {
		return cmp.Or(t.player.begin(nil), t.compareSnapshots())
	}
	if err := t.player.begin(s.Data()); err != nil {
		return s.explain(err)
	}
	if t.applied() != t.start {
		return fmt.Errorf("%s has the snapshot of entry %d in place of %d: use another one", s.Path, t.applied(), t.start)
	}
	return t.compareSnapshots()
}

// follow applies the new committed entries of s.
func (t *timeline) follow(s *source) error {
	if err := s.check(t.ctx); err != nil {
		return err
	}
	if s.Snapshot.Index > t.applied() {
		return fmt.Errorf("entries %d to %d are missing before %s: add the archive of another replica, or begin with entry %d",
			t.applied()+1, s.Snapshot.Index, s.Path, s.Snapshot.Index+1)
	}
	if s.IsTorn() {
		t.info.Torn = append(t.info.Torn, s.Path)
	}
	t.checkAhead()
	s.AwaitCommit(t.ctx, cmp.Or(t.until, math.MaxUint64))
	if err := t.read(s, s.Committed); err != nil {
		return err
	}
	isNewer := t.tail == nil || cmp.Or(cmp.Compare(s.lastEpoch, t.tail.lastEpoch), cmp.Compare(s.Last, t.tail.Last)) > 0
	if s.Last > t.applied() && isNewer {
		s, t.tail = t.tail, s
	}
	if s != nil {
		s.close()
	}
	return nil
}

// read applies the new entries of s up to the index last.
func (t *timeline) read(s *source, last uint64) error {
	err := s.Entries(func(first uint64, list []replication.Entry) error {
		if len(list) == 0 {
			return t.ctx.Err()
		}
		s.lastEpoch = list[len(list)-1].Epoch
		end := min(last, first+uint64(len(list))-1)
		if at := t.player.last(); first <= at.Index && at.Index <= end && list[at.Index-first].Epoch != at.Epoch {
			return errForked(at.Index)
		}
		for t.applied() < end && !t.hasReachedUntil() {
			stop := min(end, t.nextStop())
			if err := t.player.apply(list[t.applied()+1-first:stop+1-first], stop <= s.Committed); err != nil {
				return err
			}
			if err := t.compareSnapshots(); err != nil {
				return err
			}
		}
		if t.hasReachedUntil() {
			return errReached
		}
		return t.ctx.Err()
	})
	if err == errReached {
		return nil
	}
	return s.explain(err)
}

// checkAhead begins to check the next two sources, so that their checksums are ready when their snapshots are reached.
func (t *timeline) checkAhead() {
	for _, s := range t.uncompared[:min(2, len(t.uncompared))] {
		s.checkAhead(t.ctx)
	}
}

// nextStop returns the next entry after which the timeline has something to do.
func (t *timeline) nextStop() uint64 {
	stop := cmp.Or(t.until, math.MaxUint64)
	if len(t.uncompared) > 0 {
		stop = min(stop, t.uncompared[0].Snapshot.Index)
	}
	return stop
}

// compareSnapshots compares the state with the snapshots of the last applied entry.
func (t *timeline) compareSnapshots() error {
	at := t.player.last()
	for len(t.uncompared) > 0 && t.uncompared[0].Snapshot.Index <= at.Index {
		s := t.uncompared[0]
		t.uncompared = t.uncompared[1:]
		if err := s.check(t.ctx); err != nil {
			return err
		}
		if at.Index == 0 { // There is no snapshot.
			continue
		}
		if s.Snapshot.Epoch != at.Epoch {
			return s.explain(errForked(at.Index))
		}
		if err := t.player.compare(s.Data()); err != nil {
			return s.explain(err)
		}
		if t.player.machine != nil && at.Index > t.start {
			t.info.Compared = at.Index
		}
	}
	return nil
}

func errForked(index uint64) error {
	return fmt.Errorf("its entry %d differs from that in another path, as after a directory was put back from a copy: "+
		"name the files of only one replica", index)
}

// end applies or counts the uncommitted entries, and returns an error if wanted ones are missing.
func (t *timeline) end() error {
	s := t.tail
	// A later epoch has replaced the uncommitted entries of an earlier one.
	if s != nil && s.Last > t.applied() && s.lastEpoch >= t.player.last().Epoch && !t.hasReachedUntil() {
		if !t.withUncommitted {
			t.info.Omitted = s.Last - t.applied()
		} else if err := t.read(s, s.Last); err != nil {
			return err
		}
	}
	last := t.applied()
	switch wanted := max(t.until, t.info.First-1); {
	case wanted <= last:
		return nil
	case wanted <= last+t.info.Omitted:
		return fmt.Errorf("entry %d is not known to be committed, unlike those up to %d: "+
			"add --uncommitted, or set ReplayOptions.Uncommitted", wanted, last)
	}
	return fmt.Errorf("the log ends at entry %d, before entry %d: add a later backup, or the directory of another replica",
		last+t.info.Omitted, max(t.until, t.from))
}
