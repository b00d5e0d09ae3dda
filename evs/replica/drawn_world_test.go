package replica

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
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
			n := 3 + c.Rand.IntN(maxDrawnHosts-2)
			w := &drawnWorld{timedService: &timedService{T: t, cluster: c}, random: c.Rand}
			w.prepare = w.prepareProgram
			w.archives = c.Rand.IntN(3) > 0
			w.serve(n, 1+c.Rand.IntN(n), w.run)
		})
	}
}

// drawnWorld is a timedService with callers at every replica and port, random faults, a random operator, and
// programs that make mistakes.
type drawnWorld struct {
	*timedService
	random     *rand.Rand
	operations []operation
	wiped      *timedHost // a host that has lost its directory, and may not have caught up; or nil
	stopAsked  bool       // whether StopAll was called

	sites  [maxDrawnHosts + 1]drawnSite // The index is the ID of the processor.
	events eventRecord
	quiet  atomic.Bool  // whether the callers begin nothing new
	busy   atomic.Int64 // number of functions that repeat is running
}

const maxDrawnHosts = 5

// drawnSite is what a host has beyond a timedHost. Only the goroutine of the test uses its pointers.
type drawnSite struct {
	processor *evs.Processor
	handle    *evs.Handle // the one that the program has given to Open
	machine   *drawnMachine
	database  *drawnDatabase // nil unless the host runs a Keeper
}

