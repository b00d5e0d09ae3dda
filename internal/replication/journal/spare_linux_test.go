package journal

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// spareTest is a journal in a real directory, in which three entries fill a log file.
type spareTest struct {
	*testing.T
	j    *Journal
	want replication.Stored
}

func newSpareTest(t *testing.T) *spareTest {
	set(t, &fileBytes, 3000)
	set(t, &longRecord, 0)
	s := &spareTest{T: t, j: mustOpen(t, t.TempDir(), replication.Stored{})}
	t.Cleanup(func() { s.j.Close() })
	s.write(10)
	skipWithoutLeases(t, s.j.current.(osFile).File)
	return s
}

func (s *spareTest) path(name string) string { return filepath.Join(s.j.path, name) }

func (s *spareTest) write(entries int) {
	for range entries {
		index := s.j.state.last + 1
		e := replication.Entry{Epoch: 1, Kind: replication.Commands, Body: bytes.Repeat([]byte{byte(index)}, 1000)}
		testenv.Must(s, s.j.Write([]replication.Write{{First: index, Entries: []replication.Entry{e}}}))
		s.want.Log = append(s.want.Log, e)
	}
}

// compact replaces all entries by a snapshot.
func (s *spareTest) compact() {
	s.want = replication.Stored{Snapshot: replication.SnapshotInfo{Index: s.j.state.last, Epoch: 1, Voters: []uint32{1}}}
	w, err := s.j.CreateSnapshot(s.j.state.last)
	testenv.Must(s, err)
	testenv.Must(s, w.Finish())
	testenv.Must(s, s.j.Compact(s.want.Snapshot))
}

// wantSpares checks the number of spares in a directory, and returns their paths.
func (s *spareTest) wantSpares(dir string, want int) []string {
	s.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, sparePrefix+"*"))
	if err != nil || len(paths) != want {
		s.Fatalf("the spares are %q (%v), want %d", paths, err, want)
	}
	return paths
}

func TestSpareIsReusedWithoutItsOldRecords(t *testing.T) {
	s := newSpareTest(t)
	s.compact()
	spare, err := os.Stat(s.wantSpares(s.j.path, maxSpares)[0])
	testenv.Must(t, err)
	s.write(3)
	current, err := os.Stat(s.path("log-5"))
	testenv.Must(t, err)
	if !os.SameFile(spare, current) || current.Size() <= s.j.offset {
		t.Error("the spare was not reused with its contents")
	}
	crashed := t.TempDir()
	testenv.Must(t, os.CopyFS(crashed, os.DirFS(s.j.path)))
	defer mustOpen(t, crashed, s.want).Close()
	s.wantSpares(crashed, 0)
	testenv.Must(t, s.j.Close())
	s.wantSpares(s.j.path, 0)
}

func TestLogFileWithAReaderOrLinkIsNotReused(t *testing.T) {
	s := newSpareTest(t)
	read := func(name string) []byte {
		b, err := os.ReadFile(s.path(name))
		testenv.Must(t, err)
		return b
	}
	first, second := read("log-1"), read("log-2")
	testenv.Must(t, os.Link(s.path("log-1"), s.path("copy")))
	reader, err := os.Open(s.path("log-2"))
	testenv.Must(t, err)
	defer reader.Close()
	s.compact()
	s.wantSpares(s.j.path, 1)
	s.write(10)
	if !bytes.Equal(read("copy"), first) {
		t.Error("the linked file has changed")
	}
	if b, err := io.ReadAll(reader); err != nil || !bytes.Equal(b, second) {
		t.Errorf("the open file has changed (%v)", err)
	}
}

// An operator moves files off a full disk and leaves symbolic links, or makes a copy with hard links.
func TestLinkedFileIsNeverWritten(t *testing.T) {
	symlink := func(path, other string) error { return errors.Join(os.Rename(path, other), os.Symlink(other, path)) }
	for kind, link := range map[string]func(path, other string) error{"symbolic": symlink, "hard": os.Link} {
		for _, name := range []string{"log-1", "spare-log-1.new", "log-5.new"} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				s := newSpareTest(t)
				switch name {
				case "spare-log-1.new":
					s.compact()
				case "log-5.new":
					testenv.Must(t, os.WriteFile(s.path(name), []byte("incomplete"), 0o600))
				}
				other := filepath.Join(t.TempDir(), "other")
				before, err := os.ReadFile(s.path(name))
				testenv.Must(t, errors.Join(err, link(s.path(name), other)))
				if name == "log-1" {
					s.compact()
				}
				s.write(10)
				testenv.Must(t, s.j.Close())
				if after, err := os.ReadFile(other); !bytes.Equal(after, before) {
					t.Errorf("the file has changed (%v)", err)
				}
				if _, err := os.Lstat(s.path(name)); err == nil {
					t.Error("the link is still there")
				}
				testenv.Must(t, os.Remove(other))
				mustOpen(t, s.j.path, s.want).Close()
			})
		}
	}
}

func TestSparesMayBeRemoved(t *testing.T) {
	s := newSpareTest(t)
	s.compact()
	testenv.Must(t, os.Remove(s.wantSpares(s.j.path, maxSpares)[0]))
	s.write(3)
	testenv.Must(t, s.j.Check())

	set(t, &longRecord, 1<<20) // now the records count as short
	s.compact()
	s.wantSpares(s.j.path, 0)
}

func TestLogFileOfUnusualLengthIsNotReused(t *testing.T) {
	for _, usual := range []int64{2000, 10_000} {
		s := newSpareTest(t)
		set(t, &fileBytes, usual)
		s.compact()
		s.wantSpares(s.j.path, 0)
	}
}

// A running replica cuts off the rest of a spare when it ends the file.
func TestReaderEndsWhereTheFileWasCut(t *testing.T) {
	s := newSpareTest(t)
	s.compact()
	s.write(3)
	for _, rest := range []int64{2 * frameBytes, 0} {
		r, _, err := openReader(s.j.disk, logFile{number: 5})
		testenv.Must(t, err)
		defer r.file.Close()
		testenv.Must(t, s.j.current.Truncate(s.j.offset+rest))
		for _, want := range []int{1, 0} {
			if writes, err := r.next(); err != nil || len(writes) != want {
				t.Errorf("with %d bytes after the record: %d writes (%v), want %d", rest, len(writes), err, want)
			}
		}
	}
}
