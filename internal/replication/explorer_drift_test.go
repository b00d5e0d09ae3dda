package replication

import (
	"fmt"
	"slices"

	"stampede/internal/replication/model"
)

// The model says something about the Cores only as long as it can do all that they do. So the explorer records each
// change of a memory or a disk, and the model must repeat the run with its own steps. Three things come in another
// order there:
//
//   - The facts are sorted by epoch. Those of one replica keep their order.
//   - Restarts come at the end of their epoch.
//   - A write that reaches the disk does so when it is made. One that a crash prevents never does.

// An image is what the model knows of a memory or a disk. The oracle checks that the last entry determines the log.
type image struct {
	last      position
	committed uint64
	counts    bool
	doubt     bool
}

func imageOf(last position, h Head) image {
	return image{last: last, committed: h.Committed, counts: h.Counts, doubt: h.InDoubt()}
}

func (m image) String() string {
	text := fmt.Sprintf("a log up to entry %d of epoch %d, committed up to %d", m.last.index, m.last.epoch, m.committed)
	if m.doubt {
		text += ", in doubt"
	} else if !m.counts {
		text += ", not counting"
	}
	return text
}

func memoryImage(core *Core) image {
	return imageOf(core.ledger.log.last(), core.ledger.Head)
}

// diskImage returns the memory's image for a replica without a disk, whose restart counts as the loss of one.
func (h *host) diskImage() image {
	if h.core.Memory {
		return memoryImage(h.core)
	}
	d := &h.disk
	last := position{d.Snapshot.Epoch, d.Snapshot.Index + uint64(len(d.Log))}
	if len(d.Log) > 0 {
		last.epoch = d.Log[len(d.Log)-1].Epoch
	}
	disk := imageOf(last, d.Head)
	disk.committed = max(d.Committed, d.Snapshot.Index)
	return disk
}

type factKind uint8

const (
	factMemory   factKind = iota // the host has begun an exchange, or its memory has a new image
	factOrder                    // an entry has got its index; with voters, it is a change
	factDurable                  // the host has sent Durable for an index while its disk had the image
	factSighting                 // the host remembers the image's last entry of the only one of voters; the zero position means none

	// The other kinds are restarts.

	factCrash
	factLoseDisk
	factTear   // A torn write has put the log in doubt.
	factDamage // Damage has put the log in doubt. The fact has the image of the disk.
	factRevert // The disk has returned to an earlier state. The fact has its image.
)

func (k factKind) isRestart() bool { return k >= factCrash }

// A fact is something that has happened at a host.
type fact struct {
	kind     factKind
	host     model.Host
	voters   model.Hosts
	synced   bool // whether the image of a factMemory has reached the disk, though committed only up to index
	index    uint64
	image    image
	exchange exchangeName
}

// A trace has the facts of a run, in their real order.
type trace struct {
	empty  *model.Log
	facts  []fact
	latest [model.MaxHosts]fact                     // each host's last factMemory or restart
	onDisk [model.MaxHosts]int                      // place of each host's last fact that has reached the disk, or of its restart
	seen   [model.MaxHosts][model.MaxHosts]position // each witness's last factSighting of each voter
}

func (t *trace) add(f fact) {
	switch {
	case f.kind == factMemory:
		t.latest[f.host] = f
	case f.kind.isRestart():
		t.latest[f.host] = f
		t.onDisk[f.host] = len(t.facts)
	}
	t.facts = append(t.facts, f)
}

func (t *trace) noteMemory(i model.Host, exchange exchangeName, memory image) {
	if f := (fact{kind: factMemory, host: i, image: memory, exchange: exchange}); f != t.latest[i] {
		t.add(f)
	}
}

func (t *trace) noteSightings(witness model.Host, list sightings) {
	for voter := range model.FirstHosts(model.MaxHosts).All {
		if seen := list.of(idOf(voter)); seen != t.seen[witness][voter] {
			t.seen[witness][voter] = seen
			t.add(fact{kind: factSighting, host: witness, voters: model.Hosts(0).With(voter), image: image{last: seen}})
		}
	}
}