// prepareProgram draws the handle and the machine of a program. A host has a database either always or never.
func (w *drawnWorld) prepareProgram(p *timedProgram) (*evs.Handle, Machine) {
	site := &w.sites[p.host.id]
	if site.machine == nil && w.random.IntN(2) == 0 {
		site.database = new(drawnDatabase)
	}
	site.handle = w.drawHandle(p.host)
	site.machine = &drawnMachine{timedProgram: p, events: &w.events}
	freezer := drawnFreezer{site.machine, pick[time.Duration](w.random, 0, 30, 300) * time.Millisecond}
	if site.database == nil {
		return site.handle, pick[Machine](w.random, site.machine, freezer)
	}
	site.database.lose(pick(w.random, 0, 0, 1, 2))
	keeper := drawnKeeper{freezer, site.database}
	return site.handle, pick[Machine](w.random, keeper, drawnVerifier{keeper}, drawnVerifier{keeper})
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func (w *drawnWorld) startCallers() {
	for _, h := range w.hosts {
		do, call, read, query := w.do(h), w.call(h), w.read(h), w.query(h)
		w.operations = append(w.operations, do, call, read, query)
		for _, o := range []operation{do, do, call} {
			w.repeat(100*time.Millisecond, func(timeout time.Duration) { w.try(o, timeout) })
		}
		for _, o := range []operation{read, query} { // Reads keep coming while earlier ones wait for a slow machine.
			w.repeat(30*time.Millisecond, func(timeout time.Duration) { w.running.Go(func() { w.try(o, timeout) }) })
		}
		w.repeat(2*time.Second, func(timeout time.Duration) { w.useStream(h, timeout) })
		if w.random.IntN(2) == 0 {
			w.repeat(400*time.Millisecond, func(time.Duration) { h.pause.Store(int64(50 * time.Millisecond)) })
		}
	}
	w.repeat(time.Second, w.useSession)
	w.repeat(time.Second, w.repeatDoAs)
	w.running.Go(w.follow)
}

// drawScript returns the events of a world.
func (w *drawnWorld) drawScript() []func() {
	// Each world has its own mix, so that some have many events of one kind.
	kinds := []func(){
		w.drawSpeeds, w.changeVoters, w.beginChange, w.retireVoters, w.snapshot, w.stopAll,
		w.crashSome, w.restartProgram, w.wipe, w.partition, w.disturb, w.cluster.Heal,
		w.pause, w.deafen, w.fillDisk, w.damageDatabase, w.startTwice, w.readInCrowds,
		w.shareOperatorsHandle, w.raiseGuarantees,
	}
	mix := []func(){func() { w.settle(w.hosts) }, w.changeVoters}
	for range 5 {
		mix = append(mix, pick(w.random, kinds...))
	}
	script := []func(){w.pauseWhileIdle, w.startTwice, w.receiveOnReplicasHandle, w.sendToOtherGroup, w.listen, w.readInCrowds}
	for range 10 {
		script = append(script, pick(w.random, mix...))
	}
	w.random.Shuffle(len(script), func(i, k int) { script[i], script[k] = script[k], script[i] })
	return script
}

func (w *drawnWorld) run() {
	w.startCallers()
	w.drawSpeeds()
	for _, event := range w.drawScript() {
		if w.Failed() {
			return
		}
		event()
		time.Sleep(pick[time.Duration](w.random, 0, 10, 50, 400) * time.Millisecond)
		if w.random.IntN(2) == 0 {
			w.revive(w.hosts)
		}
	}
	w.settle(w.hosts)
	for _, o := range w.operations {
		w.await(w.hosts, o)
	}
	w.silence()
	w.awaitThat("the follower lacks events", w.events.allFollowed)
	if w.archives {
		w.replay()
	}
}

// replay applies all archives and directories to a new machine, which checks its steps as those of the replicas do.
func (w *drawnWorld) replay() {
	var paths []string
	for _, h := range w.hosts {
		paths = append(paths, w.dirOf(h), w.archiveOf(h))
	}
	first := w.hosts[0]
	w.await(w.hosts, w.read(first))
	var want []byte
	var applied uint64
	first.replica().Peek(func() {
		want = w.sites[first.id].machine.encode()
		applied = first.replica().machine.sessions.Info().Index
	})
	time.Sleep(time.Second) // The disks get that entry.
	m := &drawnMachine{timedProgram: &timedProgram{host: new(timedHost), history: &w.history}, events: &w.events}
	_, err := Replay(w.ctx, m, ReplayOptions{MinVersion: 1, MaxVersion: 1, Until: applied}, paths...)
	if got := m.encode(); err != nil || !bytes.Equal(got, want) {
		w.Errorf("the replay gives the state %s, want %s: %v", got, want, err)
	}
}

// silence stops the callers, and waits until all their timers have fired and their watched sessions have ended.
func (w *drawnWorld) silence() {
	w.quiet.Store(true)
	w.settle(w.hosts)
	w.awaitThat("a caller hangs", func() bool { return w.busy.Load() == 0 })
	for _, h := range w.hosts {
		w.await(w.hosts, w.read(h))
		w.awaitThat("a timer does not fire, or a session does not end", func() (idle bool) {
			state := &w.sites[h.id].machine.state
			h.replica().Peek(func() { idle = len(state.Due)+len(state.Watched) == 0 })
			return idle
		})
	}
}

// repeat calls f with random timeouts until the test ends, after random pauses of at most limit.
func (w *drawnWorld) repeat(limit time.Duration, f func(timeout time.Duration)) {
	random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
	limit /= pick[time.Duration](random, 1, 3)
	w.running.Go(func() {
		for sleepUnlessDone(w.ctx, time.Duration(random.Int64N(int64(limit)))) {
			w.busy.Add(1)
			if !w.quiet.Load() {
				f(pick[time.Duration](random, 20, 500, 5000) * time.Millisecond)
			}
			w.busy.Add(-1)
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
	w.stopAsked = true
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
	if database := w.sites[h.id].database; database != nil {
		database.commits = nil
	}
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

// deafen lets a host's commands arrive, while it hears nothing.
func (w *drawnWorld) deafen() {
	deaf := pick(w.random, w.hosts...)
	for _, h := range w.hosts {
		if h != deaf {
			w.cluster.DisturbLink(h.id, deaf.id, evstest.Faults{Loss: 100})
		}
	}
}

func (w *drawnWorld) pause() {
	_, ids := w.some()
	w.cluster.Pause(pick[time.Duration](w.random, 200, 1500)*time.Millisecond, ids...)
}

// pauseWhileIdle sets a timer at a host whose processor is paused. Other commands would raise the agreed time, and so
// hide an old timestamp. One call comes just as the readings of the clocks expire, and one waits for the next Hellos.
func (w *drawnWorld) pauseWhileIdle() {
	defer w.quiet.Store(false)
	for _, callAfter := range []time.Duration{time.Second, 1400 * time.Millisecond} {
		w.silence()
		h := pick(w.random, w.hosts...)
		w.cluster.Pause(pick[time.Duration](w.random, 1500, 2000)*time.Millisecond, h.id)
		time.Sleep(callAfter)
		w.try(w.history.writing(func(ctx context.Context, command []byte) ([]byte, error) {
			return h.replica().Do(ctx, append(command, setsTimer))
		}), 5*time.Second)
	}
}

// readInCrowds begins many overlapping reads at a host that hears the others late, while another one answers commands.
// A read that shared the question of an earlier one would miss some of these.
func (w *drawnWorld) readInCrowds() {
	order := w.random.Perm(len(w.hosts))
	reader, writer := w.hosts[order[0]], w.hosts[order[1]]
	w.Logf("crowds read at host %d", reader.id)
	w.cluster.Heal()
	for _, h := range w.hosts {
		h.sync.Store(int64(time.Millisecond))
		h.cost.Store(0)
		if h != reader {
			w.cluster.DisturbLink(h.id, reader.id, evstest.Faults{Delay: 20 * time.Millisecond})
		}
	}
	w.await(w.hosts, w.read(reader))
	for range 30 {
		w.running.Go(func() { w.try(w.do(writer), time.Second) })
		for range pick(w.random, 1, 5, 25) {
			w.running.Go(func() { w.try(w.read(reader), time.Second) })
		}
		time.Sleep(pick[time.Duration](w.random, 100, 2000, 10_000) * time.Microsecond)
	}
	w.cluster.Heal()
	w.drawSpeeds()
}

// fillDisk makes the next command fail in the databases of some hosts.
func (w *drawnWorld) fillDisk() {
	hosts, ids := w.some()
	w.Logf("the databases at %v have no room", ids)
	for _, h := range hosts {
		w.sites[h.id].machine.diskFull.Store(true)
	}
}

// damageDatabase changes the data of a Verifier, which must repair them. All hosts run, because it may need a copy.
func (w *drawnWorld) damageDatabase() {
	w.settle(w.hosts)
	for _, i := range w.random.Perm(len(w.hosts)) {
		r := w.hosts[i].replica()
		if m, ok := r.machine.m.(drawnVerifier); ok {
			w.Logf("the database of host %d is damaged", r.self)
			m.damaged.Store(true)
			w.awaitThat("the damage is not repaired", func() bool {
				r.machine.queue.requestSnapshot()
				return !m.damaged.Load() || r.driver.err() != nil
			})
			return
		}
	}
}

// checkEnds fails if a replica has ended for another reason than a power cut, a full disk or StopAll.
func (w *drawnWorld) checkEnds() {
	for _, h := range w.hosts {
		p := h.program.Load()
		err := p.replica.driver.err()
		stopped := w.stopAsked && errors.Is(err, ErrStopped)
		if err != nil && p.power.Err() == nil && !stopped && !errors.Is(err, errNoRoom) {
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

// awaitThat is await for a condition. problem says what is wrong while it does not hold.
func (w *drawnWorld) awaitThat(problem string, holds func() bool) {
	w.await(w.hosts, func(context.Context) error {
		if !holds() {
			return errors.New(problem)
		}
		return nil
	})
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
			(&drawnWorld{timedService: s, random: c.Rand, stopAsked: true}).settle(s.hosts[:2])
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
