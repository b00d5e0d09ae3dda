package replication

import "fmt"

// IsControl reports whether e can change the epoch, the voters or the version.
func (e *Entry) IsControl() bool { return e.Kind == Open || e.Kind == Voters || e.IsSwitch() }

// LogStart returns the index before that of Log[0].
func (s *Stored) LogStart() uint64 {
	if n := len(s.Older); n > 0 {
		return s.Older[n-1].Last
	}
	return s.Snapshot.Index
}

// End returns the epoch and the index of the last entry, and the voters that are in force after it.
func (s *Stored) End() (epoch, index uint64, voters []uint32) {
	l := newLog(nil, s)
	last := l.last()
	return last.epoch, last.index, l.sets[len(l.sets)-1].ids
}

// Override returns a Write that restarts the service from the directory of one replica, with new voters. All
// entries in its log become committed. Use it only if a majority of the voters is lost for good: entries that
// only they had are lost. Replicas with the old lineage fail with ErrLineage when they hear the new one run.
// random is any random number.
func Override(s *Stored, voters []uint32, random uint64) (Write, error) {
	voters, err := CheckVoters(voters)
	if err != nil {
		return Write{}, err
	}
	epoch, index, _ := s.End()
	if index == 0 {
		return Write{}, fmt.Errorf("there is no log in this directory: start the service with these voters instead")
	}
	epoch = max(epoch, s.Promised) + 1
	return Write{
		Lineage: newLineage(generation(s.Lineage)+1, random, s.Lineage), Promised: epoch, Counts: true, Committed: index + 1,
		First:   index + 1,
		Entries: []Entry{{epoch, Voters, appendIDs(nil, voters)}},
	}, nil
}
