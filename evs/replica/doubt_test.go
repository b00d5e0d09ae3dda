package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// fragileService has three voters, whose directories a test can damage or put back.
type fragileService struct {
	*testing.T
	cluster  *evstest.Cluster
	dirs     [4]string
	replicas [4]*replica.Replica
	logs     [4]strings.Builder // may be read while the replica is stopped
	answered int
}

func withFragileService(t *testing.T, f func(s *fragileService)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := &fragileService{T: t, cluster: c}
		for id := 1; id <= 3; id++ {
			s.dirs[id] = t.TempDir()
			s.open(id, ids{1, 2, 3})
		}
		defer s.stop(1, 2, 3)
		s.count(1, 1)
		f(s)
	})
}

func (s *fragileService) open(id int, voters ids) {
	o := replica.Options{Dir: s.dirs[id], Voters: voters, Logger: slog.New(slog.NewTextHandler(&s.logs[id], nil))}
	s.replicas[id] = openAt(s.T, s.cluster, evs.ProcessorID(id), o)
}

func (s *fragileService) start(list ...int) {
	for _, id := range list {
		s.open(id, nil)
	}
	time.Sleep(5 * time.Second)
}

func (s *fragileService) stop(list ...int) {
	for _, id := range list {
		s.replicas[id].Close()
	}
}

// count gives commands, and requires that none of the earlier ones is lost.
func (s *fragileService) count(at, commands int) {
	s.Helper()
	for range commands {
		s.answered++
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		got, err := s.replicas[at].Do(ctx, []byte("apples"))
		cancel()
		if string(got) != fmt.Sprint(s.answered) {
			s.Fatalf("command %d gets the result %q, %v", s.answered, got, err)
		}
	}
}

// copyOf returns a copy of the directory of a replica that runs.
func (s *fragileService) copyOf(id int) string {
	time.Sleep(1500 * time.Millisecond)
	dir := s.TempDir()
	testenv.Must(s.T, os.CopyFS(dir, os.DirFS(s.dirs[id])))
	return dir
}

// kill ends replicas, and leaves their logs unsealed.
func (s *fragileService) kill(list ...int) {
	for _, id := range list {
		s.dirs[id] = s.copyOf(id)
	}
	s.stop(list...)
}

// flipBit damages the last command in the log of a replica that has not restarted yet.
func (s *fragileService) flipBit(id int) {
	name := filepath.Join(s.dirs[id], "log-1")
	b, err := os.ReadFile(name)
	testenv.Must(s.T, err)
	b[bytes.LastIndex(b, []byte("apples"))] ^= 1
	testenv.Must(s.T, os.WriteFile(name, b, 0o600))
}

// wantWait requires that the status and the metrics of some replicas name the voter for which they wait.
func (s *fragileService) wantWait(awaited evs.ProcessorID, at ...int) {
	s.Helper()
	for _, id := range at {
		status := s.replicas[id].Status()
		if !slices.Equal(status.Awaited, ids{awaited}) || !strings.Contains(status.Problem, fmt.Sprintf("that only %d have", awaited)) {
			s.Fatalf("replica %d does not wait for %d: %+v", id, awaited, status)
		}
		var page strings.Builder
		testenv.Must(s.T, replica.WriteMetrics(&page, s.replicas[id]))
		sample := fmt.Sprintf(`stampede_replica_awaited_voter{service="counters",processor="%d",voter="%d"} 1`, id, awaited)
		if !strings.Contains(page.String(), sample) {
			s.Errorf("the metrics lack %s", sample)
		}
	}
}

func (s *fragileService) wantLogged(id int, parts ...string) {
	s.Helper()
	s.stop(id)
	for _, part := range parts {
		if !strings.Contains(s.logs[id].String(), part) {
			s.Errorf("the log of %d lacks %q:\n%s", id, part, &s.logs[id])
		}
	}
}

