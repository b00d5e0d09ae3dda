package replica_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// biased adds its bias to the state for the command "state", and returns it for the command "result".
type biased struct {
	summed
	bias byte
}

func (m biased) Apply(command []byte) []byte {
	switch string(command) {
	case "result":
		return []byte{m.bias}
	case "state":
		for range m.bias {
			m.counters.Apply(command)
		}
	}
	return nil
}

// biasedService is three voters on disk.
type biasedService struct {
	t   *testing.T
	c   *evstest.Cluster
	dir string
	rs  [4]*replica.Replica
}

const biasedLogBytes = 32 << 10

// runBiased runs a test for a difference in the results, and for one in the state.
func runBiased(t *testing.T, biases [3]byte, test func(t *testing.T, s *biasedService, command string)) {
	for _, command := range []string{"result", "state"} {
		t.Run(command, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				s := &biasedService{t: t, c: c, dir: t.TempDir()}
				for i, bias := range biases {
					s.restart(i+1, bias)
				}
				s.wantAnswers(1, 2, 3)
				test(t, s, command)
			})
		})
	}
}

func (s *biasedService) restart(id int, bias byte) {
	if s.rs[id] != nil {
		s.rs[id].Close()
	}
	o := replica.Options{
		Name: "c", Voters: []evs.ProcessorID{1, 2, 3}, Dir: fmt.Sprint(s.dir, "/", id), LogBytes: biasedLogBytes,
	}
	r, err := replica.Open(s.t.Context(), s.c.Handle(evs.ProcessorID(id)), biased{summed{counters{}}, bias}, o)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { r.Close() })
	s.rs[id] = r
}

func (s *biasedService) do(id int, command string) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	_, err := s.rs[id].Do(ctx, []byte(command))
	return err
}

func (s *biasedService) wantAnswers(ids ...int) {
	s.t.Helper()
	for _, id := range ids {
		if err := s.do(id, "x"); err != nil {
			s.t.Fatalf("replica %d: %v", id, err)
		}
	}
}

func (s *biasedService) wantDispute(ids ...int) {
	s.t.Helper()
	time.Sleep(time.Second)
	for _, id := range ids {
		err := s.do(id, "x")
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no majority of the voters agrees") {
			s.t.Fatalf("a command at replica %d gets %v", id, err)
		}
		if !strings.Contains(err.Error(), "Restore of a Snapshot") {
			s.t.Errorf("the error does not name an unfaithful snapshot as a cause: %v", err)
		}
		var page strings.Builder
		replica.WriteMetrics(&page, s.rs[id])
		want := fmt.Sprintf(`differing_voters{service="c",processor="%d"} %d`, id, len(ids)-1)
		if status := s.rs[id].Status(); !strings.Contains(page.String(), want) || status.Snapshot != 1 {
			s.t.Fatalf("want %s and only the first snapshot; the status is %+v", want, status)
		}
	}
}

func TestTwoThatDifferAnswerNothingUntilTheThirdDecides(t *testing.T) {
	runBiased(t, [3]byte{0, 1, 0}, func(t *testing.T, s *biasedService, command string) {
		s.rs[3].Close() // its processor stays, and so do its earlier checksums
		for i := 0; i < 100 && s.do(1, command) == nil; i++ {
		}
		s.wantDispute(1, 2)
		s.restart(3, 0)
		s.wantAnswers(1, 3)
		if err := s.rs[2].Wait(t.Context()); !errors.Is(err, replica.ErrConflict) {
			t.Errorf("the wrong replica ends with %v", err)
		}
	})
}

func TestCorrectedProgramHealsADifferenceJustBeforeASnapshot(t *testing.T) {
	runBiased(t, [3]byte{1, 2, 3}, func(t *testing.T, s *biasedService, command string) {
		s.do(1, command)
		s.do(1, strings.Repeat("x", 2*biasedLogBytes))
		s.wantDispute(1, 2, 3)
		s.restart(3, 3) // a snapshot is due again while it applies the log
		s.restart(1, 0)
		s.wantDispute(1, 2, 3)
		s.restart(2, 0)
		s.wantAnswers(1, 2)
		s.restart(3, 0)
		s.wantAnswers(3)
		if time.Sleep(time.Second); s.rs[1].Status().Snapshot == 1 {
			t.Error("the snapshot still waits")
		}
	})
}

func TestStopAllStoresNoDifference(t *testing.T) {
	runBiased(t, [3]byte{1, 2, 3}, func(t *testing.T, s *biasedService, command string) {
		s.do(1, command)
		if err := s.rs[1].StopAll(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.wantDispute(1, 2, 3)
	})
}
