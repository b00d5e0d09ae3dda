package programs

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/protocol/core"
	"stampede/internal/testkit/testenv"
)

// leastBuffer is the smallest retransmission buffer. A sender blocks when a member lags behind it by a whole one.
var leastBuffer = core.LeastHistory(1)

// Servers answer a burst of requests, whose replies are more than the send queue and the retransmission buffer hold.
// Other servers may answer the replies, and readers may pause. The network is sound, apart from a little loss.
func TestRandomProgramsAnswerBursts(t *testing.T) {
	testenv.OnRequest(t)
	runSeeds(t, testenv.Seeds(8, 200), func(t *testing.T, c *evstest.Cluster) {
		w := newWorld(t, c, drawShared(c.Rand, pick(c.Rand, 1, 2, 2, 2, 3, 3, 4)))
		w.settle()
		p := w.openPipeline()
		w.settle()
		p.run()
		named := w.end()
		if !t.Failed() {
			p.checkRefusals(named)
			p.checkPace()
		}
	})
}

// pipeline is a chain of servers. Those of stage n answer the messages to groups[n], and reply to groups[n+1]. So
// the other programs of the world get requests and replies, too.
type pipeline struct {
	w       *world
	bytes   int   // total length of all requests
	sizes   []int // as in burst
	stages  int
	servers []*server

	requesters []*host   // hosts of the requesters
	began      time.Time // time at which they began to send
	readsLate  bool      // whether one of them reads its replies only after its last request, which is a cycle
}

func (w *world) openPipeline() *pipeline {
	r := w.rand
	p := &pipeline{w: w, stages: pick(r, 1, 1, 1, 2, 3)}
	p.sizes = pick(r, []int{1000}, []int{200, 3000}, []int{17_000}, []int{64, 3000, w.shared.Limits.MaxMessageBytes})
	ratio, budget := pick(r, 0.5, 1, 1, 3, 3, 8), 3*leastBuffer
	p.bytes = int(float64(budget) / max(ratio, 1))
	lastServers := pick(r, 1, 1, 1, 2)
	if len(w.hosts) <= 2 && oneIn(r, 5) { // This flood can outlast the copies. With more hosts or servers it would be expensive.
		lastServers = 1
		p.stages = 1
		p.sizes = []int{2000}
		p.bytes = (copiedHistories + 1) * core.LeastHistory(len(w.hosts))
		ratio, budget = 8, p.bytes+2*leastBuffer
	}
	for stage := range p.stages {
		servers := 1
		if stage == p.stages-1 {
			servers = lastServers
		}
		for range servers {
			plan := serverPlan{
				from: groups[stage], to: groups[stage+1], ratio: ratio, budget: budget,
				work: pick(r, 0, ms, ms), workers: pick(r, 0, 0, 0, 1, 4),
			}
			// A call with a deadline below stuckTimeout is never blocked, so a cycle would last for as long as it is repeated.
			plan.deadline = pick(ownSource(fmt.Sprint("deadline ", len(p.servers))), 0, 0, 0, 250*ms, 350*ms, time.Second)
			plan.otherHandle = plan.workers > 0 && oneIn(r, 3)
			p.servers = append(p.servers, w.openServer(pick(r, w.hosts...), plan, drawForm(r), drawServerOptions(r, plan)))
		}
		ratio = 1
	}
	return p
}

// run sends the requests, and waits until all calls have returned. In half of the worlds, readers pause at first.
func (p *pipeline) run() {
	w, r := p.w, p.w.rand
	w.c.Disturb(evstest.Faults{Loss: pick(r, 0., 0, 1), Delay: pick(r, 0, ms/2)})
	pauses := oneIn(r, 2)
	for _, h := range w.hosts {
		h.calm.Store(!pauses)
		h.stalled.Store(pauses && oneIn(r, 2))
	}
	p.began = time.Now()
	requesters := pick(r, 1, 1, 2)
	for range requesters {
		b := p.drawRequests(requesters)
		at := pick(r, w.hosts...)
		p.requesters = append(p.requesters, at)
		if pauses && oneIn(r, 3) {
			p.requestBeforeReading(at, b)
		} else {
			w.openSender(at).startBurst(b)
		}
	}
	if pauses {
		time.Sleep(pick(r, 100*ms, 300*ms, 700*ms))
	}
	w.drain()
	w.settle()
}

// drawRequests draws the burst of one of so many requesters.
func (p *pipeline) drawRequests(requesters int) burst {
	b := drawForm(p.w.rand)
	b.count = p.bytes
	b.bytes = p.bytes / requesters
	b.sizes = p.sizes
	b.audiences = [][]evs.Group{groups[:1]}
	return b
}

