package programs

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/protocol/core"
	"stampede/internal/testkit/testenv"
)

const (
	// floodTime is how long requesters send. It is enough for several stuck calls, if debts did not prevent these.
	floodTime = time.Second

	// unrelatedWait is how long, by docs/promises.md, a sender can wait for the readers of other senders.
	unrelatedWait = 50 * ms
)

// Requesters send as fast as they may to a server that is far slower, and other readers may pause. A further sender
// has only readers that keep up, and must not wait. Each of these roles has a host of its own.
func TestRandomProgramsSlowOnlyTheirSenders(t *testing.T) {
	testenv.OnRequest(t)
	runSeeds(t, testenv.Seeds(5, 60), func(t *testing.T, c *evstest.Cluster) {
		r := c.Rand
		requesters, stages := pick(r, 1, 1, 2), pick(r, 1, 1, 1, 2)
		shared := drawShared(r, requesters+stages+1)
		if !oneIn(r, 8) {
			shared.Compress = evs.CompressNone
		}
		if hosts := shared.Expect.Count; shared.Compress != evs.CompressNone || drawOlder(hosts) < hosts {
			// Without debts, a slow server whose requests fill the reassembly memory would stall the other servers.
			shared.Limits.ReassemblyBytes = 4 * core.LeastHistory(hosts)
		}
		w := newWorld(t, c, shared)
		w.settle()
		f := w.openFlood(requesters, stages)
		w.settle()
		f.run()
		named := w.end()
		if !t.Failed() {
			f.checkRefusals(named)
			f.checkDebts()
		}
	})
}

// flood is a pipeline whose first server is overloaded, with an unrelated sender.
type flood struct {
	pipeline
	unrelated *program
	faults    evstest.Faults
	pauses    bool        // whether readers pause
	stop      atomic.Bool // whether the senders are to end

	longestCall time.Duration // longest call of the unrelated sender
	backlog     int           // most bytes that were sent to the first server, but not received
	worked      time.Duration // time for which that server has worked during the flood
}

func (w *world) openFlood(requesters, stages int) *flood {
	r, hosts := w.rand, slices.Clone(w.hosts)
	r.Shuffle(len(hosts), func(i, k int) { hosts[i], hosts[k] = hosts[k], hosts[i] }) // Any of them may be the sequencer.
	f := &flood{
		w: w, stages: stages, requesters: hosts[:requesters], bytes: math.MaxInt,
		unrelated: w.openSender(hosts[len(hosts)-1]),
		faults:    evstest.Faults{Loss: pick(r, 0., 0, 1), Delay: pick(r, 0, ms/2)},
		pauses:    oneIn(r, 3),
	}
	f.sizes = pick(r, []int{1000}, []int{200, 3000}, []int{17_000}, []int{64, 3000, w.shared.Limits.MaxMessageBytes})
	if !w.chargesAll() {
		f.bytes = 4 * leastBuffer // Copies for stuck calls would let far more through, which is expensive.
	}
	ratio, work := pick(r, 0, 0.5, 1, 1, 3), pick(r, 20*ms, 50*ms)
	for stage, at := range hosts[requesters:][:stages] {
		plan := serverPlan{from: groups[stage], to: groups[stage+1], ratio: ratio, budget: math.MaxInt, workers: pick(r, 0, 0, 0, 1, 4)}
		plan.work = work * time.Duration(max(plan.workers, 1))
		plan.otherHandle = plan.workers > 0 && oneIn(r, 2)
		o := drawServerOptions(r, plan)
		if w.chargesAll() {
			o.AllGroups = false // The server must not be a reader of the unrelated sender.
			o.WhenFull = pick(r, evs.OverflowDefault, evs.OverflowBlock)
			o.QueueBytes = pick(r, 0, 10_000, 300_000)
		}
		f.servers = append(f.servers, w.openServer(at, plan, drawForm(r), o))
		ratio, work = 1, 0
	}
	return f
}