func TestVoterWithADamagedEndWaitsForTheOtherCopy(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.stop(3)
		s.count(1, 10)
		s.kill(1, 2)
		s.flipBit(1)
		s.start(1)
		s.stop(1) // The doubt must outlast a restart.
		s.start(1, 3)
		s.wantWait(2, 1, 3)
		s.start(2)
		s.count(3, 1)
		s.stop(2)
		s.count(1, 1)
		s.wantLogged(1, "may have lost its end", "that only 2 have", `msg="the replica counts again"`)
	})
}

func TestEmptyDirectoryStandsInForAnAwaitedVoter(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.stop(3)
		s.count(1, 10)
		s.kill(1)
		s.flipBit(1)
		s.start(1)
		s.wantWait(3, 1, 2)
		s.dirs[3] = s.TempDir()
		s.start(3)
		s.count(1, 1)
	})
}

func TestDoubtsAtAllVotersNeedNoOperator(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.count(1, 10)
		s.kill(1, 2, 3)
		for id := 1; id <= 3; id++ {
			s.flipBit(id)
		}
		s.answered-- // A command whose write is torn everywhere was never answered.
		s.start(1, 2, 3)
		s.count(1, 1)
	})
}

func TestSoleVoterWithADamagedEndNeedsAnOverride(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		testenv.Must(s.T, s.replicas[1].SetVoters(s.Context(), 1))
		s.stop(2, 3)
		s.count(1, 10)
		s.kill(1)
		s.flipBit(1)
		_, err := replica.Open(s.Context(), s.cluster.Handle(1), counters{}, replica.Options{Name: "counters", Dir: s.dirs[1]})
		if err == nil || !strings.Contains(err.Error(), "stampede replica override") {
			s.Fatalf("Open: %v, want it to name the way on", err)
		}
		testenv.Must(s.T, journal.Override(s.dirs[1], "counters", 1, 7))
		s.answered--
		s.start(1)
		s.count(1, 1)
	})
}

func TestTwoKilledVotersAreAMajority(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.count(1, 10)
		s.kill(1, 2, 3)
		s.start(1, 2)
		s.count(1, 1)
	})
}

func TestVoterWithAnEarlierDirectoryWaitsForTheOtherCopy(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		earlier := s.copyOf(1)
		s.count(1, 10)
		s.kill(3) // It has stored what it has seen, although it is not closed.
		s.count(1, 50)
		s.stop(1, 2)
		s.dirs[1] = earlier
		s.start(1, 3)
		s.wantWait(2, 1, 3)
		s.stop(1, 3)
		testenv.Must(s.T, os.Remove(filepath.Join(s.dirs[3], "witnessed"))) // The exposed voter remembers, too.
		s.start(1, 3)
		s.wantWait(2, 1, 3)
		s.start(2)
		s.count(3, 1)
		s.wantLogged(1, "the directory is older than it has been")
	})
}

// Voter 3 has never seen 1 further than its earlier directory, so only 2 can tell.
func TestEarlierDirectoryLosesNothingInAJointStart(t *testing.T) {
	testenv.OnRequest(t)
	for _, delay := range []time.Duration{0, time.Millisecond, 30 * time.Millisecond, 300 * time.Millisecond} {
		withFragileService(t, func(s *fragileService) {
			s.stop(3)
			earlier := s.copyOf(1)
			s.count(1, 50)
			s.kill(1, 2)
			s.dirs[1] = earlier
			s.open(1, nil)
			time.Sleep(5 * time.Second)
			s.open(3, nil)
			time.Sleep(delay)
			s.start(2)
			s.count(3, 1)
			s.wantLogged(1, "the directory is older than it has been")
		})
	}
}

func TestMajoritySufficesAgainAfterAllLogsWentBack(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		earlier := [4]string{1: s.copyOf(1), 2: s.copyOf(2), 3: s.copyOf(3)}
		s.count(1, 10)
		s.kill(1, 2, 3)
		for id := 1; id <= 3; id++ {
			testenv.Must(s.T, os.Rename(filepath.Join(s.dirs[id], "witnessed"), filepath.Join(earlier[id], "witnessed")))
		}
		s.dirs = earlier
		s.answered = 1
		s.start(1, 2, 3)
		s.stop(1, 2, 3)
		s.start(1, 2)
		s.count(1, 1)
	})
}
