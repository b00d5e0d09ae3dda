package replication

import (
	"bytes"
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"

	"stampede/internal/replication/model"
)

// A violation ends a run, as a panic.
type violation struct{ kind, details string }

func violate(kind, format string, a ...any) { panic(&violation{kind, fmt.Sprintf(format, a...)}) }

// violationOf runs f, and returns nil if all goes well.
func violationOf(f func()) (v *violation) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *violation:
			v = p
		default:
			v = &violation{"panic", fmt.Sprintf("%v\n%s", p, debug.Stack())}
		}
	}()
	f()
	return nil
}

// The oracle knows what no single replica knows, and checks each event against that.
type oracle struct {
	founders  model.Hosts
	epochs    []openedEpoch // epochs that have opened, by ascending number
	committed []orderedEntry
	proposals []Entry                // changes of the voters that were sent, and may still be committed
	promised  [model.MaxHosts]uint64 // epoch of each replica's last Promise
	trace     trace
}

type openedEpoch struct {
	number    uint64
	name      exchangeName
	states    states
	base      position
	promisers model.Hosts
	log       []orderedEntry         // the base, Open, and all that has got an index at any replica
	durable   [model.MaxHosts]uint64 // index of each replica's last Durable
}

type orderedEntry struct {
	Entry
	inForce model.Hosts // the voters after it
}

func (e Entry) equals(f Entry) bool {
	return e.Epoch == f.Epoch && e.Kind == f.Kind && bytes.Equal(e.Body, f.Body)
}

// messageHeader is the length of a message's kind and lineage.
const messageHeader = 9

// entryIn returns the entry in a Command message, with the epoch in which it was sent.
func entryIn(message []byte) Entry {
	r := reader{b: message[messageHeader:]}
	m := r.command()
	return Entry{Epoch: m.epoch, Kind: m.kind, Body: r.b}
}

func newOracle(founders model.Hosts) oracle {
	return oracle{founders: founders, trace: trace{empty: model.EmptyLog(founders)}}
}

func (o oracle) clone() oracle {
	o.epochs = slices.Clone(o.epochs)
	o.proposals = slices.Clone(o.proposals)
	o.trace.facts = slices.Clone(o.trace.facts)
	return o
}

// epoch returns the epoch with a number, or nil.
func (o *oracle) epoch(number uint64) *openedEpoch {
	for k := len(o.epochs) - 1; k >= 0; k-- {
		if o.epochs[k].number == number {
			return &o.epochs[k]
		}
	}
	return nil
}

// logUpTo returns the only log that may end at a position.
func (o *oracle) logUpTo(p position) []orderedEntry {
	if p.index == 0 {
		return nil
	}
	e := o.epoch(p.epoch)
	if e == nil || p.index <= e.base.index || p.index > uint64(len(e.log)) {
		violate("order", "a log ends at entry %d of epoch %d, which was never ordered", p.index, p.epoch)
	}
	return e.log[:p.index]
}

// votersAfter returns the voters in force at the end of a log.
func (o *oracle) votersAfter(log []orderedEntry) model.Hosts {
	if len(log) == 0 {
		return o.founders
	}
	return log[len(log)-1].inForce
}

// extended returns a copy of a log with one more entry.
func (o *oracle) extended(log []orderedEntry, e Entry) []orderedEntry {
	return append(slices.Clip(log), orderedEntry{e, cmp.Or(hostsOf(e.voters()), o.votersAfter(log))})
}

// onOpen requires that one exchange opens an epoch, with the same base everywhere (rules 3 to 7).
func (o *oracle) onOpen(core *Core) {
	x := &core.exchange
	i := hostOf(core.Self)
	if x.number < o.promised[i] {
		violate("promise", "%v opens epoch %d after its Promise for %d", i, x.number, o.promised[i])
	}
	if e := o.epoch(x.number); e != nil {
		if e.name != x.name || e.base != x.base.last {
			violate("epoch", "%v opens epoch %d again, in another exchange or with another base", i, x.number)
		}
		return
	}
	first := Entry{Epoch: x.number, Kind: Open}
	if x.base.last.index == 0 {
		first.Body = foundation(x.lineage, idsOf(o.founders))
	}
	o.epochs = append(o.epochs, openedEpoch{
		number: x.number, name: x.name, states: slices.Clone(x.states), base: x.base.last,
		promisers: hostsOf(x.promised), log: o.extended(o.logUpTo(x.base.last), first),
	})
	slices.SortFunc(o.epochs, func(a, b openedEpoch) int { return cmp.Compare(a.number, b.number) })
}

