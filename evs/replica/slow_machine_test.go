package replica

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"stampede/internal/replication"
)

// slowDiary is a keptDiary that calls before with the name of each method.
type slowDiary struct {
	*keptDiary
	before func(method string)
}

func (s slowDiary) Step(step *Step, command []byte) []byte {
	s.before("Step")
	return s.keptDiary.Step(step, command)
}

func (s slowDiary) Commit(checkpoint []byte) error {
	s.before("Commit")
	return s.keptDiary.Commit(checkpoint)
}

func (s slowDiary) Snapshot(w io.Writer) error {
	s.before("Snapshot")
	return s.keptDiary.Snapshot(w)
}

func (s slowDiary) Restore(r io.Reader) error {
	s.before("Restore")
	return s.keptDiary.Restore(r)
}

// openBlocked opens replica 3 with a method that blocks until release is closed.
func (k *keepers) openBlocked(method string) (release chan struct{}) {
	release = make(chan struct{})
	k.check(k.open(3, slowDiary{&k.kept[3], func(called string) {
		if called == method {
			<-release
		}
	}}))
	return release
}

func (k *keepers) logged(text string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return strings.Count(k.log.String(), text)
}

func TestHangingMachineIsReported(t *testing.T) {
	for method, want := range map[string]string{"Step": "with an entry", "Commit": "with a commit", "Snapshot": "with a snapshot"} {
		t.Run(method, func(t *testing.T) {
			withKeepers(t, func(k *keepers) {
				k.crash(3)
				release := k.openBlocked(method)
				r := k.replicas[3]
				k.do(1, "x", "1:2")
				time.Sleep(100 * time.Millisecond)
				r.machine.queue.requestSnapshot()
				time.Sleep(12 * time.Second)
				var metrics strings.Builder
				WriteMetrics(&metrics, r)
				s := r.Status()
				close(release)
				if !strings.Contains(s.Problem, want) || s.MachineSeconds < 10 || k.logged(want) != 1 ||
					!strings.Contains(metrics.String(), `ready{service="diary",processor="3"} 0`) {
					k.Errorf("%d warnings, the status %+v, and\n%s", k.logged(want), s, &metrics)
				}
				k.do(3, "x", "1:3")
				for id := 1; id <= 3; id++ {
					if s := k.replicas[id].Status(); s.Problem != "" || s.MachineSeconds != 0 {
						k.Errorf("afterwards: %+v", s)
					}
				}
			})
		})
	}
}

func TestSlowRestoreIsRepeatedOnlyBeyondTheLimit(t *testing.T) {
	for limit, warnings := range map[int64]int{1 << 30: 0, 200_000: 1} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			withKeepers(t, func(k *keepers) {
				k.crash(1, 2, 3)
				k.check(os.RemoveAll(k.path(3)))
				k.options.LogBytes = 50_000
				k.start(1, 2)
				release := k.openBlocked("Restore")
				r := k.replicas[3]
				r.driver.inspect(func(c *replication.Core) {
					c.BacklogBytes, c.AsideBytes = 100_000, 100_000
					c.SpoolBytes = limit
				})
				for i := range 50 {
					k.do(1, strings.Repeat("x", 20_000), fmt.Sprint("1:", i+2))
					time.Sleep(200 * time.Millisecond)
				}
				r.driver.inspect(func(c *replication.Core) {
					if n := len(c.CommittedLog().Log); n > 2 {
						k.Errorf("%d entries wait in memory", n)
					}
				})
				close(release)
				k.do(3, "x", "1:52")
				if n := r.Stats().Restores; n != uint64(1+warnings) || k.logged("limit_bytes") != warnings {
					k.Errorf("%d restores, and %d warnings", n, k.logged("limit_bytes"))
				}
			})
		})
	}
}

func TestCommandAfterIdleTimeBeginsNoEpoch(t *testing.T) {
	withKeepers(t, func(k *keepers) {
		epoch := k.replicas[1].Status().Epoch
		time.Sleep(6 * time.Second)
		k.do(1, "x", "1:2")
		time.Sleep(100 * time.Millisecond)
		if got := k.replicas[1].Status().Epoch; got != epoch {
			k.Errorf("epoch %d follows epoch %d", got, epoch)
		}
	})
}
