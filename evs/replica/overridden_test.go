package replica_test

import (
	"strings"
	"testing"
	"time"

	"stampede/evs/replica"
	"stampede/internal/replication/journal"
	"stampede/internal/testkit/testenv"
)

// override goes on with replica 1 alone.
func (s *fragileService) override() {
	s.count(1, 10)
	s.wantOverridden(false)
	s.stop(1, 2, 3)
	testenv.Must(s.T, journal.Override(s.dirs[1], "counters", 1, 7))
	s.start(1)
	s.count(1, 1)
}

func (s *fragileService) wantOverridden(want bool) {
	s.Helper()
	time.Sleep(2 * time.Second)
	var page strings.Builder
	testenv.Must(s.T, replica.WriteMetrics(&page, s.replicas[1]))
	isSet := strings.Contains(page.String(), `stampede_replica_overridden{service="counters",processor="1"} 1`)
	if status := s.replicas[1].Status(); status.Overridden != want || isSet != want {
		s.Errorf("the metric says %t, want %t: %+v", isSet, want, status)
	}
}

func TestOverrideShowsUntilOneVoterIsConfirmed(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.override()
		s.wantOverridden(true)
		s.stop(1)
		s.start(1)
		s.wantOverridden(true)
		testenv.Must(s.T, s.replicas[1].SetVoters(s.Context(), 1))
		s.wantOverridden(false)
		s.stop(1)
		s.start(1)
		s.wantOverridden(false)
	})
}

func TestOverrideShowsUntilOtherReplicasVote(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.override()
		s.dirs[2], s.dirs[3] = s.TempDir(), s.TempDir()
		s.start(2, 3)
		s.count(2, 1)
		s.wantOverridden(true)
		testenv.Must(s.T, s.replicas[2].SetVoters(s.Context(), 1, 2, 3))
		s.wantOverridden(false)
		testenv.Must(s.T, s.replicas[2].SetVoters(s.Context(), 1))
		s.wantOverridden(false)
	})
}
