package programs

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/protocol/core"
	"stampede/internal/testkit/testenv"
)

// A client floods a server, or a pipeline of servers, whose last replies go to a reader that is slow or pauses. That reader
// waits for nobody, so there is no cycle: each server must wait for the next, however long that takes, and drop no reply.
// Some servers give their calls deadlines, and an unrelated sender may lend its memory meanwhile.
func TestRandomProgramsWaitForASlowEnd(t *testing.T) {
	testenv.OnRequest(t)
	runSeeds(t, testenv.Seeds(6, 100), func(t *testing.T, c *evstest.Cluster) {
		plan := drawChainPlan(c.Rand)
		t.Logf("%+v", plan)
		w := newWorldWith(t, c, plan.drawShared(c.Rand), noOlderHost) // Beside an older host, a server waits for its own backlog.
		w.settle()
		ch := w.openChain(plan)
		w.settle()
		ch.run()
		w.end()
		ch.check()
	})
}

// A placement says where the last replies of a chain are read.
type placement string

const (
	byClientHandle placement = "the client's handle"
	atClientHost   placement = "another handle of the client's host"
	atOwnHost      placement = "a host of its own"
)

// chainPlan is the shape of a chain.
type chainPlan struct {
	servers int // 0 if the client sends to the reader at the end
	end     placement
	pace    pace // how fast the last reader of the pipeline reads
	lends   bool // whether there is a lender
}

// pace says how slowly a program reads.
type pace struct {
	bytesPerSecond int
	pause          time.Duration // 0 if it reads steadily
	between        time.Duration // time for which it reads between two pauses
}

func drawChainPlan(r *rand.Rand) chainPlan {
	p := chainPlan{
		servers: pick(r, 1, 1, 1, 2, 3),
		end:     pick(r, byClientHandle, atClientHost, atClientHost, atOwnHost),
		pace:    pace{bytesPerSecond: pick(r, 200_000, 1_000_000, 2_000_000)},
		lends:   oneIn(r, 3),
	}
	if p.lends && oneIn(r, 2) { // Only such a flood holds up no other traffic, so that nothing but the loan has it copied.
		p.servers = 0
		p.end = atOwnHost
	}
	// By docs/known-faults.md, a reader that pauses while a send waits on the same handle looks like part of a cycle.
	if p.end != byClientHandle && oneIn(r, 2) {
		p.pace.pause = pick(r, 250*ms, 500*ms, time.Second, 3*time.Second)
		p.pace.between = pick(r, 10*ms, 300*ms)
	}
	return p
}

// drawShared draws the settings for a chain. The client and each server have a host of their own, because the handles of a
// processor share its credit. So has the lender, unless it can use the host of the last reader, which sends nothing else.
func (p chainPlan) drawShared(r *rand.Rand) evs.Config {
	hosts := 1 + p.servers
	if p.end == atOwnHost || p.lends {
		hosts++
	}
	c := drawShared(r, hosts)
	if p.lends {
		allowLending(&c)
		c.Limits.HistoryBytes = pick(r, 0, 4, 4) * core.LeastHistory(hosts) // In a small share, a loan counts as much traffic.
	}
	return c
}

// delay returns the time that a reader needs for some events. That is always too short to look like a pause.
func (p pace) delay(events []evs.Event) time.Duration {
	bytes := 0
	for i := range events {
		bytes += payloadBytes(&events[i])
	}
	return min(time.Duration(bytes)*time.Second/time.Duration(p.bytesPerSecond), stuckTimeout*3/4)
}

// chain is a pipeline without a cycle, whose end is slow.
type chain struct {
	pipeline
	plan   chainPlan
	faults evstest.Faults
	client *program
	lender *program    // nil if there is none
	stop   atomic.Bool // whether the senders are to end, and the last reader is to keep up

	backlog     int           // most bytes that were sent to the first server, but not received
	longestLoan time.Duration // longest time from a call of the lender to its event Released
}

// chainTime is how long the client of a chain sends. It is enough to fill all queues, and for the longest pause.
const chainTime = 4 * time.Second

// stageGroup returns the group of the messages to a stage of a chain. Few other programs join it, which keeps a world cheap.
func stageGroup(stage int) evs.Group { return groups[len(groups)-1-stage] }

func (w *world) openChain(plan chainPlan) *chain {
	r, hosts := w.rand, slices.Clone(w.hosts)
	r.Shuffle(len(hosts), func(i, k int) { hosts[i], hosts[k] = hosts[k], hosts[i] }) // Any of them may be the sequencer.
	c := &chain{
		w: w, stages: plan.servers, requesters: hosts[:1], bytes: math.MaxInt,
		plan:   plan,
		faults: evstest.Faults{Loss: pick(r, 0., 0, 1), Delay: pick(r, 0, ms/2)},
	}
	if plan.lends {
		c.faults.Loss = 0 // Congestion control would make a loan wait for the network for longer than it may for a reader.
	}
	c.sizes = pick(r, []int{1000}, []int{200, 3000}, []int{17_000}, []int{64, 3000, w.shared.Limits.MaxMessageBytes})
	ratio := pick(r, 1., 1, 3)
	for stage, at := range hosts[1:][:plan.servers] {
		p := serverPlan{
			from: stageGroup(stage), to: stageGroup(stage + 1), ratio: ratio, budget: math.MaxInt,
			work: pick(r, 0, ms), workers: pick(r, 0, 0, 0, 1, 4), deadline: pick(r, 0, 0, 0, 20*ms, 300*ms, time.Second),
		}
		p.otherHandle = p.workers > 0 && oneIn(r, 3)
		c.servers = append(c.servers, w.openServer(at, p, drawDenseForm(r), drawWaitingOptions(r)))
		ratio = 1
	}
	last := hosts[len(hosts)-1]
	switch plan.end {
	case byClientHandle:
		c.client = c.openEnd(hosts[0])
	case atClientHost:
		c.client = w.openSender(hosts[0])
		c.openEnd(hosts[0])
	case atOwnHost:
		c.client = w.openSender(hosts[0])
		c.openEnd(last)
	}
	if plan.lends {
		c.lender = w.openSender(last)
	}
	return c
}

