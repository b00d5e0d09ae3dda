//go:build !exported

package replica

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/internal/replication"
)

func TestOnlyALongLagIsAProblem(t *testing.T) {
	// The log grows by one entry a second, so each lag is in both entries and seconds.
	for _, c := range []struct {
		name            string
		lag, fastestLag uint64
		catchingUp      bool
		returned        bool
		want            string
	}{
		{name: "short lag", lag: 2},
		{name: "short transfer", lag: 2, catchingUp: true},
		{name: "flood that all machines lag behind", lag: 31, fastestLag: 30},
		{name: "return with the whole log", lag: 1, returned: true},
		{name: "slow machine", lag: 5, want: "state machine"},
		{name: "long transfer", lag: 5, fastestLag: 50, catchingUp: true, want: "catches up"},
		{name: "return with a gap", lag: 1, catchingUp: true, returned: true, want: "catches up"},
	} {
		var l lagDetector
		s := replication.Status{Epoch: 1, Ordered: 100, CatchingUp: c.catchingUp}
		for range 10 {
			s.Ordered++
			if c.returned {
				l.add(&replication.Status{}, 0)
			} else {
				l.add(&s, s.Ordered-c.fastestLag)
			}
		}
		if got := l.problem(&s, s.Ordered-c.lag); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: the problem is %q; want %q", c.name, got, c.want)
		}
	}
}

// wantReady checks that a replica has no problem, and answers.
func (k *keepers) wantReady(id int) {
	k.Helper()
	k.check(k.replicas[id].Read(k.ctx, func() {}))
	if problem := k.replicas[id].Status().Problem; problem != "" {
		k.Errorf("replica %d answers, but has the problem %q", id, problem)
	}
}

func TestReplicaWithHangingDiskIsReadyOnlyWhileItAnswers(t *testing.T) {
	withKeepers(t, func(k *keepers) {
		r := k.replicas[3]
		r.driver.inspect(func(c *replication.Core) { c.BacklogBytes = 100_000 })
		hanging, release := context.WithCancel(k.ctx)
		defer release()
		go r.WhileDiskIsBusy(func() { <-hanging.Done() })
		time.Sleep(10 * time.Second)
		k.do(3, "x", "1:2")
		k.wantReady(3)

		for i := range 10 {
			k.do(1, strings.Repeat("x", 20_000), fmt.Sprint("1:", i+3))
		}
		ctx, cancel := context.WithTimeout(k.ctx, 5*time.Second)
		defer cancel()
		_, err := r.Do(ctx, []byte("x"))
		if problem := r.Status().Problem; !strings.Contains(problem, "the disk of this replica") || !strings.Contains(fmt.Sprint(err), problem) {
			k.Errorf("the problem is %q, and Do returns %v", problem, err)
		}
		k.wantReady(1)
		release()
		k.wantReady(3)
	})
}

func TestReplicaWithSlowMachineIsNotReady(t *testing.T) {
	withKeepers(t, func(k *keepers) {
		k.crash(3)
		k.check(k.open(3, slowDiary{&k.kept[3], func(string) { time.Sleep(200 * time.Millisecond) }}))
		k.wantReady(3)
		for i := range 70 {
			k.do(1, "x", fmt.Sprint("1:", i+2))
		}
		time.Sleep(5 * time.Second)
		if problem := k.replicas[3].Status().Problem; !strings.Contains(problem, "seconds behind") {
			k.Errorf("the problem is %q", problem)
		}
		if _, err := (&connection{r: k.replicas[3]}).servingBackup(); err != nil {
			k.Errorf("a backup is refused, although it could wait: %v", err)
		}
		k.wantReady(1)
		time.Sleep(time.Minute)
		k.wantReady(3)
		k.mu.Lock()
		defer k.mu.Unlock()
		if log := k.log.String(); !strings.Contains(log, "is ready again") || strings.Contains(log, "answers no commands") {
			k.Errorf("the log must blame the replica, and not the service:\n%s", log)
		}
	})
}

func TestHangingDiskIsNamedWhenCommandsTimeOut(t *testing.T) {
	for name, event := range map[string]func(*keepers){
		"only this replica has callers": func(*keepers) {},
		"a new epoch":                   func(k *keepers) { k.crash(1); k.start(1) },
		"the disk is needed":            func(k *keepers) { k.crash(1) },
	} {
		t.Run(name, func(t *testing.T) {
			withKeepers(t, func(k *keepers) {
				r := k.replicas[3]
				r.driver.inspect(func(c *replication.Core) { c.BacklogBytes = 100_000 })
				hanging, release := context.WithCancel(k.ctx)
				defer release()
				go r.WhileDiskIsBusy(func() { <-hanging.Done() })
				time.Sleep(time.Second)
				event(k)
				ctx, cancel := context.WithTimeout(k.ctx, 10*time.Second)
				defer cancel()
				var err error
				for err == nil {
					_, err = r.Do(ctx, []byte(strings.Repeat("x", 20_000)))
				}
				if problem := r.Status().Problem; !strings.Contains(problem, "disk") || !strings.Contains(err.Error(), problem) {
					k.Errorf("the problem is %q, and Do returns %v", problem, err)
				}
			})
		})
	}
}

func TestFloodMakesNoReplicaUnready(t *testing.T) {
	withKeepers(t, func(k *keepers) {
		for id := 1; id <= 3; id++ {
			step := time.Duration(100+id) * time.Millisecond
			k.crash(id)
			k.check(k.open(id, slowDiary{&k.kept[id], func(string) { time.Sleep(step) }}))
			k.wantReady(id)
		}
		const seconds = 30
		end := time.Now().Add(seconds * time.Second)
		var callers sync.WaitGroup
		var slow atomic.Bool
		for i := range 90 {
			callers.Go(func() {
				for began := time.Now(); began.Before(end); began = time.Now() {
					if _, err := k.replicas[1+i%3].Do(k.ctx, []byte("x")); err != nil {
						k.Error(err)
						return
					}
					if time.Since(began) > 2*maxLagSeconds*time.Second {
						slow.Store(true)
					}
				}
			})
		}
		for ; time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
			for id, r := range k.replicas {
				if problem := r.Status().Problem; problem != "" && !k.Failed() {
					k.Errorf("replica %d has the problem %q", id, problem)
				}
			}
		}
		callers.Wait()
		time.Sleep(5 * time.Second) // so that no machine sleeps with its lock when the test closes it
		if !slow.Load() {
			k.Error("the flood has built no long queue")
		}
	})
}
