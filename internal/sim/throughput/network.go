package throughput

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"

	"stampede/batch"
	"stampede/internal/sim/agenda"
	"stampede/internal/sim/netmodel"
	"stampede/sock"
	"stampede/wire"
)

// world is a run: hosts, and the network between them.
type world struct {
	agenda.Agenda // simulated clock and queue of future events

	Run
	costs    *Costs
	card     netmodel.Line // of each host
	hosts    []*host       // simulated hosts, except one that has crashed
	mapped   [][]byte
	wires    *batch.Arena // memory of the packets in transit, held until all receivers have released them
	rng      *rand.Rand
	draining bool // whether the hosts have stopped sending, so that the remaining messages can be delivered
	failure  error

	// To measure what steps cost: a clock in ns, the time that a reading takes, and
	// the last reading.
	stopwatch     func() int64
	tick, lastLap int64
}

func newWorld(r Run, c *Costs, stopwatch func() int64, tick int64) *world {
	w := &world{
		Run: r, costs: c, card: netmodel.Line{Rate: r.Link}, Now: 1000 * ms,
		rng: rand.New(rand.NewPCG(r.Seed, 17)), stopwatch: stopwatch, tick: tick,
	}
	w.wires = batch.NewArena(w.memory(wireBytes))
	shared := &cores{free: r.Shared}
	for i := range r.Hosts {
		h := &host{id: wire.ProcessorID(i + 1), cores: &cores{free: 1}}
		for link := range max(r.Links, 1) {
			h.addresses = append(h.addresses, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(link), byte(i >> 8), byte(i)}), 7000))
		}
		if r.Shared > 0 {
			h.cores = shared
		}
		if w.start(h); w.failure != nil {
			return w
		}
		w.hosts = append(w.hosts, h)
		w.sleep(h, w.Now+w.rng.Int64N(ms))
	}
	if r.Acquainted {
		for _, h := range w.hosts {
			for _, other := range w.hosts {
				h.core.Introduce(other.core.Self(), other.addresses[0])
			}
		}
	}
	return w
}

// memory returns memory that costs nothing until it is used. If there is none, the run fails.
func (w *world) memory(bytes int) []byte {
	b, err := sock.Map(bytes)
	if err != nil {
		w.failf("memory for %d hosts: %w", w.Hosts, err)
		return nil
	}
	w.mapped = append(w.mapped, b)
	return b
}

// unmap ends the world, and frees its memory.
func (w *world) unmap() {
	for _, b := range w.mapped {
		sock.Unmap(b)
	}
}

func (w *world) failf(format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf(format, args...)
	}
}

// advance lets d ns pass, or less if until becomes true. It returns false if until did
// not, or if the run has failed.
func (w *world) advance(ctx context.Context, d int64, until func() bool) bool {
	end := w.Now + d
	for steps := 0; w.failure == nil; steps++ {
		if until != nil && until() {
			return true
		}
		if !w.Next(end) {
			return until == nil
		}
		if steps%1024 == 0 && ctx.Err() != nil {
			w.failure = context.Cause(ctx)
		}
	}
	return false
}

// state of a host's loop.
type state uint8

const (
	asleep state = iota
	ready        // the host's loop is runnable and waits for a free core
	running
)

// cores run the loops of one host, or of all hosts, first come, first served.
type cores struct {
	free    int
	waiting []*host
}

// wake lets a host's loop run as soon as a core is free.
func (w *world) wake(h *host) {
	if h.state != asleep || h.crashed {
		return
	}
	h.state = ready
	h.cores.waiting = append(h.cores.waiting, h)
	w.runNext(h.cores)
}

// runNext lets the next host do a pass if a core is free. The core is busy for what the
// pass costs, and until what it has sent fits the socket's buffer.
func (w *world) runNext(c *cores) {
	if c.free == 0 || len(c.waiting) == 0 {
		return
	}
	h := c.waiting[0]
	c.waiting = c.waiting[1:]
	if h.crashed {
		w.runNext(c)
		return
	}
	c.free--
	h.state = running
	end := w.Now + w.pass(h)
	end = max(end, h.card.EmptyAt()-w.card.Time(sendBuffer))
	w.At(end, func() {
		c.free++
		w.runNext(c)
		h.state = asleep
		if at := w.deadline(h); len(h.inbox) > 0 || h.more || at <= w.Now {
			w.wake(h)
		} else {
			h.todo.add(Wake, 1, 0)
			w.sleep(h, at)
		}
	})
}

// sleep wakes a host at its deadline, unless it has been awake by then.
func (w *world) sleep(h *host, deadline int64) {
	h.wakeAt = deadline
	if deadline < math.MaxInt64 {
		at := deadline
		if w.Jitter > 0 {
			at += w.rng.Int64N(w.Jitter)
		}
		w.At(at, func() {
			if h.state == asleep && h.wakeAt == deadline {
				w.wake(h)
			}
		})
	}
}

