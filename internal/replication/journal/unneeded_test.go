package journal

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// completeFiles returns the names of the log files and snapshots.
func completeFiles(d *crashDisk) []string {
	names, _ := d.List()
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, incomplete) })
}

// removedByStart opens a disk, and returns the complete files that are gone afterwards.
func removedByStart(t *testing.T, d *crashDisk) (removed []string, err error) {
	before := completeFiles(d)
	_, _, err = open(t.Context(), d, "dir", "service")
	return slices.DeleteFunc(before, func(name string) bool { return d.names[name] != nil }), err
}

// A disk loses all writes to the newest log file, although they were synced, but keeps its name.
func TestReusedFileWithItsFormerRecordsIsRefused(t *testing.T) {
	for _, span := range []int{50, 5000} { // Open reads all of a file that is shorter than a span
		for entries := 6; entries < 12; entries++ { // the record of the snapshot takes each place in its file
			for snapshots := 1; snapshots <= 3; snapshots++ {
				s := newScript(t)
				shortSpans(t, span)
				for range snapshots {
					testenv.Must(t, s.write(entries))
					testenv.Must(t, s.compact())
				}
				for _, spare := range s.j.spares.names {
					reused := s.disk.names[spare]
					former := slices.Clone(reused.data)
					for s.j.current != reused {
						testenv.Must(t, s.write(1))
					}
					name := s.j.files[len(s.j.files)-1].name()
					d := powerCuts(s.disk)["names"]
					d.names[name].data = former
					removed, err := removedByStart(t, d)
					if len(removed) > 0 || !strings.Contains(fmt.Sprint(err), name+" has older records") {
						t.Errorf("span %d, %d times %d entries: the start removes %v, and returns %v", span, snapshots, entries, removed, err)
					}
				}
			}
		}
	}
}

func TestStartRemovesFilesOnlyIfTheirReplacementIsSound(t *testing.T) {
	const older = "log-1 log-2 snapshot-1"
	flip := func(name string, offset int) func(*crashDisk) {
		return func(d *crashDisk) { d.names[name].data[offset] ^= 1 }
	}
	for name, c := range map[string]struct {
		harm    func(*crashDisk)
		removed string
	}{
		"all is sound":     {func(*crashDisk) {}, older + " snapshot-14"},
		"missing snapshot": {func(d *crashDisk) { delete(d.names, "snapshot-7") }, ""},
		"damaged snapshot": {flip("snapshot-7", 0), ""},
		"damaged entry":    {flip("log-4", 400), older},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			shortSpans(t, 50)
			set(t, &longRecord, 1000) // no file is reused
			testenv.Must(t, s.write(1))
			testenv.Must(t, s.compact())
			testenv.Must(t, s.write(6))
			replaced := maps.Clone(s.disk.names)
			testenv.Must(t, s.compact())
			testenv.Must(t, s.write(8))
			for _, index := range []uint64{14, 99} { // nothing replaces the second, because the log ends before it
				_, err := s.save(index)
				testenv.Must(t, err)
			}
			maps.Copy(s.disk.names, replaced)
			c.harm(s.disk)
			if removed, err := removedByStart(t, s.disk); strings.Join(removed, " ") != c.removed {
				t.Errorf("the start removes %v (%v), want %q", removed, err, c.removed)
			}
		})
	}
}

// withLongSnapshot returns a script whose directory has a long snapshot, and the log file that this has replaced.
func withLongSnapshot(t *testing.T) *script {
	s := newScript(t)
	s.j.TrailBytes = 1 << 20
	testenv.Must(t, s.write(7))
	w, err := s.j.CreateSnapshot(7)
	testenv.Must(t, err)
	_, err = w.Write(make([]byte, fileBytes+1))
	testenv.Must(t, err)
	info := replication.SnapshotInfo{Index: 7}
	info.Bytes, info.Sum = w.Written()
	testenv.Must(t, w.Finish())
	testenv.Must(t, s.j.Compact(info))
	s.want = replication.Stored{Head: s.want.Head, Snapshot: info}
	return s
}

func TestLogFilesBeforeALongSnapshotWaitForTheNextOne(t *testing.T) {
	s := withLongSnapshot(t)
	testenv.Must(t, s.open())
	if s.disk.names["log-1"] == nil {
		t.Error("the start has removed log-1, so it has read the snapshot")
	}
	testenv.Must(t, s.write(1))
	testenv.Must(t, s.compact())
	if s.disk.names["log-1"] != nil {
		t.Error("the next snapshot has left log-1")
	}
}

// filledDisk is full until a file is removed.
type filledDisk struct {
	*crashDisk
	filler string
}

func (d filledDisk) Create(name string) (file, error) {
	if d.names[d.filler] != nil {
		return nil, syscall.ENOSPC
	}
	return d.crashDisk.Create(name)
}

func TestFullDiskStartsWithoutTheFilesThatWouldWait(t *testing.T) {
	for _, filler := range []string{"log-1", "snapshot-99"} {
		s := withLongSnapshot(t)
		if filler == "snapshot-99" {
			_, err := s.save(99)
			testenv.Must(t, err)
		}
		if _, _, err := open(t.Context(), filledDisk{s.disk, filler}, "dir", "service"); err != nil {
			t.Errorf("%s fills the disk: %v", filler, err)
		}
	}
}

func TestStartRemovesOnlyItsOwnIncompleteFiles(t *testing.T) {
	own := []string{"log-9.new", "spare-log-3.new", "snapshot-700-12.new"}
	others := []string{
		tokenName, ".new", "key.new", "kv.backup.1234.new", "kv-1.new", "log-.new", "log-01.new", "log-level.new",
		"log-1.gz.new", "log-1-2.new", "snapshot-7.new", "snapshot-2030-01.new", "snapshot-copy-1.new", "spare-key.new",
	}
	s := newScript(t)
	all := slices.Concat(own, others)
	for _, name := range all {
		_, err := s.disk.Create(name)
		testenv.Must(t, err)
	}
	testenv.Must(t, s.open())
	for _, name := range all {
		if removed := s.disk.names[name] == nil; removed != slices.Contains(own, name) {
			t.Errorf("%s is removed: %v", name, removed)
		}
	}
}
