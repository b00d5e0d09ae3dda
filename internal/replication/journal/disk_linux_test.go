package journal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// Each call of Stat would allocate its result. The one allocation is the path for statx.
func TestCheckAfterAWriteDoesNotCallStat(t *testing.T) {
	dir := t.TempDir()
	if _, ok := identify(dir); !ok {
		t.Skip("this system has no statx")
	}
	j := mustOpen(t, dir, replication.Stored{})
	defer j.Close()
	if n := testing.AllocsPerRun(100, func() { testenv.Must(t, j.checkLog()) }); n > 1 {
		t.Errorf("%v allocations for each check", n)
	}
}

func TestNextWriteFindsThatTheLogIsGone(t *testing.T) {
	for name, lose := range map[string]func(j *Journal, log string) error{
		"removed":         func(_ *Journal, log string) error { return os.Remove(log) },
		"directory moved": func(j *Journal, _ string) error { return os.Rename(j.path, j.path+".moved") },
		"replaced": func(_ *Journal, log string) error {
			testenv.Must(t, os.Remove(log))
			return os.WriteFile(log, nil, 0o600)
		},
		"replaced by the previous log": func(j *Journal, log string) error {
			testenv.Must(t, j.begin())
			return os.Rename(log, filepath.Join(j.path, "log-2"))
		},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		j := mustOpen(t, dir, replication.Stored{})
		write := func(index uint64) error {
			return j.Write([]replication.Write{{First: index, Entries: make([]replication.Entry, 1)}})
		}
		testenv.Must(t, write(1))
		testenv.Must(t, write(2))
		testenv.Must(t, lose(j, filepath.Join(dir, "log-1")))
		if err := write(3); err == nil || !strings.Contains(err.Error(), "removed or replaced") {
			t.Errorf("%s: the write returns %v", name, err)
		}
		j.Close()
	}
}
