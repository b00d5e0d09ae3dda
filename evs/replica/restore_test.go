package replica_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// backup returns a backup that has all commands so far.
func (s *fragileService) backup() []byte {
	var b bytes.Buffer
	testenv.Must(s.T, s.replicas[1].Backup(s.Context(), &b))
	return b.Bytes()
}

// restore fills a new directory for a replica that does not run.
func (s *fragileService) restore(backup []byte, id int) {
	s.dirs[id] = s.TempDir()
	testenv.Must(s.T, replica.RestoreBackup(bytes.NewReader(backup), s.dirs[id], "counters", evs.ProcessorID(id)))
}

// restoreAll restores at 1, and starts the others with empty directories.
func (s *fragileService) restoreAll() {
	backup := s.backup()
	s.stop(1, 2, 3)
	s.restore(backup, 1)
	s.dirs[2], s.dirs[3] = s.TempDir(), s.TempDir()
	s.start(1, 2, 3)
}

func (s *fragileService) wantRestored(list ...int) {
	s.Helper()
	for _, id := range list {
		wantWaiting(s.T, s.replicas[id], "stampede replica voters counters")
		if status := s.replicas[id].Status(); !status.Restored {
			s.Fatalf("replica %d has the status %+v", id, status)
		}
	}
}

func TestRestoredServiceWaitsForItsVoters(t *testing.T) {
	testenv.NotShort(t)
	for name, set := range map[string]func(context.Context, *replica.Replica) error{
		"set three": func(ctx context.Context, r *replica.Replica) error { return r.SetVoters(ctx, 1, 2, 3) },
		"set one":   func(ctx context.Context, r *replica.Replica) error { return r.SetVoters(ctx, 1) },
		"add two":   func(ctx context.Context, r *replica.Replica) error { return r.ChangeVoters(ctx, ids{2, 3}, nil) },
		"add one":   func(ctx context.Context, r *replica.Replica) error { return r.ChangeVoters(ctx, ids{1}, nil) },
	} {
		for at := 1; at <= 2; at++ {
			withFragileService(t, func(s *fragileService) {
				s.restoreAll()
				s.wantRestored(1, 2, 3)
				s.kill(1, 2, 3)
				s.start(1, 2, 3)
				epoch := s.replicas[1].Status().Epoch
				s.wantRestored(1, 2, 3)
				if now := s.replicas[1].Status().Epoch; now != epoch {
					s.Errorf("the waiting replicas have gone from epoch %d to %d", epoch, now)
				}
				ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
				defer cancel()
				if err := set(ctx, s.replicas[at]); err != nil {
					s.Fatalf("%s at %d: %v", name, at, err)
				}
				s.count(3, 1)
				s.kill(1, 2, 3)
				s.start(1, 2, 3)
				s.count(2, 1)
			})
		}
	}
}

func TestRefusedChangeLeavesARestoredServiceWaiting(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		s.restoreAll()
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		if err := s.replicas[1].ChangeVoters(ctx, ids{2, 9}, nil); err == nil || !strings.Contains(err.Error(), "processor 9") {
			s.Errorf("ChangeVoters: %v, want it to refuse processor 9", err)
		}
		s.wantRestored(1, 2)
	})
}

func TestRestoreAtOneHostLeavesTheMajorityAlone(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		backup := s.backup()
		s.count(1, 5)
		s.stop(1)
		s.restore(backup, 1)
		s.open(1, nil)
		for range 20 {
			time.Sleep(500 * time.Millisecond)
			if problem := s.replicas[2].Status().Problem; problem != "" {
				s.Fatal("the majority is disturbed: ", problem)
			}
			s.count(2, 1)
		}
		if _, err := s.replicas[1].Do(s.Context(), []byte("apples")); !errors.Is(err, replica.ErrConflict) {
			s.Errorf("the restored replica: %v, want %v", err, replica.ErrConflict)
		}
	})
}

func TestRestoresAtTwoHostsLeaveOneHistory(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		backup := s.backup()
		s.stop(1, 2, 3)
		s.restore(backup, 1)
		s.restore(backup, 2)
		s.dirs[3] = s.TempDir()
		s.start(1, 3)
		s.start(2)
		s.wantRestored(1, 2, 3)
		testenv.Must(s.T, s.replicas[1].SetVoters(s.Context(), 1, 2, 3))
		s.count(3, 1)
		if _, err := s.replicas[2].Do(s.Context(), []byte("apples")); !errors.Is(err, replica.ErrConflict) {
			s.Errorf("the other restored replica: %v, want %v", err, replica.ErrConflict)
		}
	})
}

func TestBackupOfOneVoterNeedsNoFurtherStep(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		testenv.Must(s.T, s.replicas[1].SetVoters(s.Context(), 1))
		s.restoreAll()
		s.count(2, 1)
	})
}

// Such a restore answers at once, so it cannot be told from one that is meant.
func TestBackupOfOneVoterOnlyPausesAMajority(t *testing.T) {
	withFragileService(t, func(s *fragileService) {
		testenv.Must(s.T, s.replicas[1].SetVoters(s.Context(), 1))
		backup := s.backup()
		testenv.Must(s.T, s.replicas[1].SetVoters(s.Context(), 1, 2, 3))
		s.count(1, 5)
		s.stop(1)
		s.restore(backup, 1)
		s.start(1)
		wantWaiting(s.T, s.replicas[1], "split brain")
		s.stop(1)
		s.count(2, 1)
	})
}
