//go:build !exported

package replica

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

var drawnWorlds = flag.Uint64("worlds", testenv.Seeds(2, 60), "how many worlds TestDrawnWorldsAreLinearizable tries")

// fewIfShort limits the seeds of a long run with -short, which the race detector makes ten times slower.
func fewIfShort(seeds uint64) uint64 {
	if testing.Short() {
		return min(seeds, 2)
	}
	return seeds
}

// The simulator of package sim has its own driver and disk. These worlds run the real ones. The seed decides the faults,
// but not the order of goroutines, so a failure may need several runs with its seed to come back.
func TestDrawnWorldsAreLinearizable(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for range fewIfShort(*drawnWorlds) {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			n := 3 + c.Rand.IntN(3)
			withTimedService(t, c, n, 1+c.Rand.IntN(n), func(s *timedService) {
				(&drawnWorld{timedService: s, random: c.Rand}).run()
			})
		})
	}
}

// drawnWorld is a timedService with callers at every replica and port, random faults and a random operator.
type drawnWorld struct {
	*timedService
	random     *rand.Rand
	operations []operation
	wiped      *timedHost // a host that has lost its directory, and may not have caught up; or nil
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func (w *drawnWorld) run() {
	for _, h := range w.hosts {
		do, call, read, query := w.do(h), w.call(h), w.read(h), w.query(h)
		w.operations = append(w.operations, do, call, read, query)
		for _, o := range []operation{do, do, call} {
			w.repeat(100*time.Millisecond, func(timeout time.Duration) { w.try(o, timeout) })
		}
		for _, o := range []operation{read, query} { // Reads keep coming while earlier ones wait for a slow machine.
			w.repeat(30*time.Millisecond, func(timeout time.Duration) { w.running.Go(func() { w.try(o, timeout) }) })
		}
		if w.random.IntN(2) == 0 {
			w.repeat(400*time.Millisecond, func(time.Duration) { h.pause.Store(int64(50 * time.Millisecond)) })
		}
	}
	w.drawSpeeds()
	// Each world has its own mix, so that some have many events of one kind.
	kinds := []func(){
		w.drawSpeeds, w.changeVoters, w.beginChange, w.retireVoters, w.snapshot, w.stopAll,
		w.crashSome, w.restartProgram, w.wipe, w.partition, w.disturb, w.cluster.Heal,
	}
	mix := []func(){func() { w.settle(w.hosts) }, w.changeVoters}
	for range 5 {
		mix = append(mix, pick(w.random, kinds...))
	}
	for i := 0; i < 10 && !w.Failed(); i++ {
		pick(w.random, mix...)()
		time.Sleep(pick[time.Duration](w.random, 0, 10, 50, 400) * time.Millisecond)
		if w.random.IntN(2) == 0 {
			w.revive(w.hosts)
		}
	}
	w.settle(w.hosts)
	for _, o := range w.operations {
		w.await(w.hosts, o)
	}
}

// repeat calls f with random timeouts until the test ends, after random pauses of at most limit.
func (w *drawnWorld) repeat(limit time.Duration, f func(timeout time.Duration)) {
	random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
	limit /= pick[time.Duration](random, 1, 3)
	w.running.Go(func() {
		for sleepUnlessDone(w.ctx, time.Duration(random.Int64N(int64(limit)))) {
			f(pick[time.Duration](random, 20, 500, 5000) * time.Millisecond)
		}
	})
}

// try runs an operation with a timeout.
func (s *timedService) try(o operation, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return o(ctx)
}

// some returns a random set of hosts that is not empty.
func (w *drawnWorld) some() (hosts []*timedHost, ids []evs.ProcessorID) {
	for _, i := range w.random.Perm(len(w.hosts))[:1+w.random.IntN(len(w.hosts))] {
		hosts = append(hosts, w.hosts[i])
		ids = append(ids, w.hosts[i].id)
	}
	return hosts, ids
}

// newVoters returns some hosts, but no wiped one: if a majority of the voters lacks its data, a service must stop.
func (w *drawnWorld) newVoters() []evs.ProcessorID {
	for {
		if hosts, ids := w.some(); !slices.Contains(hosts, w.wiped) {
			return ids
		}
	}
}

func (w *drawnWorld) drawSpeeds() {
	for _, h := range w.hosts {
		sync := pick[time.Duration](w.random, 1, 1, 5, 30, 60) * time.Millisecond
		cost := pick[time.Duration](w.random, 0, 0, 1, 3, 6) * time.Millisecond
		w.Logf("host %d needs %v for a sync, and %v for a command", h.id, sync, cost)
		h.sync.Store(int64(sync))
		h.cost.Store(int64(cost))
	}
}

// setVoters tries to change the voters with one command of either kind.
func (w *drawnWorld) setVoters(ids []evs.ProcessorID) error {
	r := pick(w.random, w.hosts...).replica()
	change := func(ctx context.Context) error { return r.SetVoters(ctx, ids...) }
	if w.random.IntN(2) == 0 {
		removed := slices.DeleteFunc(r.Status().Voters, func(id evs.ProcessorID) bool { return slices.Contains(ids, id) })
		change = func(ctx context.Context) error { return r.ChangeVoters(ctx, ids, removed) }
	}
	err := w.try(change, time.Second)
	w.Logf("host %d asks for the voters %v: %v", r.self, ids, err)
	return err
}

// changeVoters makes several changes in a row, as long as they succeed.
func (w *drawnWorld) changeVoters() {
	for range 4 {
		if w.setVoters(w.newVoters()) != nil {
			return
		}
	}
}

// beginChange does not wait, so the next event comes at any moment of the change.
func (w *drawnWorld) beginChange() {
	ids := w.newVoters()
	r := pick(w.random, w.hosts...).replica()
	w.Logf("host %d begins to set the voters %v", r.self, ids)
	w.try(func(ctx context.Context) error { return r.SetVoters(ctx, ids...) }, time.Millisecond)
}

// retireVoters cuts the power right after a change. A bare majority of the new voters must go on alone.
func (w *drawnWorld) retireVoters() {
	w.settle(w.hosts)
	if hosts, ids := w.some(); w.setVoters(ids) == nil {
		w.crash(w.hosts...)
		w.settle(hosts[:len(hosts)/2+1])
	}
}

func (w *drawnWorld) snapshot() {
	hosts, ids := w.some()
	w.Logf("snapshots at %v", ids)
	for _, h := range hosts {
		h.replica().machine.queue.requestSnapshot()
	}
}

func (w *drawnWorld) stopAll() {
	h := pick(w.random, w.hosts...)
	w.Logf("host %d stops all: %v", h.id, w.try(h.replica().StopAll, time.Second))
}

func (w *drawnWorld) crashSome() {
	hosts, _ := w.some()
	w.checkEnds()
	w.crash(hosts...)
}

func (w *drawnWorld) restartProgram() {
	h := pick(w.random, w.hosts...)
	w.checkEnds()
	w.restart(h)
}

// wipe loses a directory at a time when the service can do without it.
func (w *drawnWorld) wipe() {
	w.settle(w.hosts)
	h := pick(w.random, w.hosts...)
	if voters := h.replica().Status().Voters; len(voters) < 3 && slices.Contains(voters, h.id) {
		return
	}
	w.Logf("host %d loses its directory", h.id)
	w.crash(h)
	w.wiped = h
	testenv.Must(w.T, os.RemoveAll(w.dirOf(h)))
}

func (w *drawnWorld) partition() {
	_, ids := w.some()
	w.cluster.Partition(ids...)
}

func (w *drawnWorld) disturb() {
	w.cluster.Disturb(evstest.Faults{
		Loss: pick(w.random, 0.0, 2, 10), Duplicates: 2, Jitter: pick[time.Duration](w.random, 0, 1, 5) * time.Millisecond,
	})
}

// checkEnds fails if a replica has ended for another reason than a power cut or StopAll.
func (w *drawnWorld) checkEnds() {
	for _, h := range w.hosts {
		p := h.program.Load()
		if err := p.replica.driver.err(); err != nil && p.power.Err() == nil && !errors.Is(err, ErrStopped) {
			w.Fatalf("host %d: %v", h.id, err)
		}
	}
}

// restart starts a new program, which may take snapshots so often that the others cannot fetch its log.
func (w *drawnWorld) restart(h *timedHost) {
	w.Logf("the program of host %d restarts", h.id)
	h.program.Load().exit()
	w.options.LogBytes = pick[int64](w.random, 0, 2000, 20_000)
	w.start(h)
}

// revive starts the replicas that have ended.
func (w *drawnWorld) revive(hosts []*timedHost) {
	w.checkEnds()
	for _, h := range hosts {
		if h.replica().driver.err() != nil {
			w.restart(h)
		}
	}
}

// settle ends the faults, and waits until each of the hosts has answered a command and has it on disk.
func (w *drawnWorld) settle(hosts []*timedHost) {
	w.cluster.Heal()
	for _, h := range hosts {
		w.await(hosts, w.do(h))
		answered := h.replica().Status().Applied
		w.await(hosts, func(context.Context) error {
			if h.replica().Status().OnDisk < answered {
				return errors.New("the disk is behind")
			}
			return nil
		})
	}
	w.wiped = nil
}

// await keeps hosts running until an operation succeeds, which must happen within a minute. The machines become
// faster meanwhile, because the callers at the fast ones can keep a slow one behind for ever.
func (w *drawnWorld) await(hosts []*timedHost, o operation) {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		w.revive(hosts)
		err := w.try(o, time.Second)
		if err == nil {
			return
		}
		if errors.Is(err, context.DeadlineExceeded) {
			for _, h := range hosts {
				h.cost.Store(h.cost.Load() / 2)
			}
		}
		if time.Since(began) > time.Minute {
			for _, h := range hosts {
				w.Logf("%+v", h.replica().Status())
			}
			w.Fatalf("no answer without a fault: %v", err)
		}
	}
}