// train is datagrams on their way.
type train struct {
	arrival   batch.Received
	count     int
	to        netip.AddrPort // destination of the datagrams; the zero value means all hosts
	receivers int            // number of receivers that have not yet released the datagrams' memory
	bytes     int            // on a link, with all headers
}

func (t *train) release() {
	if t.receivers--; t.receivers <= 0 && t.arrival.Chunk != nil {
		t.arrival.Chunk.Release()
	}
}

// send puts the trains of a pass on the sender's link, each when the kernel has done
// its work for it.
func (w *world) send(h *host) {
	at := float64(w.Now) + w.costs.total(&h.todo) + h.correction
	for i := range h.out.Trains {
		t := &h.out.Trains[i]
		each := t.Count
		if w.Lone {
			each = 1
		}
		destinations := []netip.AddrPort{t.To}
		if w.Unicast && !t.To.IsValid() && h.inOne(len(w.hosts)) {
			destinations = h.core.MemberAddresses()
		}
		for _, to := range destinations {
			for first := 0; first < t.Count; first += each {
				tr := w.copyTrain(h, t, first, each)
				tr.to = to
				at += w.paySend(h, tr)
				h.tally.sent += int64(tr.count)
				start := max(int64(at), h.card.EmptyAt())
				h.card.Offer(start, w.card, tr.bytes)
				w.At(start+w.delay(), func() { w.forward(h, tr) })
			}
		}
	}
}

// copyTrain copies datagrams of a train, as the kernel does.
func (w *world) copyTrain(h *host, t *batch.Train, first, count int) *train {
	tr := &train{count: count}
	var b []byte
	if c := w.wires.Take(); c != nil {
		tr.arrival.Chunk, b = c, c.Bytes[:0]
	}
	var parts [4][]byte
	for k := range count {
		for _, part := range h.out.Datagram(t, first+k, parts[:0]) {
			b = append(b, part...)
		}
	}
	tr.arrival.Bytes, tr.arrival.From, tr.arrival.Link = b, h.addresses[t.Link], t.Link
	if count > 1 {
		tr.arrival.SegmentBytes = t.SegmentBytes
	}
	tr.bytes = len(b) + count*netmodel.Overhead
	return tr
}

// paySend counts the kernel's work for a train, and returns what it costs before the
// train leaves. In a lab the sender's core does the receivers' part, too.
func (w *world) paySend(h *host, t *train) float64 {
	var kernel work
	kernel.add(Send, 1, len(t.arrival.Bytes))
	if w.Shared > 0 {
		receivers := len(w.hosts) - 1
		if t.to.IsValid() {
			receivers = 1
		}
		kernel.add(Forward, receivers, receivers*len(t.arrival.Bytes))
	}
	h.todo.addAll(&kernel)
	return w.costs.total(&kernel)
}

// delay returns the time between two links. A lab's bridge has none: a train arrives
// within the call that sends it.
func (w *world) delay() int64 {
	if w.Shared > 0 {
		return 0
	}
	if w.Reorder > 0 {
		return linkDelay + w.Delay + w.rng.Int64N(w.Reorder)
	}
	return linkDelay + w.Delay
}

// forward takes a train from the switch to its receivers, over the link of each. The
// switch does not wait for the end of a train.
func (w *world) forward(from *host, t *train) {
	if !from.tally.policer.count(t.count, from.policer.Offer(w.Now, netmodel.Policer(w.Policer), t.bytes)) {
		t.release()
		return
	}
	for _, r := range w.hosts {
		if r == from || t.to.IsValid() && t.to != r.addresses[t.arrival.Link] {
			continue
		}
		fate := r.port.Offer(w.Now, w.port(r, t.bytes), t.bytes)
		if !r.tally.port.count(t.count, fate) || w.Loss > 0 && w.rng.Float64() < w.Loss {
			continue
		}
		t.receivers++
		w.At(w.Now+fate.Delay(), func() { w.arrive(r, t) })
	}
	if t.receivers == 0 {
		t.release()
	}
}

// arrive puts a train into a receiver's socket buffer, if it has room.
func (w *world) arrive(h *host, t *train) {
	if h.crashed {
		t.release()
		return
	}
	if w.Shared == 0 {
		h.todo.add(Forward, 1, len(t.arrival.Bytes))
	}
	size := charge(len(t.arrival.Bytes), t.count)
	if h.buffered+size > w.Buffer {
		h.overruns++
		t.release()
		return
	}
	h.buffered += size
	h.inbox = append(h.inbox, arrival{t, w.Now})
	w.wake(h)
}

// charge returns how many bytes of a socket's buffer the kernel counts for a train of
// so many datagrams: sock.Charge, as measured over veth.
func charge(bytes, datagrams int) int {
	if datagrams == 1 {
		const least, each = 832, 900
		return max(least, bytes+each)
	}
	return bytes * 110 / 100
}
