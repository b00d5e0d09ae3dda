package programs

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// Goroutines with messages of different lengths keep the send queues full, while all readers keep up. None of them
// may wait far longer than the others.
func TestRandomProgramsTakeTurns(t *testing.T) {
	runSeeds(t, testenv.Seeds(8, 100), func(t *testing.T, c *evstest.Cluster) {
		r := c.Rand
		shared := drawShared(r, pick(r, 1, 2, 2, 3))
		shared.Compress = evs.CompressNone // A message must take as much of the queue as it is long.
		w := newWorld(t, c, shared)
		w.settle()
		c.Disturb(evstest.Faults{Loss: pick(r, 0., 0, 1), Delay: pick(r, 0, ms/2)})
		for _, h := range w.hosts[:min(len(w.hosts), pick(r, 1, 2))] {
			w.startCrowd(h)
		}
		w.drain()
		w.settle()
		w.end()
	})
}

// crowd is the goroutines that send at one host. It measures a wait in the bytes that the others send meanwhile, so that
// its bound does not depend on the speed of the network.
type crowd struct {
	queueBytes int // how much the send queue can hold

	mu       sync.Mutex
	accepted int       // bytes of the calls that have succeeded
	calls    []*wait   // calls that are under way
	now      time.Time // time at which a call last began or ended
}

// wait is a call of a crowd.
type wait struct {
	size     int // length of its message
	deadline int // value of crowd.accepted by which it must have its turn; 0 during the simulated moment in which it began
}

// allowance returns how many bytes others may send while a call waits behind all others that are under way.
//
// By docs/promises.md, a sender waits about as long as the send queue and the earlier waiters need. The queue counts three
// times: a sender can first yield to a congested network and then wait for room, and others can fill the queue while it
// wakes. That page also names two cases in which the earlier waiters need more than their own bytes.
func (c *crowd) allowance(w *wait) int {
	const (
		longBytes   = 10_000
		manyWaiters = 16
		crowdFactor = 16
	)
	bytes := 3 * c.queueBytes
	for _, earlier := range c.calls {
		switch {
		case earlier == w:
		case w.size >= longBytes && earlier.size >= longBytes:
			bytes += c.queueBytes // Short messages keep the queue full until the earlier long one has left it.
		case len(c.calls) > manyWaiters:
			bytes += earlier.size * crowdFactor // Woken senders go on sending.
		default:
			bytes += earlier.size
		}
	}
	return bytes
}

// setDeadlines gives the calls of the previous simulated moment their deadlines. Such calls reach the queue in any order,
// so each of them counts as earlier than the others. c.mu is held.
func (c *crowd) setDeadlines() {
	if time.Now().Equal(c.now) {
		return
	}
	c.now = time.Now()
	for _, w := range c.calls {
		if w.deadline == 0 {
			w.deadline = c.accepted + c.allowance(w)
		}
	}
}

// begin notes that a call with a message of a size begins.
func (c *crowd) begin(size int) *wait {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setDeadlines()
	w := &wait{size: size}
	c.calls = append(c.calls, w)
	return w
}

// excess returns how many bytes the others have sent after the deadline of a call.
func (c *crowd) excess(w *wait) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setDeadlines()
	if w.deadline == 0 {
		return 0
	}
	return max(c.accepted-w.deadline, 0)
}

// end notes that a call has returned. It reports whether the crowd should go on, so that a sender that starves would
// miss its deadline.
func (c *crowd) end(w *wait) (more bool) {
	const queues = 8
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setDeadlines()
	c.calls = slices.DeleteFunc(c.calls, func(o *wait) bool { return o == w })
	c.accepted += w.size
	return c.accepted < queues*c.queueBytes
}

func (w *world) startCrowd(at *host) {
	const variedSenders = 8 // The others flood with short messages, through one handle.
	r, limits := w.rand, at.config.Limits
	c := &crowd{queueBytes: at.sendQueueBytes()}
	shared := w.openSender(at)
	for i := range pick(r, 2, 3, 8, 8, 40, 300) {
		b := drawForm(r)
		b.goroutine = i
		g, way := shared, pick(r, byGroups, byGroups, byConfirmed, byZeroCopy)
		size := pick(r, 300, 1000, 3000)
		if i < variedSenders {
			size = pick(r, size, size, 17_000, limits.MaxMessageBytes)
		}
		if 0 < i && i < variedSenders { // The first goroutine always floods.
			b.gap = pick(r, 0, 0, ms/20, ms)
			if oneIn(r, 2) {
				g = w.openSender(at)
				way = pick(r, way, byTryGroups) // A place in line belongs to a handle.
			}
		}
		size = min(size, limits.MaxMessageBytes)
		to := drawGroups(r)[:1]
		w.unfinished.Add(1)
		w.tasks.Go(func() {
			defer w.unfinished.Add(-1)
			for c.send(g, g.newDraft(&b, way, to, size)) {
				time.Sleep(b.gap)
			}
		})
	}
}

// send sends a message, checks that it has had its turn in time, and reports whether the goroutine should go on.
func (c *crowd) send(g *program, d draft) bool {
	began, w := time.Now(), c.begin(len(d.payload))
	err := g.mcast(g.w.ctx, d)
	excess := c.excess(w)
	for d.way == byTryGroups && errors.Is(err, evs.ErrQueueFull) {
		excess = c.excess(w) // What others send after the last refusal does not count.
		time.Sleep(ms / 4)
		err = g.mcast(g.w.ctx, d)
	}
	more := c.end(w)
	if err != nil {
		g.w.fault("%v: a send, while all readers keep up: %v", g, err)
		return false
	}
	g.noteAccepted(d)
	if excess > 0 {
		g.w.fault("%v: a message of %d bytes has waited for %v, in which others have sent %d bytes too many", g, w.size, time.Since(began), excess)
	}
	return more
}