// drawWaitingOptions draws the options of a handle whose senders wait for it, and that gets only the groups that it joins.
func drawWaitingOptions(r *rand.Rand) evs.HandleOptions {
	o := drawOptions(r)
	o.AllGroups = false
	o.WhenFull = pick(r, evs.OverflowDefault, evs.OverflowBlock)
	o.QueueBytes = pick(r, 0, 10_000, 300_000)
	return o
}

// drawDenseForm is drawForm for messages that compress by less than 5:1, so that they can become debts.
func drawDenseForm(r *rand.Rand) burst {
	b := drawForm(r)
	b.noise = pick(r, 96, 256, 256)
	return b
}

// openEnd opens the reader of the last replies.
func (c *chain) openEnd(at *host) *program {
	w, p := c.w, c.plan.pace
	how := habits{way: pick(w.rand, byEvents, byReceive, byReceive, byTryReceive), batch: pick(w.rand, 1, 7)}
	g := w.openIdle(at, drawWaitingOptions(w.rand), how, stageGroup(c.stages))
	var nextPause time.Time
	g.work = func(events []evs.Event) {
		if c.stop.Load() || events[0].Kind != evs.Deliver {
			return
		}
		time.Sleep(p.delay(events))
		if p.pause > 0 && time.Now().After(nextPause) {
			for end := time.Now().Add(p.pause); time.Now().Before(end) && !c.stop.Load(); {
				time.Sleep(10 * ms)
			}
			nextPause = time.Now().Add(p.between)
		}
	}
	w.tasks.Go(g.receiveAll)
	return g
}

// run lets the client send for chainTime, and waits until all calls have returned.
func (c *chain) run() {
	w := c.w
	w.c.Disturb(c.faults)
	c.began = time.Now()
	requests := drawDenseForm(w.rand)
	c.client.startSending(func() error { return c.sendRequests(&requests) })
	if c.lender != nil {
		b := drawDenseForm(w.rand)
		c.lender.startSending(func() error { return c.lend(&b) })
	}
	for time.Since(c.began) < chainTime {
		time.Sleep(10 * ms)
		if len(c.servers) > 0 {
			c.backlog = max(c.backlog, int(c.client.sentBytes.Load()-c.servers[0].received.Load()))
		}
	}
	c.stop.Store(true)
	w.drain()
	w.settle()
}

// sendRequests floods the first server. It does not retry, because the client is in no cycle either.
func (c *chain) sendRequests(b *burst) error {
	g := c.client
	for !c.stop.Load() {
		size := min(pick(b.rand, c.sizes...), g.h.MaxMessageBytes())
		d := g.newDraft(b, pick(b.rand, byGroups, byGroups, byConfirmed), []evs.Group{stageGroup(0)}, size)
		if err := g.mcast(c.w.ctx, d); err != nil {
			return err
		}
		g.noteAccepted(d)
	}
	return nil
}

// lend sends long messages without a copy to a group that nobody has joined, and waits until each is released.
func (c *chain) lend(b *burst) error {
	g := c.lender
	for !c.stop.Load() {
		time.Sleep(upTo(b.rand, 500*ms))
		d := g.newDraft(b, byZeroCopy, []evs.Group{evs.GroupNamed("unrelated")}, batch.DefaultMinLendBytes+b.rand.IntN(9000))
		began := time.Now()
		if err := g.mcast(c.w.ctx, d); err != nil {
			return err
		}
		g.noteAccepted(d)
		for g.hasLoans() && c.w.ctx.Err() == nil {
			time.Sleep(ms)
		}
		c.longestLoan = max(c.longestLoan, time.Since(began))
	}
	return nil
}

// check checks that the servers and the client have waited, and that the lender has not. world.end has checked that no
// handle has ended with ErrSlow, and that each reply that was accepted has arrived.
func (c *chain) check() {
	w := c.w
	w.t.Logf("backlog %d, longest loan %v", c.backlog, c.longestLoan)
	for _, s := range c.servers {
		if len(s.refusals) > 0 {
			first := s.refusals[0]
			w.fault("%v has dropped replies %d times without a cycle, first after a call at %v that took %v",
				s, len(s.refusals), first.began.Sub(c.began), first.took())
		}
	}
	if len(c.servers) > 0 && w.chargesAll() && c.backlog > c.backlogLimit() {
		w.fault("%d bytes have waited for %v, want at most %d", c.backlog, c.servers[0], c.backlogLimit())
	}
	if c.longestLoan > unrelatedWait+networkWait(c.faults) {
		w.fault("%v has waited %v for the event Released, although its readers keep up", c.lender, c.longestLoan)
	}
}
