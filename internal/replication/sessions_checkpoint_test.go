package replication

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
)

// storedAt returns a directory whose snapshot ends at a position.
func storedAt(p position) *Stored {
	return &Stored{Snapshot: SnapshotInfo{Index: p.index, Epoch: p.epoch}}
}

func TestCheckpointIsUsedOnlyIfTheLogHasItsEntry(t *testing.T) {
	s, saved := busySnapshot()
	want := Checkpoint{1, 2, 3, 4, 5}
	c, sessions, err := ReadCheckpoint(want.Append(nil, &s.Sessions))
	if c != want || err != nil {
		t.Fatalf("got %+v, %v", c, err)
	}
	epoch, index := s.last.epoch, s.last.index
	for p, why := range map[position]string{
		{epoch, index + 1}: "the log begins after",
		{epoch, index - 1}: "not reached",
		{epoch + 1, index}: "not reached",
	} {
		next := Sessions{Rules: s.Rules}
		err := next.Resume(sessions, storedAt(p))
		if err == nil || !strings.Contains(err.Error(), why) || next.last.index != 0 {
			t.Errorf("with a log at %v: %v, at entry %d", p, err, next.last.index)
		}
	}
	progress := s.progress
	s.Sessions = Sessions{Rules: s.Rules}
	err = s.Resume(sessions, storedAt(position{epoch, index}))
	if err != nil || s.progress != progress || !bytes.Equal(s.snapshot(), saved) {
		t.Errorf("the state differs: %v, %+v", err, s.progress)
	}
}

func TestDamagedCheckpointIsRefused(t *testing.T) {
	b := new(Checkpoint).Append(nil, &switched().Sessions)
	for i := range b {
		changed := slices.Clone(b)
		changed[i] ^= 1
		for _, damaged := range [][]byte{b[:i], changed} {
			if _, _, err := ReadCheckpoint(damaged); err == nil {
				t.Errorf("%x is accepted", damaged)
			}
		}
	}
}

// FuzzCheckpoint gives any bytes a right checksum. If they are accepted, they must survive encoding.
func FuzzCheckpoint(f *testing.F) {
	full, _ := busySnapshot()
	for _, s := range []*Sessions{{}, &switched().Sessions, &full.Sessions} {
		b := (&Checkpoint{1, 2, 3, 4, 5}).Append(nil, s)
		f.Add(b[:len(b)-crc32.Size], s.last.epoch, s.last.index)
	}
	f.Fuzz(func(t *testing.T, b []byte, epoch, index uint64) {
		recode := func(b []byte) ([]byte, error) {
			s := Sessions{Rules: Rules{Versions: Versions{0, 2, Revision}, KeepBytes: 1 << 30}}
			c, sessions, err := ReadCheckpoint(b)
			if err == nil {
				err = s.Resume(sessions, storedAt(position{epoch, index}))
			}
			if err == nil && (s.last != position{epoch, index} || c.Logged < 0 || c.Planned < 0) {
				t.Fatalf("%+v at %v is accepted", c, s.last)
			}
			return c.Append(nil, &s), err
		}
		first, err := recode(binary.LittleEndian.AppendUint32(slices.Clip(b), crc32.Checksum(b, castagnoli)))
		if err != nil {
			return
		}
		if second, err := recode(first); err != nil || !bytes.Equal(first, second) {
			t.Errorf("%x comes back as %x: %v", first, second, err)
		}
	})
}