// onOrder requires that an index in an epoch means one entry (rule 10).
func (o *oracle) onOrder(core *Core, index uint64, entry Entry) {
	i := hostOf(core.Self)
	e := o.epoch(core.exchange.number)
	switch {
	case entry.Epoch != e.number:
		violate("order", "%v orders %v in epoch %d", i, entry, e.number)
	case index > uint64(len(e.log)):
		e.log = o.extended(e.log, entry)
		o.trace.add(fact{kind: factOrder, host: i, voters: hostsOf(entry.voters())})
	case !e.log[index-1].equals(entry):
		violate("order", "entry %d is %v at %v, and %v elsewhere", index, entry, i, e.log[index-1])
	}
}

// onMemory requires that all replicas commit the same entries.
func (o *oracle) onMemory(core *Core) {
	i := hostOf(core.Self)
	known := o.logUpTo(core.ledger.log.last())[:core.ledger.Committed]
	if n := min(len(known), len(o.committed)); n > 0 && known[n-1].Epoch != o.committed[n-1].Epoch {
		violate("agreement", "entry %d is committed as %v at %v, and as %v elsewhere", n, known[n-1], i, o.committed[n-1])
	}
	for len(o.committed) < len(known) {
		o.commit(core, known[:len(o.committed)+1])
	}
	o.trace.noteSightings(i, core.exchange.sightings)
	o.trace.noteMemory(i, core.exchange.name, memoryImage(core))
}

// commit requires that the Durables of a majority cover the last entry of a log (rule 11).
func (o *oracle) commit(core *Core, log []orderedEntry) {
	var covering model.Hosts
	if e := o.epoch(core.OpenEpoch()); e != nil {
		for i, index := range e.durable {
			if index >= uint64(len(log)) {
				covering = covering.With(model.Host(i))
			}
		}
	}
	if voters := o.votersAfter(o.committed); !covering.MajorityOf(voters) {
		violate("commit", "%v commits entry %d with the Durables of %v, but the voters are %v", hostOf(core.Self), len(log), covering, voters)
	}
	o.committed = log
	last := log[len(log)-1]
	if k := slices.IndexFunc(o.proposals, last.equals); k >= 0 {
		o.proposals = slices.Delete(o.proposals, k, k+1)
	}
	o.proposals = slices.DeleteFunc(o.proposals, func(p Entry) bool { return p.Epoch < last.Epoch })
}

// onDisk requires that a disk has the entries that its last one stands for.
func (o *oracle) onDisk(h *host) {
	disk := h.diskImage()
	want := o.logUpTo(disk.last)[h.disk.Snapshot.Index:]
	if !slices.EqualFunc(want, h.disk.Log, orderedEntry.equals) {
		violate("order", "the disk of %v has %v in place of %v", h.name(), h.disk.Log, want)
	}
	o.trace.noteDisk(h.name(), disk)
}

func (o *oracle) onRestart(i model.Host, losesData bool) {
	if losesData {
		o.promised[i] = 0
		o.trace.add(fact{kind: factLoseDisk, host: i})
	} else {
		o.trace.add(fact{kind: factCrash, host: i})
	}
}

// onOutput requires that a replica goes on, and gives its machine the committed entries without a gap.
func (o *oracle) onOutput(h *host, out *Output) {
	if out.Failed != nil {
		violate("shutdown", "%v ends: %v", h.name(), out.Failed)
	}
	h.core.assertInvariants()
	for k := range out.Messages {
		o.onMessage(h, &out.Messages[k])
	}
	o.onMemory(h.core)
	before := max(h.handed, out.Restore.Index)
	for k, e := range out.Committed {
		if want := o.committed[int(before)+k]; out.First != before+1 || !want.equals(e) {
			violate("agreement", "%v applies %v as entry %d, but %v comes next", h.name(), e, int(out.First)+k, want)
		}
	}
}

// onMessage requires that a replica promises each number once, and only what its disk will remember (rule 6).
// Its replies to reads must cover its Durables (rule 14). onMessage also notes Durables and changes of the voters.
func (o *oracle) onMessage(h *host, m *Message) {
	i := h.name()
	r := reader{b: m.Head[messageHeader:]}
	switch messageKind(m.Head[0]) {
	case promiseMessage:
		epoch := r.promise().epoch
		onDisk := h.core.Memory || h.disk.Promised >= epoch
		if !onDisk || epoch <= o.promised[i] {
			violate("promise", "%v promises epoch %d after %d, and its disk has %+v", i, epoch, o.promised[i], h.disk.Head)
		}
		o.promised[i] = epoch
	case durableMessage:
		if d := r.durable(); d.epoch == h.core.OpenEpoch() {
			o.epoch(d.epoch).durable[i] = d.index
			o.trace.add(fact{kind: factDurable, host: i, image: h.diskImage(), index: d.index})
		}
	case hereMessage:
		reply := r.here()
		if e := o.epoch(reply.epoch); e != nil && (reply.epoch != h.core.OpenEpoch() || reply.index < e.durable[i]) {
			violate("read", "%v replies %+v in epoch %d, after its Durable for entry %d", i, reply, h.core.OpenEpoch(), e.durable[i])
		}
	case commandMessage:
		if c := r.command(); c.kind == Voters {
			o.proposals = append(o.proposals, Entry{Epoch: c.epoch, Kind: Voters, Body: m.Body})
		}
	}
}

