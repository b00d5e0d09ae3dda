//go:build unix

package journal

import (
	"os"
	"syscall"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// Root can change the directory of a service that runs as another user, and the service can still read it.
func TestFilesOfRoot(t *testing.T) {
	testenv.NeedRoot(t)
	dir := t.TempDir()
	mustOpen(t, dir, replication.Stored{}).Close()
	const user = 12345
	for _, name := range []string{"", "/lock", "/log-1"} {
		if err := os.Chown(dir+name, user, user); err != nil {
			t.Fatal(err)
		}
	}
	mustOpen(t, dir, replication.Stored{}).Close()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		info, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		if s := info.Sys().(*syscall.Stat_t); s.Uid != user || s.Gid != user {
			t.Errorf("%s belongs to user %d, group %d", f.Name(), s.Uid, s.Gid)
		}
	}
}
