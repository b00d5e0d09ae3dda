package journal

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// skipWithoutLeases skips the test if f, which is open only once, cannot get a lease.
func skipWithoutLeases(t *testing.T, f *os.File) {
	t.Helper()
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		t.Skip("the file system has no leases: ", err)
	}
	unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
}

// A removed file is emptied only when nobody can read it any more: a backup may have it open, in any process, and an
// operator may have linked it.
func TestRemovedFileIsShortenedOnlyWhenNobodyReadsIt(t *testing.T) {
	const size = 3*reclaimBytes + 1
	synctest.Test(t, func(t *testing.T) {
		d, err := openDirectory(t.TempDir())
		testenv.Must(t, err)
		defer d.Close()
		path := func(name string) string { return filepath.Join(d.path, name) }
		// A descriptor with O_PATH shows the length of a file, and does not count as a reader.
		create := func(name string) (length func() int64) {
			testenv.Must(t, os.WriteFile(path(name), make([]byte, size), 0o600))
			f, err := os.OpenFile(path(name), unix.O_PATH, 0)
			testenv.Must(t, err)
			t.Cleanup(func() { f.Close() })
			return func() int64 {
				info, err := f.Stat()
				testenv.Must(t, err)
				return info.Size()
			}
		}
		alone, linked, read, abandoned := create("alone"), create("linked"), create("read"), create("abandoned")
		testenv.Must(t, os.Link(path("linked"), path("copy")))
		reader, err := os.Open(path("read"))
		testenv.Must(t, err)
		slowReader, err := os.Open(path("abandoned"))
		testenv.Must(t, err)
		defer slowReader.Close()
		skipWithoutLeases(t, reader)

		var r reclaimer
		defer r.close()
		r.remove(d, []string{"alone", "linked", "read", "abandoned"})
		if names, _ := d.List(); len(names) != 2 {
			t.Errorf("the directory has %v, want the copy and the lock", names)
		}
		time.Sleep(time.Second)
		if alone() != 0 || linked() != size || read() != size {
			t.Errorf("the lengths are %d alone, %d with a link, and %d with a reader", alone(), linked(), read())
		}
		reader.Close()
		<-r.latest.done // until readerTimeout
		if read() != 0 || abandoned() != size {
			t.Errorf("the lengths are %d after the reader has left, and %d while it stays", read(), abandoned())
		}
	})
}

// unsyncedDirectory cannot make a removal durable.
type unsyncedDirectory struct{ *directory }

func (unsyncedDirectory) Sync() error { return unix.EIO }

func TestFileIsNotShortenedBeforeItsRemovalIsDurable(t *testing.T) {
	d, err := openDirectory(t.TempDir())
	testenv.Must(t, err)
	defer d.Close()
	path := filepath.Join(d.path, "log-1")
	testenv.Must(t, os.WriteFile(path, []byte("data"), 0o600))
	f, err := os.OpenFile(path, unix.O_PATH, 0)
	testenv.Must(t, err)
	defer f.Close()

	var r reclaimer
	defer r.close()
	r.remove(unsyncedDirectory{d}, []string{"log-1"})
	<-r.latest.done
	info, err := f.Stat()
	testenv.Must(t, err)
	if info.Size() == 0 {
		t.Error("a power failure could bring back an empty log file")
	}
}

// The files of a removal are freed at once only when two later removals wait.
func TestAtMostTwoRemovalsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := openDirectory(t.TempDir())
		testenv.Must(t, err)
		defer d.Close()
		path := filepath.Join(d.path, "read")
		testenv.Must(t, os.WriteFile(path, []byte("data"), 0o600))
		reader, err := os.Open(path) // keeps the first removal waiting
		testenv.Must(t, err)
		defer reader.Close()
		skipWithoutLeases(t, reader)

		var r reclaimer
		defer r.close()
		r.remove(d, []string{"read"})
		first := r.latest
		for i, want := range []bool{false, true} {
			r.remove(d, nil)
			synctest.Wait()
			finished := false
			select {
			case <-first.done:
				finished = true
			default:
			}
			if finished != want {
				t.Errorf("with %d later removals, the first has finished: %v", i+1, finished)
			}
		}
	})
}
