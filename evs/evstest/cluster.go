package evstest

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
)

// Cluster is a network in memory and the processors on it. Its methods end the test if they are
// called wrongly, so only the goroutine of the test may call them.
type Cluster struct {
	// Rand is for what the test itself decides at random: the numbers depend on the seed only.
	Rand *rand.Rand

	t     *testing.T
	seed  uint64
	log   *slog.Logger
	hub   hub.Hub
	limit *time.Timer
	chaos *rand.Rand // source of the random faults that Cluster.Chaos injects

	mu      sync.Mutex
	members map[evs.ProcessorID]*member // latest start of each processor, by ID, including processors that have ended
	apart   map[evs.ProcessorID]bool
	faults  Faults
	links   map[link]Faults
}

type link struct{ from, to evs.ProcessorID }

// member is the newest incarnation of a processor.
type member struct {
	number uint64 // number of times that the test has started this processor, from 1
	port   *hub.Port
	p      *evs.Processor // the processor, if Cluster.Handle has opened it; nil if the tested program has, with Cluster.Config
	rand   *rand.Rand     // source of the processor's random delays and losses; only its event loop uses it
}

func newCluster(t *testing.T, seed uint64) *Cluster {
	c := &Cluster{
		Rand: source(seed, 0), chaos: source(seed, 1), t: t, seed: seed, log: slog.New(newTestLog(t.Output())),
		members: map[evs.ProcessorID]*member{}, links: map[link]Faults{},
	}
	c.hub.Carry = c.carry
	c.limit = time.AfterFunc(maxTime, c.tooLong)
	return c
}

// Config returns the settings of a processor that takes part in the cluster. The program can change
// them, except Network, and gives them to evs.New. Call Config again for each start.
func (c *Cluster) Config(id evs.ProcessorID) evs.Config {
	c.t.Helper()
	before := c.member(id)
	if before.runs() {
		c.t.Fatalf("processor %d runs already: Crash or close it first", id)
	}
	time.Sleep(time.Microsecond) // so that each incarnation has a time of its own
	m := &member{number: 1}
	if before != nil {
		m.number += before.number
	}
	m.rand = source(c.seed, uint64(id)<<32|m.number)
	m.port = c.hub.Open(addressOf(id), func() time.Duration { return upTo(m.rand, maxReaction) })
	c.mu.Lock()
	c.members[id] = m
	c.mu.Unlock()
	return evs.Config{
		ID: id, Multicast: netip.MustParseAddrPort("239.192.7.1:5500"), Network: m.port,
		Logger: c.log.With("processor", id),
	}
}

// member returns a processor, or nil if it was never started.
func (c *Cluster) member(id evs.ProcessorID) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[id]
}

// ids returns the processors that were started, in ascending order.
func (c *Cluster) ids() []evs.ProcessorID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.members))
}

func (m *member) runs() bool { return m != nil && m.port.InUse() }

// maxReaction is how long a processor's loop needs at most to react to an event.
const maxReaction = 50 * time.Microsecond

// addressOf returns the address of a processor: 10.0.0.3 for processor 3.
func addressOf(id evs.ProcessorID) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, uint32(id)^10<<24))), 5500)
}

func idAt(a netip.AddrPort) evs.ProcessorID {
	ip := a.Addr().As4()
	return evs.ProcessorID(binary.BigEndian.Uint32(ip[:]) ^ 10<<24)
}

// Handle opens a handle and joins groups. Then it starts the processor, if that does not run yet. So the
// handle misses no message to these groups. If the program joins its groups by itself, name them here, too:
// otherwise it may miss the first messages. Use Config for other settings, also those of evs.HandleOptions.
func (c *Cluster) Handle(id evs.ProcessorID, groups ...evs.Group) *evs.Handle {
	c.t.Helper()
	m := c.member(id)
	start := !m.runs()
	if start {
		p, err := evs.New(c.Config(id))
		c.check(err)
		m = c.member(id)
		m.p = p
	}
	if m.p == nil {
		c.t.Fatalf("processor %d was started with Config: open the handle with its method Handle", id)
	}
	h, err := m.p.Handle(evs.HandleOptions{})
	c.check(err)
	c.check(h.Join(c.t.Context(), groups...))
	if start {
		c.check(m.p.Start(c.t.Context()))
	}
	return h
}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// errCrashed is why the calls of a handle end after Crash. They also match evs.ErrClosed.
var errCrashed = errors.New("the test has crashed the processor")

// Crash ends processors as kill -9 does. The other processors are not told. From now on all calls
// of their handles return evs.ErrClosed. Crash returns when the goroutines that have waited in such calls
// have ended, or wait for something else.
//
// Go cannot kill the rest of the program. It should end by itself when its handle is closed; otherwise the test
// closes what it has open, for example a replica.Replica. Handle and Config start the processor again, as
// a new incarnation.
func (c *Cluster) Crash(ids ...evs.ProcessorID) {
	c.t.Helper()
	c.known(ids)
	c.log.Info("crash", "processors", ids)
	for _, id := range ids {
		c.member(id).port.Break(errCrashed)
	}
	time.Sleep(2 * maxReaction)
	synctest.Wait() // the race detector knows now that the goroutines have ended
}

// Pause stops processors for some time, as a busy machine does. Their programs go on, but nothing
// that they send leaves, and nothing arrives. Pause does not wait for the end of the pause.
func (c *Cluster) Pause(d time.Duration, ids ...evs.ProcessorID) {
	c.t.Helper()
	c.known(ids)
	c.log.Info("pause", "processors", ids, "for", d)
	for _, id := range ids {
		c.member(id).port.Pause(d)
	}
}

// known ends the test if one of the processors was never started.
func (c *Cluster) known(ids []evs.ProcessorID) {
	c.t.Helper()
	for _, id := range ids {
		if c.member(id) == nil {
			c.t.Fatalf("there is no processor %d: Handle or Config make one", id)
		}
	}
}

const (
	maxTime = 10 * time.Minute // longest simulated time that a test may take
	endTime = time.Minute      // simulated time that a test's goroutines get to end after the test
)

// end crashes all processors, and gives their programs time to end.
func (c *Cluster) end() {
	c.limit.Stop()
	c.crashAll(errors.New("the test has ended"))
	time.Sleep(endTime)
}

// tooLong ends a test that waits for something that does not happen.
func (c *Cluster) tooLong() {
	c.t.Errorf("the test has taken %v of the cluster's clock: all processors crash now", maxTime)
	c.crashAll(errCrashed)
}

func (c *Cluster) crashAll(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		m.port.Break(reason)
	}
}