// requestBeforeReading starts a requester that reads the replies only after its last request, or after ErrWouldBlock.
func (p *pipeline) requestBeforeReading(at *host, b burst) {
	w := p.w
	p.readsLate = true
	g := w.openIdle(at, evs.HandleOptions{}, habits{way: byReceive, batch: 64}, groups[p.stages])
	g.startSending(func() (err error) {
		for bytes := 0; bytes < b.bytes && err == nil; {
			size := max(min(pick(b.rand, b.sizes...), g.h.MaxMessageBytes()), idBytes)
			bytes += size
			d := g.newDraft(&b, byGroups, b.audiences[0], size)
			if err = g.mcast(w.ctx, d); err == nil {
				g.noteAccepted(d)
			}
		}
		g.pausedUntil = time.Now()
		w.tasks.Go(g.receiveAll)
		if errors.Is(err, evs.ErrWouldBlock) {
			return nil
		}
		return err
	})
}

// lastPause returns when the last pause has ended of a reader that can make senders wait, other than except.
func (p *pipeline) lastPause(except *program) (end time.Time) {
	for _, h := range p.w.hosts {
		for _, g := range h.programs {
			if g != except && g.options.WhenFull != evs.OverflowDisconnect && g.pausedUntil.After(end) {
				end = g.pausedUntil
			}
		}
	}
	return end
}

// needsStuckCalls reports whether a server can wait for itself in spite of debts. It can if some messages cause no debts,
// or if it gets messages that are caused by those of its own processor.
func (p *pipeline) needsStuckCalls() bool {
	sendersBefore := slices.Clone(p.requesters)
	for _, s := range p.servers {
		if s.in.options.AllGroups || slices.Contains(sendersBefore, s.in.host) {
			return true
		}
		if s.to != groups[p.stages] {
			sendersBefore = append(sendersBefore, s.in.host)
		}
	}
	return !p.w.chargesAll()
}

// isHeldUpByServer reports whether a stuck server may have stalled the cluster during a call of s. Another one does until
// its own copy or error, which can come too late for the call. Any server does if its replies to one batch of events
// need two copies, because each further copy needs a receiving call.
func (p *pipeline) isHeldUpByServer(s *server, c call) bool {
	isLater := func(o call) bool { return o.began.After(c.began) && o.overlaps(c) }
	return slices.ContainsFunc(p.servers, func(o *server) bool {
		if slices.ContainsFunc(o.uncopied, c.overlaps) {
			return true
		}
		return o != s && (slices.ContainsFunc(o.stuck, isLater) || slices.ContainsFunc(o.refusals, c.overlaps))
	})
}

// checkRefusals checks that servers have got ErrWouldBlock only where docs/known-faults.md admits it. Without a cycle,
// they never may. In a cycle, they may while another goroutine was slow to read. Where debts do not suffice, a stuck server
// is a reason too, and so is a backlog that is too long for a copy.
func (p *pipeline) checkRefusals(named map[name]*message) {
	needsStuckCalls := p.needsStuckCalls()
	for _, s := range p.servers {
		var own *program
		if s.workers == 0 {
			own = s.in // It cannot pause during its own call.
		}
		var pauseEnd time.Time
		if needsStuckCalls || p.readsLate {
			pauseEnd = p.lastPause(own)
		}
		var previous time.Time
		for _, call := range s.refusals {
			isRepeat := call.ended.Sub(previous) < stuckTimeout // Such an error comes at once, so that the server does not crawl.
			previous = call.ended
			if isRepeat || call.began.Before(pauseEnd) || needsStuckCalls && p.isHeldUpByServer(s, call) {
				continue
			}
			received, _ := slices.BinarySearchFunc(s.out.events, call.at, func(e event, at int64) int { return int(e.at - at) })
			backlog := s.out.greatestBacklog(named, received, call.at)
			backlog += backlog / 7 // The processor also counts the record that it has for each datagram.
			if limit := copiedHistories * s.out.host.config.Limits.HistoryBytes; backlog < limit || !needsStuckCalls {
				p.w.fault("%v gets ErrWouldBlock from a call at %v that took %v, although no pause in a cycle explains it, and at most %d of %d bytes were waiting",
					s, call.began.Sub(p.began), call.took(), backlog, limit)
				break
			}
		}
	}
}

// checkPace checks that no server has crawled after the last pause. Whether a wait ends with a copy or with
// ErrWouldBlock, it takes at most twice stuckTimeout, and the server can then send a retransmission buffer. Only a quarter
// of that counts here, because datagrams are not all full, and a copy can end early. A wait without a copy gains nothing.
// Where debts suffice, there are no such waits.
func (p *pipeline) checkPace() {
	began := p.began
	if end := p.lastPause(nil); end.After(began) {
		began = end
	}
	bytesPerWait := leastBuffer / 4
	waits := p.bytes / bytesPerWait // A requester may share the buffer of a server.
	for _, s := range p.servers {
		waits += 1 + s.sent/bytesPerWait + len(s.uncopied)
	}
	if !p.needsStuckCalls() {
		waits = 2 + waits/32 // The work and the network take time too, and more for more bytes.
	}
	limit := time.Duration(waits) * 2 * stuckTimeout
	for _, s := range p.servers {
		if took := s.endedAt.Sub(began); took > limit {
			p.w.fault("%v has needed %v instead of at most %v for %d bytes, with %d times ErrWouldBlock", s, took, limit, s.sent, len(s.refusals))
		}
	}
}
