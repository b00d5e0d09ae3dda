package journal

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// readSource returns the bodies of the entries at a path, as far as they can be read.
func readSource(t *testing.T, path string) (bodies string, torn bool, err error) {
	s, err := OpenSource(path)
	if err != nil {
		return "", false, err
	}
	defer s.Close()
	if err := s.Check(t.Context()); err != nil {
		return "", false, err
	}
	next := s.Snapshot.Index + 1
	err = s.Entries(func(first uint64, list []replication.Entry) error {
		if first != next {
			t.Errorf("entry %d follows entry %d", first, next-1)
		}
		next += uint64(len(list))
		for _, e := range list {
			if e.Kind == replication.Commands {
				bodies += string(e.Body)
			}
		}
		return nil
	})
	if err == nil && next != s.Last+1 {
		t.Errorf("the entries end at %d, want %d", next-1, s.Last)
	}
	return bodies, s.IsTorn(), err
}

func TestRestoreEndsAtAnyEntryOfTheBackup(t *testing.T) {
	backup, _ := sampleBackup(t)
	for until, want := range map[uint64]string{4: "cannot go back", 5: "", 6: "a", 7: "ab", 8: "ends at entry 7"} {
		dir := t.TempDir()
		if _, err := RestoreUntil(bytes.NewReader(backup), dir, "kv", 1, 1, until); err != nil {
			if left, _ := os.ReadDir(dir); len(want) < 3 || !strings.Contains(err.Error(), want) || len(left) > 0 {
				t.Errorf("until entry %d: %v; %v is left", until, err, left)
			}
		} else if got, _, err := readSource(t, dir); got != want || err != nil {
			t.Errorf("until entry %d, the log has %q, want %q: %v", until, got, want, err)
		}
	}
}

func TestReaderIsToldOfABrokenLastRecord(t *testing.T) {
	dir := t.TempDir()
	j, _, err := Open(t.Context(), dir, "kv#1")
	testenv.Must(t, err)
	var start int64 // of the last record
	for i, body := range []string{"first", "second"} {
		start = j.offset
		entries := []replication.Entry{{Epoch: 1, Kind: replication.Commands, Body: []byte(body)}}
		testenv.Must(t, j.Write([]replication.Write{{Lineage: 7, First: uint64(i + 1), Entries: entries}}))
	}
	log, err := os.ReadFile(filepath.Join(dir, "log-1"))
	testenv.Must(t, err)
	testenv.Must(t, j.Close())
	for offset, isDamage := range map[int64]bool{start: true, start + frameBytes: false} { // No power failure changes the mark.
		crashed := t.TempDir()
		broken := bytes.Clone(log)
		broken[offset] ^= 1
		testenv.Must(t, os.WriteFile(filepath.Join(crashed, "log-1"), broken, 0o600))
		got, torn, err := readSource(t, crashed)
		if got != "first" || !torn || (err != nil) != isDamage || isDamage && !strings.Contains(err.Error(), "log-1 is damaged") {
			t.Errorf("byte %d: the log has %q, torn is %v: %v", offset, got, torn, err)
		}
	}
}

func FuzzSource(f *testing.F) {
	good, _ := sampleBackup(f)
	f.Add(good)
	f.Add([]byte(nohupNotice + string(good) + sampleSummary))
	path := filepath.Join(f.TempDir(), "backup")
	f.Fuzz(func(t *testing.T, b []byte) {
		testenv.Must(t, os.WriteFile(path, b, 0o600))
		_, _, err := readSource(t, path)
		if _, want := CheckBackup(bytes.NewReader(b)); (err == nil) != (want == nil) {
			t.Errorf("reading gives %v, and the check %v", err, want)
		}
	})
}