// checkCountedPromise requires that a Promise counts only in its own exchange, and for its own number (rule 7).
func checkCountedPromise(core *Core, p *packet) {
	r := reader{b: p.data[messageHeader:]}
	want := promise{core.exchange.promiseName(), core.exchange.number}
	if got := r.promise(); got != want {
		violate("promise", "%v counts the Promise %+v of %v as %+v", hostOf(core.Self), got, p.from, want)
	}
}

type openRead struct {
	id        uint64
	number    int         // among the reads of all hosts
	committed uint64      // the last index that any replica had committed when the read began
	repliers  model.Hosts // whose replies have arrived, and were made after the read began
}

func (r *openRead) noteReply(p *packet) {
	if messageKind(p.data[0]) == hereMessage && p.reads >= r.number {
		r.repliers = r.repliers.With(p.from)
	}
}

// check requires that a read's index covers all that was committed before, that a majority has replied, and that the
// machine will reach the index (rule 14).
func (r *openRead) check(h *host, index uint64) {
	if index < r.committed {
		violate("read", "%v may answer after entry %d, but entry %d was committed before the read began", h.name(), index, r.committed)
	}
	if voters := hostsOf(h.core.ledger.voters()); !r.repliers.With(h.name()).MajorityOf(voters) {
		violate("read", "%v may answer with the replies of %v, but the voters are %v", h.name(), r.repliers, voters)
	}
	if index > h.handed {
		violate("read", "%v is to answer after entry %d, which its machine has not got", h.name(), index)
	}
}

// suffice reports whether the service must work with these hosts. Those that have kept their data must be a majority of
// the voters that have committed the last entry, and of all that may follow them (rules 15 and 16). Those in doubt count
// where all voters are present (rule 5).
func (c *cluster) suffice(hosts model.Hosts) bool {
	o := &c.oracle
	if len(o.committed) == 0 {
		return hosts == c.all()
	}
	var counting, inDoubt model.Hosts
	for i := range hosts.All {
		h := &c.hosts[i]
		if disk := h.diskImage(); disk.doubt || h.core.ledger.InDoubt() && disk.counts || c.mayBeExposed(i) {
			inDoubt = inDoubt.With(i)
		} else if disk.counts {
			counting = counting.With(i)
		}
	}
	enough := func(voters model.Hosts) bool {
		return counting.MajorityOf(voters) || voters&^hosts == 0 && (counting|inDoubt).MajorityOf(voters)
	}
	for _, p := range o.proposals {
		if !enough(hostsOf(p.voters())) {
			return false
		}
	}
	return enough(o.votersAfter(o.committed[:len(o.committed)-1])) && enough(o.votersAfter(o.committed))
}

// survivesLossOf reports whether the service must go on if a host loses its data. An empty replica that still has the
// list of initial voters could begin another history then (rule 19), which the explorer leaves out.
func (c *cluster) survivesLossOf(lost model.Host) bool {
	for i := range c.all().All {
		if core := c.hosts[i].core; len(core.Founders) > 0 && core.ledger.Committed == 0 {
			return false
		}
	}
	return c.suffice(c.all().Without(lost))
}

// maxTimeouts is how many deadlines may pass before a healed service answers.
const maxTimeouts = 30

// checkProgress connects some hosts, and stops the others. If they suffice, each must answer a command and a read.
func (c *cluster) checkProgress(hosts model.Hosts, d dice) {
	for i := range hosts.All {
		// A needless configuration would help replicas that are stuck in the present one.
		if last := len(c.views) - 1; c.hosts[i].view != last || c.views[last].members != hosts {
			c.regroup(hosts, false)
		}
	}
	for i := range hosts.All {
		c.submit(i)
		c.read(i)
	}
	for timeouts := 0; c.suffice(hosts); timeouts++ {
		h := c.firstWaiting(hosts)
		switch {
		case h == nil:
			return
		case timeouts > maxTimeouts:
			violate("progress", "%v are connected, but %v waits: %s", hosts, h.name(), h.core.problem())
		case timeouts > 0:
			c.timeOut(hosts)
		}
		c.runEvents(untilQuiet, &holds{holdAll: ^hosts}, d, nil)
	}
}

// firstWaiting returns a host at which a caller waits, or nil.
func (c *cluster) firstWaiting(hosts model.Hosts) *host {
	for i := range hosts.All {
		if h := &c.hosts[i]; h.core.requests.waits() || len(h.reads) > 0 || len(h.core.changes.list) > 0 {
			return h
		}
	}
	return nil
}