// run floods the first server for floodTime, and waits until all calls have returned.
func (f *flood) run() {
	w, r := f.w, f.w.rand
	w.c.Disturb(f.faults)
	for _, h := range w.hosts {
		pauses := f.pauses && h.mayPauseBesideOthers()
		h.calm.Store(!pauses)
		h.stalled.Store(pauses && oneIn(r, 4))
	}
	f.began = time.Now()
	var senders []*program
	for _, at := range f.requesters {
		b := f.drawRequests(len(f.requesters))
		b.stop = &f.stop
		g := w.openSender(at)
		g.startBurst(b)
		senders = append(senders, g)
	}
	b := drawForm(r)
	f.unrelated.startSending(func() error { return f.sendUnrelated(&b) })
	first := f.servers[0]
	for time.Since(f.began) < floodTime {
		time.Sleep(10 * ms)
		waiting := -first.received.Load()
		for _, g := range senders {
			waiting += g.sentBytes.Load()
		}
		f.backlog = max(f.backlog, int(waiting))
	}
	f.worked = time.Duration(first.worked.Load()) / time.Duration(max(first.workers, 1))
	f.stop.Store(true)
	w.drain()
	w.settle()
}

// mayPauseBesideOthers reports whether the unrelated sender can go on while the readers of a host pause. It cannot if one
// of them gets all groups, or if they are so many that they use up the memory for copies.
func (h *host) mayPauseBesideOthers() bool {
	const maxSlowHandles = 4
	slow := 0
	for _, g := range h.programs {
		if g.habits.sleep == 0 || g.options.WhenFull == evs.OverflowDisconnect {
			continue
		}
		if g.options.AllGroups {
			return false
		}
		slow++
	}
	return slow <= maxSlowHandles
}

// sendUnrelated sends 2 MB/s to a group that nobody has joined, evenly or in bursts that exceed its share of the history.
func (f *flood) sendUnrelated(b *burst) error {
	const bytesPerSecond = 2_000_000
	g, to := f.unrelated, []evs.Group{evs.GroupNamed("unrelated")}
	size := min(pick(b.rand, 1000, 3000, 17_000), g.h.MaxMessageBytes())
	count := pick(b.rand, 20_000, 20_000, 700_000) / size
	timed := func(call func() error) error {
		began := time.Now()
		defer func() { f.longestCall = max(f.longestCall, time.Since(began)) }()
		return call()
	}
	for !f.stop.Load() {
		for range count {
			d := g.newDraft(b, pick(b.rand, byGroups, byConfirmed), to, size)
			if err := timed(func() error { return g.mcast(f.w.ctx, d) }); err != nil {
				return err
			}
			g.noteAccepted(d)
		}
		if err := timed(func() error { return g.h.Flush(f.w.ctx) }); err != nil {
			return err
		}
		time.Sleep(time.Duration(count*size) * time.Second / bytesPerSecond)
	}
	return nil
}

// checkDebts checks that the requesters have waited for the server, as long as necessary, and that nobody else has.
func (f *flood) checkDebts() {
	w, first := f.w, f.servers[0]
	if !w.chargesAll() {
		return
	}
	w.t.Logf("longest unrelated call %v, backlog %d, work %v", f.longestCall, f.backlog, f.worked)
	if f.longestCall > unrelatedWait+networkWait(f.faults) {
		w.fault("%v has waited for %v, although its readers keep up; the flood was for %v", f.unrelated, f.longestCall, first)
	}
	if f.pauses {
		return // Then the server can wait for the readers of its replies, and debts can be waived.
	}
	if limit := f.backlogLimit(); f.backlog > limit {
		w.fault("%d bytes have waited for %v, want at most %d", f.backlog, first, limit)
	}
	if f.worked < floodTime/2 {
		w.fault("%v has worked for only %v of a flood of %v", first, f.worked, floodTime)
	}
}

// networkWait returns how long a call can wait for a network with these faults.
func networkWait(faults evstest.Faults) time.Duration {
	const roundTrips = 40 // A Flush can need so many to take a full send queue through the smallest window.
	wait := roundTrips * 2 * faults.Delay
	if faults.Loss > 0 {
		wait += 100 * ms // Congestion control can slow a sender down for so long.
	}
	return wait
}

// backlogLimit returns the queue of the first server, and for each requester its send queue and two shares of the history.
// The second share is for what a requester sends before it learns of its debt.
func (p *pipeline) backlogLimit() int {
	g := p.servers[0].in
	history := math.MaxInt
	for _, h := range p.w.hosts {
		history = min(history, h.config.Limits.HistoryBytes)
	}
	share := history / 2 / len(p.w.hosts)
	limit := cmp.Or(g.options.QueueBytes, g.host.config.Limits.HistoryBytes/8)
	for _, h := range p.requesters {
		limit += h.sendQueueBytes() + 2*share
	}
	return limit
}
