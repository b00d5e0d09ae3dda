package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

func shortSpans(t *testing.T, bytes int) {
	before := spanBytes
	spanBytes = bytes
	t.Cleanup(func() { spanBytes = before })
}

func TestAnyPartOfTheLogCanBeRead(t *testing.T) {
	shortSpans(t, 150)
	inTrail := 0
	for seed := range uint64(30) {
		w, known := newWorld(t, seed), map[uint64]replication.Entry{}
		w.trail = 400
		for step := range 100 {
			if step%25 == 0 {
				testenv.Must(t, w.open())
			}
			var err error
			w.want, err = w.next()
			testenv.Must(t, err)
			last := w.want.Snapshot.Index
			for _, e := range w.want.Log {
				last++
				known[last] = e
			}
			l := replication.Load{After: w.j.Start() + w.r.Uint64N(last-w.j.Start()+1)}
			l.Last = l.After + w.r.Uint64N(last-l.After+1)
			var got, want replication.Stored
			for i := l.After; i < l.Last; i++ {
				want.Log = append(want.Log, known[i+1])
			}
			if got.Log, err = w.j.ReadEntries(l, math.MaxInt); err != nil || !equal(got, want) {
				t.Fatalf("seed %d: %+v are %v, %v; want %v", seed, l, got.Log, err, want.Log)
			}
			if l.After < w.want.Snapshot.Index {
				inTrail++
			}
		}
	}
	if inTrail == 0 {
		t.Error("no entry before a snapshot was kept")
	}
}

// longLog returns a directory with 40 committed entries in several files. Entry 3 makes processor 7 the only voter.
func longLog(t *testing.T, snapshots ...replication.SnapshotInfo) (dir string) {
	newWorld(t, 0) // for its short files
	shortSpans(t, 150)
	dir = t.TempDir()
	j := mustOpen(t, dir, replication.Stored{})
	defer j.Close()
	for i := uint64(1); i <= 40; i++ {
		e := []replication.Entry{{Epoch: 1 + i/10, Kind: replication.Commands, Body: make([]byte, 50)}}
		if i == 3 {
			e[0].Kind, e[0].Body = replication.Voters, []byte{1, 7}
		}
		testenv.Must(t, j.Write([]replication.Write{{Committed: i, First: i, Entries: e}}))
	}
	j.TrailBytes = math.MaxInt
	for _, s := range snapshots {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, snapshotName(s.Index)), nil, 0o600))
		testenv.Must(t, j.Compact(s))
	}
	return dir
}

func TestOpenDoesNotReadOldFiles(t *testing.T) {
	dir := longLog(t)
	name := filepath.Join(dir, "log-1")
	b, err := os.ReadFile(name)
	testenv.Must(t, err)
	clear(b[100:])
	testenv.Must(t, os.WriteFile(name, b, 0o600))

	j, s, err := Open(t.Context(), dir, "service")
	testenv.Must(t, err)
	defer j.Close()
	if epoch, last, voters := s.End(); epoch != 5 || last != 40 || !slices.Equal(voters, []uint32{7}) || s.Log != nil {
		t.Errorf("the log ends at %d in epoch %d with the voters %v; %d are in memory", last, epoch, voters, len(s.Log))
	}
	testenv.Must(t, j.CheckEntries(t.Context(), 20))
	if err := j.CheckEntries(t.Context(), 0); err == nil || !strings.Contains(err.Error(), "log-1 is damaged") {
		t.Errorf("a start that needs the damaged entries gets %v", err)
	}
}

func TestOpenEntriesOutliveASnapshot(t *testing.T) {
	j, _, err := Open(t.Context(), longLog(t), "service")
	testenv.Must(t, err)
	defer j.Close()
	e, err := j.OpenEntries(0, 40)
	testenv.Must(t, err)
	defer e.Close()
	testenv.Must(t, j.Compact(replication.SnapshotInfo{Index: 39, Epoch: 4}))
	if _, err := j.OpenEntries(0, 40); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("opening replaced entries: %v", err)
	}
	if entries, err := e.Next(); len(entries) != 40 {
		t.Fatalf("%d entries, %v", len(entries), err)
	}
}

func TestDamageMattersOnlyInFilesThatTheSnapshotDoesNotCover(t *testing.T) {
	for name, harm := range map[string]func([]byte) []byte{
		"preamble":  func(b []byte) []byte { b[0]++; return b },
		"header":    func(b []byte) []byte { b[preambleBytes+frameBytes]++; return b },
		"record":    func(b []byte) []byte { b[len(b)/2]++; return b },
		"truncated": func(b []byte) []byte { return b[:len(b)-1] },
	} {
		for _, span := range []int{150, 5000} { // Open reads all of a file that is shorter than a span
			for file, covered := range map[string]bool{"log-1": true, "log-2": true, "log-4": false} {
				t.Run(fmt.Sprint(name, "/", span, "/", file), func(t *testing.T) {
					dir := damagedLog(t, 20, file, harm)
					shortSpans(t, span)
					if _, s, err := Read(dir); (err == nil) != covered || covered && len(s.Log) != 20 {
						t.Errorf("Read returns %d entries, %v", len(s.Log), err)
					}
					j, _, err := Open(t.Context(), dir, "service")
					if err == nil {
						err = errors.Join(j.CheckEntries(t.Context(), 20), j.Close())
					}
					if (err == nil) != covered || !covered && !strings.Contains(err.Error(), file+" is") &&
						!strings.Contains(err.Error(), file+": ") {
						t.Errorf("the start gets %v", err)
					}
					if _, err := os.Stat(filepath.Join(dir, file)); (err != nil) != covered {
						t.Errorf("Stat returns %v", err)
					}
				})
			}
		}
	}
}

func TestReadSkipsRecordsBeforeTheSnapshot(t *testing.T) {
	dir := damagedLog(t, 6, "log-1", func(b []byte) []byte { b[100]++; return b })
	if _, s, err := Read(dir); len(s.Log) != 34 {
		t.Errorf("Read returns %d entries, %v", len(s.Log), err)
	}
}

// damagedLog returns a longLog that has kept all its files after a snapshot, and in which harm has changed one.
func damagedLog(t *testing.T, snapshot uint64, file string, harm func([]byte) []byte) (dir string) {
	dir = longLog(t, replication.SnapshotInfo{Index: snapshot, Epoch: 1 + snapshot/10})
	b, err := os.ReadFile(filepath.Join(dir, file))
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(filepath.Join(dir, file), harm(b), 0o600))
	return dir
}

// A machine need not write the same bytes twice, so a snapshot that replaces a damaged one can have another checksum.
func TestRewrittenSnapshotReplacesTheOriginal(t *testing.T) {
	rewritten := replication.SnapshotInfo{Index: 20, Epoch: 3, Sum: 2}
	dir := longLog(t, replication.SnapshotInfo{Index: 20, Epoch: 3, Sum: 1}, rewritten)
	j, s, err := Open(t.Context(), dir, "service")
	testenv.Must(t, err)
	defer j.Close()
	if _, last, _ := s.End(); s.Snapshot.Sum != rewritten.Sum || last != 40 {
		t.Errorf("the snapshot is %+v, and the log ends at %d", s.Snapshot, last)
	}
	testenv.Must(t, j.CheckEntries(t.Context(), 20))
}
