package replication

import "testing"

// storedWithTail has the entries 1 and 2 of epoch 1, and 3 and 4 of epoch 3. Only the first is known to be committed.
func storedWithTail() *Stored {
	return &Stored{Committed: 1, Older: []Span{{First: Entry{Epoch: 1}, Last: 1}}, Log: []Entry{{Epoch: 1}, {Epoch: 3}, {Epoch: 3}}}
}

func TestNotedPositionCommitsOnlyEntriesThatLeadToIt(t *testing.T) {
	for noted, want := range map[position]uint64{
		{1, 1}: 1, {1, 2}: 2, {3, 3}: 3, {3, 4}: 4,
		{3, 9}: 4, // The disk lacks the last entries.
		{1, 3}: 2, // Entry 3 here is another one.
		{2, 3}: 1, {4, 9}: 1,
	} {
		present := appendPosition(sightings(nil).append(nil), noted)
		released := sightings{{2, noted}}.append(nil)
		for _, witnessed := range [][]byte{present, released} {
			s := storedWithTail()
			s.RaiseCommitted(witnessed)
			if s.Committed != want {
				t.Errorf("%v commits entry %d, want %d", noted, s.Committed, want)
			}
		}
	}
}

func FuzzRaiseCommitted(f *testing.F) {
	f.Add(appendPosition(sightings{{2, position{1, 2}}}.append(nil), position{3, 3}))
	f.Fuzz(func(t *testing.T, witnessed []byte) {
		s := storedWithTail()
		s.RaiseCommitted(witnessed)
		if s.Committed < 1 || s.Committed > 4 {
			t.Errorf("entry %d is committed", s.Committed)
		}
	})
}
