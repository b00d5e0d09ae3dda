package replica

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// wantArchiveProblem checks the status and the metric of a replica that is ready. part is empty if there is no problem.
func (s *chains) wantArchiveProblem(id int, part string) {
	s.Helper()
	status := s.at(id).Status()
	if status.Problem != "" || !strings.Contains(status.ArchiveProblem, part) || part == "" && status.ArchiveProblem != "" {
		s.Errorf("replica %d has the problems %q and %q, want %q", id, status.Problem, status.ArchiveProblem, part)
	}
	var page strings.Builder
	testenv.Must(s.T, WriteMetrics(&page, s.at(id)))
	_, sample, _ := strings.Cut(page.String(), "\nstampede_replica_archive_blocked{")
	sample, _, _ = strings.Cut(sample, "\n")
	if strings.HasSuffix(sample, " 1") != (part != "") {
		s.Errorf("the metric is %q", sample)
	}
}

func TestFullArchiveLosesNothing(t *testing.T) {
	withChains(t, func(s *chains) { s.options.ArchiveBytes = 5000 }, func(s *chains) {
		s.fill(1, 6)
		files := len(s.backups(1))
		s.crash(1)
		s.start(1)
		s.fill(1, 3)
		s.wantArchiveProblem(1, "has reached its limit")
		if stats := s.at(2).Stats(); len(s.backups(1)) != files || stats.LogBytes < 4*stats.PlannedLogBytes {
			s.Errorf("%d files have become %d; the log has %d of %d bytes", files, len(s.backups(1)), stats.LogBytes, stats.PlannedLogBytes)
		}
		if n := s.logged(s.archive(2)); n != 1 {
			s.Errorf("replica 2 has warned %d times", n)
		}
		moved := filepath.Join(s.root, "moved")
		testenv.Must(s.T, os.Mkdir(moved, 0o700))
		for _, f := range s.backups(1) {
			if info, err := os.Stat(f); err != nil || info.Mode()&0o077 != 0 {
				s.Errorf("%s is not private: %v", f, err)
			}
			testenv.Must(s.T, os.Rename(f, filepath.Join(moved, filepath.Base(f))))
		}
		time.Sleep(archiveRetry + time.Second)
		if len(s.backups(1)) == 0 {
			s.Error("the archive does not resume")
		}
		s.wantReplay(moved, s.archive(1), s.dir(1))
		s.wantReplay(s.archive(2), s.dir(2))
	})
}

func TestArchiveOnALostVolumeIsNotMadeAgain(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		testenv.Must(s.T, os.Rename(s.archive(1), s.root+"/away"))
		s.fill(1, 3)
		s.wantArchiveProblem(1, "no such file")
		leftover := s.root + "/away/.chain-1-00000000000000ff.new"
		testenv.Must(s.T, os.WriteFile(leftover, nil, 0o600))
		testenv.Must(s.T, os.Rename(s.root+"/away", s.archive(1)))
		testenv.Must(s.T, s.at(1).Snapshot(s.within(time.Minute)))
		s.wantArchiveProblem(1, "")
		s.wantReplay(s.archive(1), s.dir(1))
		s.crash(1)
		if left, _ := filepath.Glob(s.archive(1) + "/.*"); len(left) > 0 {
			s.Errorf("incomplete files remain: %q", left)
		}
	})
}

// hangingArchives has a channel for each directory in which writes wait for it.
var hangingArchives sync.Map

func init() {
	writeArchiveFile = func(f *os.File, b []byte) (int, error) {
		if release, ok := hangingArchives.Load(filepath.Dir(f.Name())); ok {
			<-release.(chan struct{})
		}
		return f.Write(b)
	}
}

func TestHangingArchiveShowsAndDelaysNothing(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		release := make(chan struct{})
		hangingArchives.Store(s.archive(1), release)
		defer hangingArchives.Delete(s.archive(1))
		defer close(release)
		s.fill(1, 2)
		time.Sleep(archiveHang)
		s.wantArchiveProblem(1, "has taken more than")
		began := time.Now()
		s.do(1, "meanwhile")
		if d := time.Since(began); d > 10*time.Millisecond {
			s.Errorf("a command takes %v of simulated time", d)
		}
		s.crash(1) // This must not wait for the archive.
		hangingArchives.Delete(s.archive(1))
		s.start(1)
		s.fill(1, 2)
		s.wantArchiveProblem(1, "")
		s.wantReplay(s.archive(1), s.dir(1))
	})
}

func TestOnlyADamagedLogIsGivenUp(t *testing.T) {
	for name, limit := range map[string]int64{"archive with room": 1 << 30, "full archive": 1} {
		t.Run(name, func(t *testing.T) {
			withChains(t, func(s *chains) {
				s.options.ArchiveBytes = limit
				s.options.LogBytes = 0
			}, func(s *chains) {
				testenv.Must(s.T, s.at(1).Snapshot(s.within(time.Minute)))
				s.do(1, "second")
				snapshots, _ := filepath.Glob(s.dir(1) + "/snapshot-*[0-9]")
				for _, path := range snapshots {
					testenv.Must(s.T, os.WriteFile(path, []byte("damage"), 0o600))
				}
				var backup bytes.Buffer
				testenv.Must(s.T, s.at(1).Backup(s.within(time.Minute), &backup))
				if s.logged("this archive gets a gap") == 0 {
					s.Error("the gap is not logged")
				}
				s.wantReplay(s.everything()...)
			})
		})
	}
}

func TestArchiveOptionsAreChecked(t *testing.T) {
	for want, o := range map[string]Options{
		"needs Options.Dir":          {Archive: "a", ArchiveBytes: 1, InMemory: true},
		"needs Options.ArchiveBytes": {Archive: "a", Dir: "d"},
		"a directory of its own":     {Archive: "./d/", ArchiveBytes: 1, Dir: "d"},
	} {
		wantError(t, new(archive).init(&o), want)
	}
}

func TestDirectoryShowsWhetherItsReplicaIsReady(t *testing.T) {
	withChains(t, nil, func(s *chains) {
		want := func(presence journal.Presence) {
			s.Helper()
			if got := journal.PresenceIn(s.dir(1)); got != presence {
				s.Errorf("the presence is %d, want %d", got, presence)
			}
		}
		want(journal.Ready)
		s.cluster.Partition(1)
		time.Sleep(3 * time.Second)
		want(journal.Unready)
		s.cluster.Heal()
		s.do(1, "again")
		time.Sleep(time.Second)
		want(journal.Ready)
		s.crash(1)
		want(journal.Stopped)
	})
}
