package replica_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// Whatever fails, each answered command has counted once, and an answer or a read that begins later sees it.
func TestFaults(t *testing.T) {
	testenv.OnRequest(t)
	smallLogs(t, 2000)
	for _, where := range []string{"memory", "disk"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			runs := 3
			if testing.Short() {
				runs = 1
			}
			for range runs {
				evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
					w := &faultyWorld{t: t, c: c, pause: 20 * time.Millisecond, options: replica.Options{Name: "counters", Voters: []evs.ProcessorID{1, 2, 3}}}
					if where == "disk" {
						w.dir, w.pause = t.TempDir(), 100*time.Millisecond // each fsync takes real time
					}
					w.run()
				})
			}
		})
	}
}

// faultyWorld is three replicas, and a caller at each of them.
type faultyWorld struct {
	t       *testing.T
	c       *evstest.Cluster
	options replica.Options
	dir     string
	wrap    func(counters) replica.Machine // nil for plain counters
	pause   time.Duration                  // between the calls of one caller
	mu      sync.Mutex
	rs      [4]*replica.Replica
	ms      [4]counters
	done    atomic.Bool

	answered, unknown atomic.Int64 // commands
}

// run causes the given faults, and then random ones.
func (w *faultyWorld) run(faults ...func()) {
	finished := make(chan struct{})
	for id := 1; id <= 3; id++ {
		w.start(id)
	}
	for w.answered.Load() == 0 { // a service begins when all are there
		w.call(1)
	}
	for id := 1; id <= 3; id++ {
		go func() {
			for !w.done.Load() {
				w.call(id)
				time.Sleep(w.pause)
			}
			finished <- struct{}{}
		}()
	}
	for _, fault := range faults {
		fault()
	}
	for range 10 {
		w.disturb()
		time.Sleep(time.Duration(w.c.Rand.IntN(1500)) * time.Millisecond)
	}
	w.c.Heal()
	w.done.Store(true)
	for range 3 {
		<-finished
	}
	for id := 1; id <= 3; id++ {
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
		err := w.rs[id].Read(ctx, func() {
			answered, unknown := w.answered.Load(), w.unknown.Load()
			if n := int64(w.ms[id]["a"]); n < answered || n > answered+unknown {
				w.t.Errorf("replica %d has counted to %d; %d commands were answered, and of %d it is not known", id, n, answered, unknown)
			}
		})
		if err != nil {
			w.t.Errorf("replica %d: %v; status %+v", id, err, w.rs[id].Status())
		}
	}
	for id := 1; id <= 3; id++ {
		w.rs[id].Close()
	}
}

// start starts a replica, in its directory if it has one.
func (w *faultyWorld) start(id int) {
	o := w.options
	if w.dir != "" {
		o.Dir = fmt.Sprint(w.dir, "/", id)
	}
	m := counters{}
	var machine replica.Machine = m
	if w.wrap != nil {
		machine = w.wrap(m)
	}
	r, err := replica.Open(w.t.Context(), w.c.Handle(evs.ProcessorID(id)), machine, replica.OrInMemory(o))
	if err != nil {
		w.t.Fatal(err)
	}
	if s, ok := machine.(*strict); ok {
		s.query(r)
	}
	w.mu.Lock()
	w.rs[id], w.ms[id] = r, m
	w.mu.Unlock()
}

func (w *faultyWorld) disturb() {
	id := 1 + w.c.Rand.IntN(3)
	switch w.c.Rand.IntN(5) {
	case 0:
		w.c.Partition(evs.ProcessorID(id))
	case 1:
		w.c.Heal()
	case 2:
		w.c.Disturb(evstest.Faults{Loss: 10, Duplicates: 5, Jitter: time.Millisecond})
	case 3:
		w.c.Pause(500*time.Millisecond, evs.ProcessorID(id))
	case 4:
		w.restart(id)
	}
}

func (w *faultyWorld) restart(id int) {
	if w.dir == "" { // in memory a majority must go on, until the others have caught up
		w.c.Heal()
		time.Sleep(2 * time.Second)
	}
	w.c.Crash(evs.ProcessorID(id))
	w.rs[id].Close()
	w.start(id)
}

// call gives a command or reads, and checks the answer.
func (w *faultyWorld) call(id int) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Second)
	defer cancel()
	w.mu.Lock()
	r, m := w.rs[id], w.ms[id]
	w.mu.Unlock()
	before, n := w.answered.Load(), int64(0)
	err := r.Read(ctx, func() { n = int64(m["a"]) })
	if err == nil && n < before {
		w.t.Errorf("replica %d reads %d, and %d commands were answered before", id, n, before)
	}
	before = w.answered.Load()
	result, err := r.Do(ctx, []byte("a"))
	switch {
	case err == nil:
		w.answered.Add(1)
		if n, _ := strconv.ParseInt(string(result), 10, 64); n <= before {
			w.t.Errorf("replica %d answers %d, and %d commands were answered before", id, n, before)
		}
	case errors.Is(err, replica.ErrUnknown):
		w.unknown.Add(1)
	case errors.Is(err, replica.ErrClosed):
		time.Sleep(100 * time.Millisecond) // until it is started again
	case !errors.Is(err, context.DeadlineExceeded):
		w.t.Errorf("replica %d: %v", id, err)
	}
}
