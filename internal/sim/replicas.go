package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"stampede/internal/protocol/member"
	"stampede/internal/replication"
	"stampede/internal/replication/trial"
	"stampede/wire"
)

// This file runs a replicated service on the simulated processors: the protocol of internal/replication on the
// real order and membership, with disks that are slow and lose what was not synced. A trial.Judge checks what
// callers are told.

// service is a declaration of scripts: each processor runs a replica, and these found the service:
//
//	service 1 2 3 stray 5
//
// When the service has begun and 5 restarts, it has the disk of another service with the same name, which it has founded alone.
//
//	service 1 2 3 versions 2
//
// Programs have versions up to 2, and may get other ones when they restart. Gateways and followers use the service, and the clock
// of the first founder is an hour fast, or an hour slow if there are fewer than three.
type service struct {
	Voters   []wire.ProcessorID
	Stray    wire.ProcessorID `option:"stray"`
	Versions int              `option:"versions" range:"0..2"`
}

func (c service) declare(s *Script) error {
	if slices.Contains(c.Voters, c.Stray) {
		return fmt.Errorf("processor %d cannot be a founder and a stray", c.Stray)
	}
	if c.Stray != 0 && c.Versions > 0 {
		return errors.New("a service cannot have both a stray and versions")
	}
	s.voters, s.stray, s.versions = c.Voters, c.Stray, c.Versions
	return nil
}

// ask lets callers at a replica give commands and read, mostly. Sometimes it takes a snapshot, restarts or changes the
// voters.
//
//	ask 1 times 20 every 5ms
type ask struct {
	ID    wire.ProcessorID
	Times int           `option:"times" range:"1..1048576"`
	Every time.Duration `option:"every"`
}

func (c ask) run(w *world) {
	if n := w.node(c.ID); n.replica != nil && n.up && !n.paused {
		w.askReplica(n)
	}
	if c.Times--; c.Times > 0 {
		w.At(w.Now+int64(max(c.Every, time.Microsecond)), func() { c.run(w) })
	}
}

// replica is a host's disk and the program that runs there.
type replica struct {
	trial.Host
	client   trial.Client
	gateway  trial.Gateway
	follower trial.Follower
	loads    []func() // each begins a load, at each start of the program
	disk     disk     // speed of the disk; zero if the script has not set it
	synced   int      // Host.Written when the last write began
	syncing  bool
	machine  machine // speed of the state machine; zero if the script has not set it
	pausing  bool    // whether the state machine is in one of its pauses
	returns  bool    // whether callers are about to take their results
	tickAt   int64   // simulated time (ns) at which the replica's Tick is called next; the constant never if no call is scheduled
}

// newReplica equips a node, if the script has a service.
func (w *world) newReplica(n *node) {
	if n.replica = nil; len(w.script.voters) == 0 {
		return
	}
	n.replica = &replica{
		ID: uint32(n.id), Judge: &w.judge, Now: func() int64 { return n.clock.at(w.Now) },
		Send: func(m *replication.Message, data []byte) {
			if w.draining {
				return
			}
			n.waiting = append(n.waiting, message{
				size: len(data), guarantee: wire.Guarantee(m.Guarantee - replication.Unordered), payload: data, to: wire.ProcessorID(m.To),
			})
		}}
	if w.script.versions > 0 && n.id == w.script.voters[0] {
		if n.replica.Skew = -int64(time.Hour); len(w.script.voters) > 2 {
			n.replica.Skew = int64(time.Hour)
		}
	}
	n.replica.MayEnd = func(err error) bool { // a new replica may meet the other service only
		return errors.Is(err, replication.ErrVersion) || w.script.stray != 0 && n.replica.Core.Head().Lineage == 0 && errors.Is(err, replication.ErrFounders)
	}
}

func (w *world) newJudge() trial.Judge {
	return trial.Judge{
		Fail: func(format string, args ...any) { w.failf("replica", format, args...) },
		Log:  func(format string, args ...any) { w.log("replica "+format, args...) },
		Time: func() int64 { return 1e18 + w.Now },
	}
}

func (w *world) startReplica(n *node) {
	r := n.replica
	if r == nil {
		return
	}
	r.synced = 0
	r.syncing = false
	r.pausing = false
	r.returns = false
	r.tickAt = never
	if n.id == w.script.stray && r.Judge == &w.judge && len(w.judge.Entries) > 0 {
		r.Disk, r.Judge = trial.Found(r.ID), &w.other
	}
	c := w.configureReplica(n)
	for _, id := range w.script.voters {
		c.Founders = append(c.Founders, uint32(id))
	}
	if r.Judge == &w.other {
		c.Founders = []uint32{r.ID}
	}
	r.Versions = replication.Versions{Max: w.script.versions, Revision: replication.Revision}
	if r.Versions.Max > 0 && w.rng.IntN(6) == 0 {
		r.Versions = replication.Versions{Max: w.rng.IntN(r.Versions.Max)}
	}
	r.Start(c)
	for _, begin := range r.loads {
		begin()
	}
	w.serve(n)
}

