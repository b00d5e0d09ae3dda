package replica

import (
	"os"
	"path/filepath"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// A crash while a snapshot is rewritten loses it. So a file that only cannot be opened for now must not count as lost.
func TestOnlyADamagedOrMissingSnapshotIsLost(t *testing.T) {
	for _, c := range []struct {
		name string
		make func(path string) error
		want bool
	}{
		{"damaged", func(path string) error { return os.WriteFile(path, []byte("x"), 0o600) }, true},
		{"missing", func(string) error { return nil }, true},
		{"refused", func(path string) error { return os.Symlink(path, path) }, false}, // ELOOP stands for EMFILE.
	} {
		dir := t.TempDir()
		j, _, err := journal.Open(t.Context(), dir, "service")
		testenv.Must(t, err)
		defer j.Close()
		testenv.Must(t, c.make(filepath.Join(dir, "snapshot-7")))
		m := machine{store: &store{Journal: j}}
		isLost, err := m.checkSnapshot(t.Context(), replication.SnapshotInfo{Index: 7, Bytes: 1}, func() {})
		if err == nil || isLost != c.want {
			t.Errorf("%s: lost: %v, error: %v", c.name, isLost, err)
		}
	}
}