// noteDisk marks the image of the memory that a disk has reached. The input that has caused the write may have
// committed further entries after it.
func (t *trace) noteDisk(i model.Host, disk image) {
	for k := t.onDisk[i]; k < len(t.facts); k++ {
		f := &t.facts[k]
		if f.kind != factMemory || f.host != i {
			continue
		}
		if f.image.last == disk.last && f.image.counts == disk.counts && f.image.committed >= disk.committed {
			f.synced = true
			f.index = disk.committed
			t.onDisk[i] = k
			return
		}
	}
	violate("drift", "the disk of %v gets %v, which its memory has not had since the last write", i, disk)
}

// periods returns the period of each fact. Period 2n is the nth epoch, from the start of its exchange at the fact's
// host, and period 2n+1 has the restarts that follow.
func (t *trace) periods(epochs []openedEpoch) []int {
	periods := make([]int, len(t.facts))
	var current [model.MaxHosts]int
	for k := range t.facts {
		f := &t.facts[k]
		switch {
		case f.kind == factMemory:
			for n := current[f.host] / 2; n < len(epochs); n++ {
				if epochs[n].name == f.exchange {
					current[f.host] = 2 * (n + 1)
				}
			}
		case f.kind.isRestart():
			current[f.host] |= 1
		}
		periods[k] = current[f.host]
	}
	return periods
}

// A mirror is the model while it repeats a run.
type mirror struct {
	model.Service
	logs     map[uint64]*model.Log // log of each epoch, by its number
	founders model.Hosts           // initial voters that have never lost their disks
	diskless bool
}

// checkDrift requires that the run so far consists of steps of the model, and that both would go on alike.
func (c *cluster) checkDrift() {
	o := &c.oracle
	m := mirror{
		Service: model.New(c.all(), o.trace.empty), logs: map[uint64]*model.Log{0: o.trace.empty},
		founders: o.founders, diskless: c.memory,
	}
	periods := o.trace.periods(o.epochs)
	for period := range 2*len(o.epochs) + 2 {
		if period > 0 && period%2 == 0 {
			m.open(&o.epochs[period/2-1])
		}
		for k := range periods {
			if periods[k] == period {
				m.repeat(&o.trace.facts[k])
			}
		}
	}
	if err := m.Check(); err != nil {
		violate("invariant", "%v", err)
	}
	m.compareExchanges(c)
}

// data translates an image. The model has no bootstrap, so initial voters count even before their first promise.
func (m *mirror) data(i model.Host, from image) model.Data {
	log := m.logs[from.last.epoch]
	if log == nil || int(from.last.index) > log.Len() {
		violate("drift", "%v has %v, while the model has ordered only %v", i, from, m.Epoch.Log)
	}
	counts := from.counts || m.founders.Has(i) && !from.doubt
	return model.Data{Log: log.UpTo(int(from.last.index)), Committed: int(from.committed), Counts: counts, Doubt: from.doubt}
}

// open requires that the model opens an epoch with the same States and Promises, and on the same base.
func (m *mirror) open(e *openedEpoch) {
	var senders model.Hosts
	for k := range e.states {
		s := &e.states[k]
		i := hostOf(s.from)
		senders = senders.With(i)
		if told := m.data(i, imageOf(s.last, s.Head)); told != m.Memory[i] {
			violate("drift", "the State of %v for epoch %d says %v, but in the model it has %v", i, e.number, told, m.Memory[i])
		}
	}
	allowed := m.Open(int(e.number), senders, e.promisers)
	if !allowed {
		violate("drift", "epoch %d opens with the States of %v and the Promises of %v, but not in the model", e.number, senders, e.promisers)
	}
	if base := m.Epoch.Log.UpTo(m.Epoch.Opening - 1); endOf(base) != e.base {
		violate("drift", "the base of epoch %d ends at entry %d of epoch %d, but that of the model is %v", e.number, e.base.index, e.base.epoch, base)
	}
	m.logs[e.number] = m.Epoch.Log
}

func endOf(l *model.Log) position { return position{uint64(l.Epoch()), uint64(l.Len())} }

