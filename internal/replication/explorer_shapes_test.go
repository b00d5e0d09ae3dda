package replication

import (
	"slices"

	"stampede/internal/replication/model"
)

// A shape is a kind of state. It has no IDs, indexes or epochs, only how these compare. So it is the same for symmetric
// states, and for histories of any length. Shapes guide the explorer, and have no part in its checks.
type shape struct {
	scope  scope
	traits traits
}

type scope uint8

const (
	hostScope    scope = iota // what a replica is doing
	pairScope                 // how two logs relate
	clusterScope              // how all logs relate to the committed one
	scopes
)

// traits has one bit for each answer about a state.
type traits uint64

func (t traits) with(answers ...bool) traits {
	for _, yes := range answers {
		t <<= 1
		if yes {
			t |= 1
		}
	}
	return t
}

func (t traits) withOrder(a, b uint64) traits { return t.with(a < b, a > b) }

// A shapeTracker has the present shapes of a walk, so that only changes are counted.
type shapeTracker struct {
	hosts   [model.MaxHosts]traits
	pairs   [model.MaxHosts][model.MaxHosts]traits
	cluster traits
	// The shapes of the logs are computed again only if one of these has changed.
	memories   [model.MaxHosts]image
	diskEpochs [model.MaxHosts]uint64
}

func newShapeTracker(c *cluster) *shapeTracker {
	t := new(shapeTracker)
	t.updateLogs(c, func(shape) {})
	return t
}

// update reports the shapes that are new after an event at a host.
func (t *shapeTracker) update(c *cluster, i model.Host, report func(shape)) {
	if now := c.hostTraits(i); now != t.hosts[i] {
		t.hosts[i] = now
		report(shape{hostScope, now})
	}
	if core := c.hosts[i].core; memoryImage(core) != t.memories[i] || core.ledger.disk.tail.epoch != t.diskEpochs[i] {
		t.updateLogs(c, report)
	}
}

func (t *shapeTracker) updateLogs(c *cluster, report func(shape)) {
	var logs, ranked [model.MaxHosts]traits
	for i := range c.all().All {
		t.memories[i] = memoryImage(c.hosts[i].core)
		t.diskEpochs[i] = c.hosts[i].core.ledger.disk.tail.epoch
		logs[i] = c.logTraits(i)
	}
	for i := range c.all().All {
		var olderLogs traits
		for j := range c.all().Without(i).All {
			if t.memories[j].last.epoch < t.memories[i].last.epoch {
				olderLogs++
			}
			if now := c.pairTraits(i, j)<<8 | logs[i]<<4 | logs[j]; now != t.pairs[i][j] {
				t.pairs[i][j] = now
				report(shape{pairScope, now})
			}
		}
		ranked[i] = olderLogs<<4 | logs[i]
	}
	slices.Sort(ranked[:])
	var now traits
	for _, r := range ranked {
		now = now<<8 | r
	}
	if now != t.cluster {
		t.cluster = now
		report(shape{clusterScope, now})
	}
}

func (c *cluster) hostTraits(i model.Host) traits {
	h, o := &c.hosts[i], &c.oracle
	x, e, l := &h.core.exchange, &h.core.epoch, &h.core.ledger
	committed := uint64(len(o.committed))
	superseded := committed > 0 && x.number < o.committed[committed-1].Epoch
	fetchedAhead := e.adopted && l.log.last().index >= e.next
	return traits(x.phase).
		with(superseded, x.prolonged, e.adopted, e.follows, l.Counts, len(l.log.sets) > 1).
		with(len(e.fetched) > 0, fetchedAhead, e.fetch.coming.Index != 0, e.fetch.received.Index > l.Committed).
		with(l.disk.tail.index < l.log.sets[0].index, l.disk.synced < l.disk.rewrite, l.disk.tail.index < committed).
		with(len(h.reads) > 0, e.opening < committed, l.InDoubt(), c.copied.used && c.copied.owner == i)
}

// logTraits compares a log with the committed one, in four bits.
func (c *cluster) logTraits(i model.Host) traits {
	l := &c.hosts[i].core.ledger
	committed := c.oracle.committed
	common := min(int(l.log.last().index), len(committed))
	differs := common > 0 && l.log.contradicts(position{committed[common-1].Epoch, uint64(common)})
	lags := !differs && common < len(committed)
	knowsVoters := hostsOf(l.voters()) == c.oracle.votersAfter(committed)
	return traits(0).with(differs, lags, len(l.log.sets) > 1, knowsVoters)
}

func (c *cluster) pairTraits(i, j model.Host) traits {
	a, b := &c.hosts[i].core.ledger, &c.hosts[j].core.ledger
	differ := a.log.contradicts(b.log.last()) || b.log.contradicts(a.log.last())
	lastChange := a.log.sets[len(a.log.sets)-1].index
	return traits(0).
		withOrder(a.log.last().epoch, b.log.last().epoch).
		withOrder(a.Committed, b.Committed).
		with(differ, a.log.last().index < b.log.last().index, lastChange <= b.Committed, a.disk.tail.epoch == a.log.last().epoch).
		with(hostsOf(a.voters()).Has(j), c.oracle.votersAfter(c.oracle.committed).Has(j), b.Counts).
		with(b.InDoubt(), c.copied.owner == j && c.copied.disk.Counts, c.copied.used)
}
