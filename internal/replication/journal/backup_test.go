package journal

import (
	"bytes"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"stampede/internal/replication"
)

// sampleBackup returns a backup with a snapshot and two entries, and what it was made of.
func sampleBackup(t testing.TB) ([]byte, replication.Stored) {
	data := []byte("state")
	s := replication.Stored{
		Head:     replication.Head{Lineage: 77, Promised: 3, Counts: true, Committed: 6},
		Snapshot: replication.SnapshotInfo{Index: 5, Epoch: 2, Voters: []uint32{1, 2}, Bytes: int64(len(data)), Sum: uint64(crc32.Checksum(data, castagnoli))},
		Log:      []replication.Entry{{Epoch: 2, Kind: replication.Commands, Body: []byte("a")}, {Epoch: 3, Kind: replication.Commands, Body: []byte("b")}},
	}
	f := new(memoryFile)
	f.WriteAt(data, 0)
	var b bytes.Buffer
	if err := WriteBackup(&b, "kv", &s, &Snapshot{s.Snapshot, f}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes(), s
}

func TestDamagedBackup(t *testing.T) {
	good, want := sampleBackup(t)
	if service, got, err := ReadBackup(bytes.NewReader(good)); err != nil || service != "kv" || !reflect.DeepEqual(got, want) {
		t.Fatalf("%s, %+v, %v", service, got, err)
	}
	for i := range good {
		changed := bytes.Clone(good)
		changed[i]++
		for _, b := range [][]byte{changed, good[:i], append(bytes.Clone(good), 0)} {
			_, _, err := ReadBackup(bytes.NewReader(b))
			if err == nil || i == len(backupMagic) && len(b) == len(good) && !strings.Contains(err.Error(), "version 2") {
				t.Errorf("byte %d, of %d: %v", i, len(b), err)
			}
		}
	}
	parent := t.TempDir()
	for _, dir := range []string{parent, filepath.Join(parent, "new")} {
		err := Restore(bytes.NewReader(good[:len(good)-1]), dir, "kv", 1, 1)
		if left, readErr := os.ReadDir(parent); err == nil || len(left) > 0 || readErr != nil {
			t.Errorf("%s: %v; %v is left, %v", dir, err, left, readErr)
		}
	}
}

// Each backup of a directory that is being written has all entries that were durable when it began.
func TestBackupWhileWriting(t *testing.T) {
	dir := t.TempDir()
	j, _, err := Open(dir, "kv#1")
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	written := make(chan uint64, 1)
	go func() {
		defer close(written)
		for index := uint64(1); index <= 100; index++ {
			entry := replication.Entry{Epoch: 1, Kind: replication.Commands, Body: make([]byte, 20_000)}
			if err := j.Write([]replication.Write{{Head: replication.Head{Counts: true}, First: index, Entries: []replication.Entry{entry}}}); err != nil {
				t.Error(err)
				return
			}
			select {
			case written <- index:
			default:
			}
		}
	}()
	for index := range written {
		var b bytes.Buffer
		if err := BackUpDirectory(&b, dir); err != nil {
			t.Error(err)
		} else if _, s, err := ReadBackup(&b); err != nil || uint64(len(s.Log)) < index {
			t.Errorf("%d entries, want %d: %v", len(s.Log), index, err)
		}
	}
}

func FuzzReadBackup(f *testing.F) {
	good, _ := sampleBackup(f)
	f.Add(good)
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, s, err := ReadBackup(bytes.NewReader(b)); err == nil {
			if _, last, _ := s.End(); last != s.Snapshot.Index+uint64(len(s.Log)) {
				t.Errorf("the log ends at %d: %+v", last, s)
			}
		}
	})
}
