package journal

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

// script is a world whose steps the test chooses. Three entries fill a log file, and files are reused.
type script struct {
	world
	t       *testing.T
	pending replication.Stored // what the journal has if the last step takes effect
}

func newScript(t *testing.T) *script {
	set(t, &longRecord, 0)
	return &script{world: *newWorld(t, 0), t: t}
}

func (s *script) last() uint64 { return s.want.Snapshot.Index + uint64(len(s.want.Log)) }

// write writes committed entries, each in its own record.
func (s *script) write(entries int) error {
	for range entries {
		w := writeOf(s.last()+1, 200)
		w.Committed = w.First
		s.pending = s.want
		s.pending.Head = w.Head
		s.pending.Log = slices.Concat(s.want.Log, w.Entries)
		if err := s.j.Write([]replication.Write{w}); err != nil {
			return err
		}
		s.want = s.pending
	}
	return nil
}

// save completes a snapshot, which does not take effect yet.
func (s *script) save(index uint64) (replication.SnapshotInfo, error) {
	info := replication.SnapshotInfo{Index: index}
	w, err := s.j.CreateSnapshot(index)
	if err != nil {
		return info, err
	}
	if _, err := w.Write([]byte("state")); err != nil {
		return info, err
	}
	info.Bytes, info.Sum = w.Written()
	return info, w.Finish()
}

// compact replaces all entries by a snapshot.
func (s *script) compact() error {
	info, err := s.save(s.last())
	if err != nil {
		return err
	}
	s.pending = replication.Stored{Head: s.want.Head, Snapshot: info}
	if err := s.j.Compact(info); err != nil {
		return err
	}
	s.want = s.pending
	return nil
}

// reopen opens a disk, and checks that it has all finished steps, and the last one wholly or not at all.
// From then on, the journal must keep what it has.
func (s *script) reopen(d *crashDisk) error {
	j, _, err := open(s.t.Context(), d, "dir", "service")
	if err != nil {
		return err
	}
	c, err := load(s.t.Context(), d)
	if err != nil {
		return err
	}
	got, err := c.stored(s.t.Context(), d, 0)
	if err != nil {
		return err
	}
	if !equal(got, s.want) && !equal(got, s.pending) {
		return errors.New("the journal has other contents than were written")
	}
	s.want, s.pending = got, got
	return j.checkSnapshot(s.t.Context())
}

// powerCuts returns the disk after a power failure that loses all that was not synced, one that keeps only the names,
// and one that keeps only the data.
func powerCuts(d *crashDisk) map[string]*crashDisk {
	keeping := func(names, data bool) *crashDisk {
		calls := 0
		return d.restart(func() bool { // restart asks about the names first
			calls++
			return calls <= len(d.changes) && names || calls > len(d.changes) && data
		})
	}
	return map[string]*crashDisk{"nothing": keeping(false, false), "names": keeping(true, false), "data": keeping(false, true)}
}

// atEachOperation runs steps again and again, and lets them fail one operation later each time.
func atEachOperation(t *testing.T, cause error, steps func(*script) error, check func(s *script, operation int)) {
	for operation := 0; ; operation++ {
		s := newScript(t)
		s.disk.failure(operation, cause)
		err := steps(s)
		if err != nil && !errors.Is(err, cause) {
			t.Fatal(err)
		}
		check(s, operation)
		if err == nil {
			return
		}
	}
}

// fillAndReuse fills log files, replaces them by a snapshot, and writes into their spares. It does so twice.
func fillAndReuse(s *script) error {
	for range 2 {
		if err := s.write(7); err != nil {
			return err
		}
		if err := s.compact(); err != nil {
			return err
		}
	}
	return s.write(4)
}

func TestPowerCutAtAnyOperationLosesNothing(t *testing.T) {
	atEachOperation(t, errPower, fillAndReuse, func(s *script, operation int) {
		for kept, d := range powerCuts(s.disk) {
			each := *s
			if err := each.reopen(d); err != nil {
				t.Fatalf("after operation %d, keeping %s: %v", operation, kept, err)
			}
		}
	})
}

// After a kill or a failed sync, a record may be only in the cache. If the next start reports it, it must be durable.
func TestPowerCutAfterAFailureAndAStartLosesNothing(t *testing.T) {
	for _, cause := range []error{errKilled, syscall.EIO} {
		atEachOperation(t, cause, fillAndReuse, func(s *script, operation int) {
			s.disk.failure(-1, nil)
			if err := s.reopen(s.disk); err != nil {
				t.Fatalf("%v at operation %d: %v", cause, operation, err)
			}
			if err := s.reopen(powerCuts(s.disk)["nothing"]); err != nil {
				t.Fatalf("%v at operation %d, and a power cut: %v", cause, operation, err)
			}
		})
	}
}

func TestSpareIsNotOverwrittenBeforeItsNameIsDurable(t *testing.T) {
	for operation := range 100 {
		s := newScript(t)
		testenv.Must(t, s.write(7))
		first := s.disk.names["log-1"]
		before := slices.Clone(first.data)
		testenv.Must(t, s.compact())
		s.disk.failure(operation, errPower)
		s.write(3) // until the power fails
		if bytes.Equal(first.data, before) {
			continue
		}
		if powerCuts(s.disk)["data"].names["log-1"] != nil {
			t.Error("after a power failure, log-1 has the header of a later file")
		}
		return
	}
	t.Error("log-1 is not reused")
}

func TestTokenAndItsRevocationSurviveAPowerCut(t *testing.T) {
	s := newScript(t)
	wantToken := func(want uint64) {
		t.Helper()
		j := &Journal{disk: powerCuts(s.disk)["nothing"]}
		if got, err := j.Token(); got != want || err != nil {
			t.Errorf("the token is %d (%v), want %d", got, err, want)
		}
	}
	token, err := s.j.NewToken()
	testenv.Must(t, err)
	wantToken(token)
	testenv.Must(t, s.j.RevokeToken())
	wantToken(0)
}
