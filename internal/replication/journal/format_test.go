package journal

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"stampede/internal/replication"
)

// formatOf returns the highest format of the log files in a directory. Release 0.2.0 and older refuse all but the first.
func formatOf(t *testing.T, dir string) uint32 {
	c, err := load(context.Background(), &directory{path: dir})
	if err != nil {
		t.Fatal(err)
	}
	return c.format
}

func TestSwitchBeginsTheSecondFormat(t *testing.T) {
	// A batch without commands; the mark of a note, its kind, the time, version 1, epoch 1, and the voter 1.
	body := append(make([]byte, replication.BatchOverhead), "\xff\xff\xff\xff\x0f\x02timetime\x01\x01\x01\x01"...)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, snapshot := range []bool{false, true} {
		dir := t.TempDir()
		j, _, err := Open(context.Background(), dir, "service")
		check(err)
		check(j.Write([]replication.Write{{First: 1, Entries: []replication.Entry{{Epoch: 1, Kind: replication.Commands, Body: body[:len(body)-1]}}}}))
		if f := formatOf(t, dir); f != plainFormat {
			t.Errorf("a log without a Switch has format %d", f)
		}
		w := replication.Write{First: 2, Entries: []replication.Entry{{Epoch: 1, Kind: replication.Commands, Body: body}}}
		if snapshot {
			s, err := j.CreateSnapshot(5)
			check(err)
			s.Write([]byte(replication.VersionMark))
			check(s.Finish())
			w = replication.Write{Snapshot: replication.SnapshotInfo{Index: 5, Epoch: 1}}
		}
		check(j.Write([]replication.Write{w}))
		check(j.Close())
		if f := formatOf(t, dir); f != versionedFormat {
			t.Errorf("with snapshot %v, the format is %d", snapshot, f)
		}

		// Release 0.2.0 writes the same in the first format. The next start changes it.
		name := filepath.Join(dir, "log-2")
		b, err := os.ReadFile(name)
		check(err)
		b[len(magic)] = plainFormat
		check(os.WriteFile(name, b, 0o600))
		j, _, err = Open(context.Background(), dir, "service")
		check(err)
		check(j.Close())
		if f := formatOf(t, dir); f != versionedFormat {
			t.Errorf("with snapshot %v, the format after release 0.2.0 is %d", snapshot, f)
		}
	}
}