// configureReplica chooses the limits for a run of a replica's program.
func (w *world) configureReplica(n *node) replication.Config {
	r := n.replica
	r.LongestCommand = n.longestCommand()
	c := replication.Config{Started: uint64(n.clock.at(w.Now) / 1e6)}
	if w.script.product {
		r.LoadBytes = 2 << 20
		c.PartBytes = min(256<<10, r.LongestCommand)
		return c
	}
	r.BadReads = true
	c.PartBytes = 60
	c.AsideBytes = 1000 << w.rng.IntN(5)
	c.TrailBytes = w.rng.IntN(500)
	c.StallTimeout = w.replicaTimeout()
	return c
}

func (w *world) replicaTimeout() int64 { return int64(4 * w.longestIntervals().Detect) }

// endReplica ends the program. Some of the writes that were not synced have come to the disk.
func (w *world) endReplica(n *node) {
	if n.replica != nil {
		writes, _ := n.replica.Waits()
		n.replica.End(w.rng.IntN(writes + 1))
	}
}

// restartReplica ends the program and starts it again, while the processor goes on in a daemon. The first event of the
// new program is the present configuration.
func (w *world) restartReplica(n *node) {
	w.log("the replica on %v restarts", n)
	w.endReplica(n)
	w.startReplica(n)
	if n.config != nil {
		w.enterReplica(n, n.config)
		w.serve(n)
	}
}

// serve does what a replica wants after an input.
func (w *world) serve(n *node) {
	r := n.replica
	if r == nil || !n.up || n.paused || w.failure != nil {
		return
	}
	r.Take()
	w.runMachine(n)
	w.fillQueue(n)
	if r.Ended != nil {
		w.laterInRun(n, w.Now+int64(time.Millisecond), func() { w.restartReplica(n) })
		return
	}
	w.planSync(n)
	w.planReturns(n)
	if at := n.clock.when(r.Deadline()); at < r.tickAt {
		r.tickAt = max(at, w.Now)
		w.laterInRun(n, r.tickAt, func() {
			r.tickAt = never
			if !n.paused {
				r.Core.Tick(n.clock.at(w.Now))
				w.serve(n)
			}
		})
	}
}

// runMachine does the work of a state machine, until there is no more or the machine pauses.
func (w *world) runMachine(n *node) {
	r := n.replica
	for _, work := r.Waits(); work > 0 && !r.pausing && w.failure == nil; _, work = r.Waits() {
		if r.machine.Lag > 0 && !w.converged && w.rng.IntN(3) == 0 {
			r.pausing = true
			w.laterInRun(n, w.Now+w.rng.Int64N(int64(r.machine.Lag)), func() {
				r.pausing = false
				w.serve(n)
			})
			return
		}
		r.Work()
		r.Take()
	}
}

// laterInRun calls do at a time, unless the present run of the replica's program is over by then.
func (w *world) laterInRun(n *node, at int64, do func()) {
	program := n.replica.Core
	w.later(n, at, func() {
		if n.replica.Core == program {
			do()
		}
	})
}

// planSync lets an idle disk begin with the writes that wait.
func (w *world) planSync(n *node) {
	r := n.replica
	writes, _ := r.Waits()
	if writes == 0 || r.syncing {
		return
	}
	duration := r.disk.duration(r.Written() - r.synced)
	if duration == 0 || w.converged {
		duration = w.rng.Int64N(int64(2 * time.Millisecond))
	}
	if r.disk.Sync == 0 {
		writes = 1 + w.rng.IntN(writes)
	}
	r.synced = r.Written()
	r.syncing = true
	w.laterInRun(n, w.Now+duration, func() {
		r.syncing = false
		if !n.paused {
			r.Sync(writes)
		}
		w.serve(n)
	})
}

const (
	// returnTime is how long a caller needs to take its result and give the next command.
	returnTime = time.Microsecond
	// returnsPerTurn is how many callers do so before the replica runs again.
	returnsPerTurn = 16
)

// planReturns lets the next callers take their results.
func (w *world) planReturns(n *node) {
	r := n.replica
	count := min(r.Returning(), returnsPerTurn)
	if count == 0 || r.returns {
		return
	}
	r.returns = true
	w.laterInRun(n, w.Now+int64(count)*int64(returnTime), func() {
		r.returns = false
		if n.paused {
			return
		}
		for range count {
			r.Return()
		}
		w.serve(n)
	})
}

