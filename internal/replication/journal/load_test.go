package journal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// The worlds also drop entries, so a file can be unneeded although it ends after the snapshot.
func TestDamagedFileFailsAStartOnlyIfItIsNeeded(t *testing.T) {
	beyondSnapshot := 0
	for seed := range uint64(100) {
		w := newWorld(t, seed)
		for range 30 {
			var err error
			w.want, err = w.next()
			testenv.Must(t, err)
			snapshot := w.want.Snapshot.Index
			spans := w.j.index.between(snapshot, w.j.state.last)
			for i, f := range w.j.files[:len(w.j.files)-1] {
				d := w.disk.restart(func() bool { return true })
				d.names[f.name()].data[preambleBytes+frameBytes+30] ^= 1
				_, got, err := open(t.Context(), d, "dir", "service")
				needed := snapshot == 0 || len(spans) > 0 && spans[0].file <= f.number
				if needed && !strings.Contains(fmt.Sprint(err), "is damaged") || !needed && (err != nil || !equal(got, w.want)) {
					t.Fatalf("seed %d, %s, needed: %v: %v", seed, f.name(), needed, err)
				}
				if !needed && w.j.files[i+1].last > snapshot {
					beyondSnapshot++
				}
			}
		}
	}
	if beyondSnapshot == 0 {
		t.Error("no unneeded file has ended after the snapshot")
	}
}

func TestCloseSealsOnlyAFileWithRecords(t *testing.T) {
	dir := t.TempDir()
	want := replication.Stored{Lineage: 1}
	j := mustOpen(t, dir, replication.Stored{})
	testenv.Must(t, j.Write([]replication.Write{{Head: want.Head}}))
	testenv.Must(t, j.Close())
	testenv.Must(t, mustOpen(t, dir, want).Close())
	names, _ := filepath.Glob(filepath.Join(dir, "log-*"))
	if last := filepath.Base(names[len(names)-1]); last != "log-3" {
		t.Fatalf("two starts and one seal have left %v", names)
	}
	last := names[len(names)-1]
	data, err := os.ReadFile(last)
	testenv.Must(t, err)
	for length := range len(data) - markBytes { // Although it has no seal, damage to the last header is noticed.
		testenv.Must(t, os.WriteFile(last, data[:length], 0o600))
		expect(t, dir, "service", "log-3")
	}
}