func (m *mirror) repeat(f *fact) {
	i := f.host
	switch f.kind {
	case factMemory:
		memory := m.data(i, f.image)
		if f.synced {
			disk := memory
			disk.Committed = int(f.index)
			m.reach(i, disk)
			m.Sync(i)
		}
		m.reach(i, memory)
	case factOrder:
		m.order(f.voters)
	case factDurable:
		then := m.Service // The model's own disk may be ahead.
		then.Disk[i] = m.data(i, f.image)
		if want := then.Durable(i); int(f.index) > want {
			violate("drift", "%v sends Durable for entry %d, but the model for %d, when the disk has %v", i, f.index, want, then.Disk[i])
		}
	case factCrash:
		m.Crash(i)
	case factLoseDisk:
		m.LoseDisk(i)
		m.founders = m.founders.Without(i)
	case factSighting:
		for voter := range f.voters.All {
			m.witness(i, voter, f.image.last)
		}
	case factTear:
		m.Tear(i, m.Disk[i])
	case factDamage:
		m.Tear(i, m.data(i, f.image))
	case factRevert:
		m.Revert(i, m.data(i, f.image))
	}
}

// witness requires that a replica remembers only what the model lets it see.
func (m *mirror) witness(i, voter model.Host, seen position) {
	if seen == (position{}) {
		m.Forget(i, voter)
		return
	}
	allowed := m.Witness(i, voter, int(seen.index))
	if !allowed || endOf(m.Sighting(i, voter)) != seen {
		violate("drift", "%v has seen entry %d of epoch %d at %v, whose disk has %v in the model, while %v is committed",
			i, seen.index, seen.epoch, voter, m.Disk[voter], m.Committed)
	}
}

// order orders a change of the voters, or without voters a command.
func (m *mirror) order(voters model.Hosts) {
	allowed := true
	if voters == 0 {
		m.OrderCommand()
	} else {
		allowed = m.OrderChange(voters)
	}
	if !allowed {
		violate("drift", "the model refuses a change to the voters %v after %v", voters, m.Epoch.Log)
	}
	m.logs[uint64(m.Epoch.Log.Epoch())] = m.Epoch.Log
}

// reach takes steps until a replica's memory equals the goal.
func (m *mirror) reach(i model.Host, goal model.Data) {
	for start := m.Memory[i]; m.Memory[i] != goal; {
		moved := m.stepToward(i, goal)
		if !moved {
			violate("drift", "no steps of the model lead %v from %v, to %v; the epoch has %v, and %d entries are committed",
				i, start, goal, m.Epoch.Log, m.Committed.Len())
		}
		if m.diskless {
			m.Sync(i)
		}
	}
}

// stepToward takes the first step that the goal calls for and the model allows.
func (m *mirror) stepToward(i model.Host, goal model.Data) bool {
	now := m.Memory[i]
	adopts := goal.Counts && goal.Log.Epoch() == m.Epoch.Log.Epoch()
	return goal.Doubt && m.Doubt(i) ||
		adopts && m.Adopt(i) ||
		now.Log.Len() < goal.Log.Len() && m.Append(i) ||
		now.Committed < goal.Committed && m.CatchUp(i, now.Committed+1)
}

// compareExchanges requires that decide agrees with the model on every exchange that could begin now.
func (m *mirror) compareExchanges(c *cluster) {
	list := make(states, 0, c.size)
	for senders := range c.all().Subsets {
		list = list[:0]
		for i := range senders.All {
			core := c.hosts[i].core
			l := &core.ledger
			s := state{from: idOf(i), Head: l.Head, last: l.log.last(), sets: l.log.sets, sightings: core.exchange.sightings}
			s.Counts = m.Memory[i].Counts
			list = append(list, s)
		}
		compareDecision(&m.Service, senders, list)
	}
}

// compareDecision requires that the States of the senders give the same base and majorities as in the model.
func compareDecision(s *model.Service, senders model.Hosts, list states) {
	got := decide(list)
	want, complete := s.Exchange(senders)
	if want.Base.Len() == 0 { // The model has no bootstrap.
		return
	}
	if got.complete != complete || got.base.last != endOf(want.Base) || int(got.settled) != want.Settled {
		violate("drift", "for the States of %v among %q, decide returns %+v, but the model %+v, complete: %t",
			senders, slices.Clone(s.Memory[:s.Hosts.Len()]), got, want, complete)
	}
}