// enterReplica tells a replica of a configuration, in its place among the deliveries.
func (w *world) enterReplica(n *node, c *member.Change) {
	if c.Transitional {
		n.replica.Core.Transitional()
		return
	}
	id := replication.ConfigID{Epoch: c.ID.Epoch, Rep: uint32(c.ID.Rep), RepIncarnation: c.ID.RepIncarnation}
	n.replica.Core.Regular(n.clock.at(w.Now), id, idsOf(c.Members))
}

func (w *world) askReplica(n *node) {
	r := n.replica
	if w.script.versions > 0 && w.rng.IntN(2) == 0 {
		w.askFromOutside(n)
		return
	}
	ops, reads := r.Asked()
	switch k := w.rng.IntN(20); {
	case k < 10 && ops < 20:
		give := r.Stream
		if k < 4 {
			give = r.Do
		}
		for range 1 + w.rng.IntN(3) {
			give(0, nil)
		}
	case k < 13:
		w.askAsClient(n)
	case k < 18 && reads < 10:
		r.Read()
	case k == 18 && !r.Core.SnapshotInUse(n.clock.at(w.Now)):
		r.Snapshot()
	case k == 19 && w.rng.IntN(2) == 0:
		w.restartReplica(n)
		return
	case k == 19 && w.rng.IntN(2) == 0 && r.Judge == &w.judge:
		var ids []uint32
		for _, o := range w.nodes {
			if w.rng.IntN(3) > 0 && o.id != w.script.stray {
				ids = append(ids, uint32(o.id))
			}
		}
		if r.Core.SetVoters(n.clock.at(w.Now), ids) == nil {
			w.judge.MayRunAhead = w.judge.MayRunAhead || len(ids) == 1
			w.log("%v asks for the voters %v", n, ids)
		}
	}
	w.serve(n)
}

// askFromOutside lets the gateway or the follower of a random node use the replica at this one, or takes a backup there.
func (w *world) askFromOutside(n *node) {
	r, user := n.replica, w.nodes[w.rng.IntN(len(w.nodes))].replica
	switch k := w.rng.IntN(10); {
	case k < 6:
		if user.gateway.Host() != &r.Host {
			user.gateway.Move(&r.Host, w.rng.IntN(3))
		}
		user.gateway.Send(w.rng.IntN(5), 1+w.rng.IntN(3))
	case k < 9:
		user.follower.Follow(&r.Host)
	default:
		r.Backup()
	}
	w.serve(n)
}

// askAsClient lets the client of a random node ask at this one: for the first time, or again.
func (w *world) askAsClient(n *node) {
	c := &w.nodes[w.rng.IntN(len(w.nodes))].replica.client
	if c.Op == nil || c.Op.Result != 0 {
		w.judge.NewOp(c, 1+w.rng.IntN(2))
	}
	n.replica.Submit(c.Op)
}

// drainReplicas stops the replicas from sending, and gives their last messages time to arrive. Replicas may send
// at any time, and the checker takes a message that is in flight at the end for lost.
func (w *world) drainReplicas() {
	if len(w.script.voters) > 0 {
		w.draining = true
		w.advance(w.Now + int64(w.drainTime(w.waiting()+len(w.nodes))))
	}
}

// missingAnswers returns what a replica still waits for, if all processors are there.
func (w *world) missingAnswers(n *node) (text string) {
	r := n.replica
	if r == nil {
		return ""
	}
	for _, o := range w.nodes {
		if !o.up {
			return "" // perhaps there is no majority
		}
	}
	writes, work := r.Waits()
	ops, reads := r.Asked()
	if s := r.Core.Status(); writes+work+ops+reads > 0 || s.Committed != uint64(len(r.Judge.Entries)) || s.Problem != "" {
		return fmt.Sprintf("has %d operations and %d reads without an answer, and %d of %d entries: %s", ops, reads, s.Committed, len(r.Judge.Entries), s.Problem)
	}
	return ""
}

// service adds a replicated service and its callers to the script. In the end all its replicas run.
func (g *generator) service() {
	voters := g.ids[:1+g.rng.IntN(min(g.n, 5))]
	if stray := g.ids[g.n-1]; len(voters) < g.n && !g.shape.Calm && g.chance(40) {
		g.line("service %s stray %d", list(voters), stray)
		t := (g.length + g.time()) / 3
		g.at(t, "restart %d", stray)
		g.at(t, "ask %d times 20 every %v", stray, (g.length / 30).Round(time.Microsecond))
	} else if g.versions {
		g.line("service %s versions %d", list(voters), trial.TopVersion)
	} else {
		g.line("service %s", list(voters))
	}
	for range 1 + g.rng.IntN(4) {
		times := 1 + g.rng.IntN(40)
		g.at(g.time()/4, "ask ID times %d every %v", times, (g.length / time.Duration(times)).Round(time.Microsecond))
	}
	for _, id := range g.ids {
		if g.chance(40) {
			g.at(0, "machine %d lag %v", id, time.Millisecond<<g.rng.IntN(7))
		}
	}
	g.at(g.length, "start all")
}