// A replica gets a stop mark, a command after it, and a read at once. It must not answer the read from the state at the mark.
func TestReadDoesNotSkipCommandsAfterAStop(t *testing.T) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		withTimedService(t, c, 3, 3, func(s *timedService) {
			late := s.hosts[2]
			late.pause.Store(int64(3 * time.Second))
			testenv.Must(t, s.do(s.hosts[0])(s.ctx))
			testenv.Must(t, s.hosts[0].replica().StopAll(s.ctx))
			for _, h := range s.hosts[:2] {
				h.replica().Wait(s.ctx)
			}
			(&drawnWorld{timedService: s, random: c.Rand}).settle(s.hosts[:2])
			s.running.Go(func() {
				time.Sleep(100 * time.Millisecond)
				// The pieces of work are joined, as after a catch-up that has committed all their entries at once.
				var all work
				queue := late.replica().machine.queue
				for _, w := range queue.take(nil) {
					all.entries = append(all.entries, w.entries...)
					all.reads = append(all.reads, w.reads...)
				}
				if len(all.reads) == 0 {
					t.Error("the read does not wait for the machine")
				}
				queue.add(all)
			})
			if err := s.read(late)(s.ctx); !errors.Is(err, ErrStopped) {
				t.Errorf("the read ends with %v", err)
			}
		})
	})
}
