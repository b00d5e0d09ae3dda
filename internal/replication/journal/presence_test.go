package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/testkit/testenv"
)

func TestReadinessCountsOnlyWhileItIsRepeated(t *testing.T) {
	dir := t.TempDir()
	want := func(presence Presence) {
		t.Helper()
		if got := PresenceIn(dir); got != presence {
			t.Errorf("the presence is %d, want %d", got, presence)
		}
	}
	want(Stopped)
	j, _, err := Open(t.Context(), dir, "kv#1")
	testenv.Must(t, err)
	want(Unready)
	j.SetReady(true)
	want(Ready)

	earlier := time.Now().Add(-readyTimeout) // as if the replica had been paused
	testenv.Must(t, os.Chtimes(filepath.Join(dir, lockName), earlier, earlier))
	j.disk.(*directory).marked = earlier
	want(Unready)
	j.SetReady(true)
	want(Ready)
	j.SetReady(false)
	want(Unready)
	testenv.Must(t, j.Close())
	want(Stopped)

	f, err := os.Open(filepath.Join(dir, lockName))
	testenv.Must(t, err)
	defer f.Close()
	testenv.Must(t, lock(f)) // as release 0.20.0 does
	want(Ready)
}

func TestLookAtTheLockDoesNotFailAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, err := os.Create(filepath.Join(dir, lockName))
		testenv.Must(t, err)
		testenv.Must(t, tryLock(f, false))
		time.AfterFunc(100*time.Millisecond, func() { f.Close() })
		d, err := openDirectory(dir)
		testenv.Must(t, err)
		defer d.Close()
		if _, err := openDirectory(dir); !errors.Is(err, errLocked) {
			t.Errorf("a second program gets %v", err)
		}
	})
}
