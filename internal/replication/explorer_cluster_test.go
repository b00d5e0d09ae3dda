package replication

import (
	"fmt"
	"slices"

	"stampede/internal/replication/model"
)

// A cluster has real Cores. Their group, disks and machines are plain data, so that all can be copied.
//
// The group does only what docs/promises.md allows. Members deliver prefixes of one sequence, and keep the rule fifo.
// Each leaves through a configuration of its own, so it need not deliver what the others do. Those who are not in a new
// configuration go on in the old one.
type cluster struct {
	*setup
	hosts   [model.MaxHosts]host
	views   []view // all configurations so far; the first stands for none
	oracle  oracle
	now     int64
	lives   uint64
	changes int // number of requests to change the voters
	reads   int // number of reads that have begun
	copied  diskCopy
	output  *Output
}

// A view is a regular configuration.
type view struct {
	members model.Hosts
	agreed  []*packet
}

type packet struct {
	from      model.Host
	to        uint32
	guarantee Guarantee
	data      []byte
	after     int // place in the agreed order just behind the sender's previous Agreed message
	reads     int // cluster.reads when the message was made
}

type host struct {
	endpoint
	process
	disk Stored
	// witnessed is the last result of Core.Witness.
	witnessed []byte
}

// An endpoint is a host's processor. In a daemon, it outlasts the process.
type endpoint struct {
	view      int
	delivered int // number of the view's Agreed messages that were delivered here
	placed    int // packet.after of the next message
	outbox    []*packet
	inbox     []*packet // messages that are not Agreed
}

// A process is one run of a replica.
type process struct {
	core    *Core
	shared  bool // whether another cluster has the same Core
	untaken bool // whether the Core has had an input since its last Take
	jobs    []diskJob
	synced  uint64
	handed  uint64 // last index that the machine was given
	applied uint64
	parts   []Part
	reads   []openRead
}

// A diskJob is a write, or else a snapshot of the host's own machine.
type diskJob struct {
	write    *Write
	snapshot SnapshotInfo
}

func idOf(h model.Host) uint32    { return uint32(h) + 1 }
func hostOf(id uint32) model.Host { return model.Host(id - 1) }

func idsOf(hosts model.Hosts) []uint32 {
	ids := make([]uint32, 0, hosts.Len())
	for h := range hosts.All {
		ids = append(ids, idOf(h))
	}
	return ids
}

func hostsOf(ids []uint32) (hosts model.Hosts) {
	for _, id := range ids {
		hosts = hosts.With(hostOf(id))
	}
	return hosts
}

func newCluster(s *setup) *cluster {
	return &cluster{setup: s, views: []view{{}}, now: 1, output: new(Output)}
}

func (s *setup) all() model.Hosts { return model.FirstHosts(s.size) }

// fork returns a copy. c itself must not go on afterwards, because Cores are copied only when they are used.
func (c *cluster) fork() *cluster {
	d := *c
	d.oracle = c.oracle.clone()
	d.views = slices.Clone(c.views)
	for i := range d.views {
		d.views[i].agreed = slices.Clip(d.views[i].agreed)
	}
	for i := range c.size {
		h := &d.hosts[i]
		h.shared = true
		h.outbox = slices.Clip(h.outbox)
		h.inbox = slices.Clone(h.inbox)
		h.jobs = slices.Clip(h.jobs)
		h.parts = slices.Clip(h.parts)
		h.reads = slices.Clone(h.reads)
	}
	return &d
}

// input returns a host's Core for a call that changes it.
func (c *cluster) input(i model.Host) *Core {
	h := &c.hosts[i]
	if h.shared {
		h.core = cloneCore(h.core)
		h.shared = false
	}
	h.untaken = true
	return h.core
}

// start starts a process. As the manual advises, it gets the initial voters only until the service has committed.
func (c *cluster) start(i model.Host) {
	h := &c.hosts[i]
	c.lives++
	config := Config{Self: idOf(i), Life: c.lives, Memory: c.memory, Stored: h.disk, Ahead: 2, TrailBytes: 1}
	config.Witnessed = h.witnessed
	config.PartBytes = 40 // Each Piece has one entry, so a crash can interrupt a transfer anywhere.
	if len(c.oracle.committed) == 0 {
		config.Founders = idsOf(c.oracle.founders)
	}
	if c.tight {
		config.BacklogBytes = 200
		config.AsideBytes = 300
		config.CacheBytes = 1
	}
	h.process = process{core: New(c.now, config), handed: h.disk.Snapshot.Index, applied: h.disk.Snapshot.Index}
	if h.view != 0 {
		h.core.Regular(c.now, ConfigID{Epoch: uint64(h.view)}, idsOf(c.views[h.view].members))
	}
	c.take(i)
}

// restart ends a process, and starts a new one. It does nothing if that would lose data that the service needs.
func (c *cluster) restart(i model.Host, losesData, inDaemon bool) {
	h := &c.hosts[i]
	if losesData {
		if !c.survivesLossOf(i) {
			return
		}
		h.disk = Stored{}
		h.witnessed = nil
	} else {
		c.witness(i)
	}
	if !inDaemon {
		h.endpoint = endpoint{}
	}
	c.oracle.onRestart(i, losesData)
	c.start(i)
}

// regroup forms a configuration. With carryOver, the messages that its members have not sent yet go into it.
// Otherwise only their senders deliver them, after the transitional event.
func (c *cluster) regroup(members model.Hosts, carryOver bool) {
	number := len(c.views)
	c.views = append(c.views, view{members: members})
	for i := range members.All {
		h := &c.hosts[i]
		core := c.input(i)
		if h.view != 0 {
			core.Transitional()
			if !carryOver {
				c.deliverOwn(i)
			}
			core.Regular(c.now, ConfigID{Epoch: uint64(number), Rep: core.Self}, []uint32{core.Self})
			core.Transitional()
			if !carryOver {
				c.deliverOwn(i)
			}
		}
		h.endpoint = endpoint{view: number, outbox: h.outbox}
		core.Regular(c.now, ConfigID{Epoch: uint64(number)}, idsOf(members))
		c.take(i)
	}
}

// deliverOwn delivers a host's unsent Agreed messages to itself, and drops the others.
func (c *cluster) deliverOwn(i model.Host) {
	c.take(i)
	for _, p := range c.hosts[i].outbox {
		if p.guarantee == Agreed {
			c.receive(i, p)
		}
	}
	c.hosts[i].outbox = nil
}

// take queues what a Core wants done.
func (c *cluster) take(i model.Host) {
	h, o := &c.hosts[i], c.output
	c.input(i).Take(o)
	h.untaken = false
	c.oracle.onOutput(h, o)
	for k := range o.Messages {
		m := &o.Messages[k]
		p := &packet{from: i, to: m.To, guarantee: m.Guarantee, data: m.Head, reads: c.reads}
		if len(m.Body)+m.Part.Bytes > 0 {
			p.data = slices.Concat(m.Head, m.Body, make([]byte, m.Part.Bytes))
		}
		h.outbox = append(h.outbox, p)
	}
	for _, w := range o.Writes {
		w.Entries = slices.Clone(w.Entries)
		h.jobs = append(h.jobs, diskJob{write: &w})
	}
	for _, l := range o.Loads {
		c.input(i).Loaded(l, h.load(l))
	}
	h.parts = append(h.parts, o.Parts...)
	h.handed = max(h.handed, o.Restore.Index) + uint64(len(o.Committed))
	for _, ready := range o.Reads {
		k := slices.IndexFunc(h.reads, func(r openRead) bool { return r.id == ready.ID })
		h.reads[k].check(h, ready.Index)
		h.reads = slices.Delete(h.reads, k, k+1)
	}
}

func (h *host) load(l Load) []Entry {
	start := h.disk.Snapshot.Index
	if l.After < start {
		return nil
	}
	return slices.Clone(h.disk.Log[l.After-start : l.Last-start])
}

// send passes a host's next message to its configuration. Like the other events, it reports whether it was possible.
func (c *cluster) send(i model.Host) bool {
	h := &c.hosts[i]
	if h.view == 0 || len(h.outbox) == 0 {
		return false
	}
	p := *h.outbox[0]
	p.after = h.placed
	h.outbox = h.outbox[1:]
	if v := &c.views[h.view]; p.guarantee == Agreed {
		v.agreed = append(v.agreed, &p)
		h.placed = len(v.agreed)
		return true
	}
	for j := range c.all().Without(i).All {
		if to := &c.hosts[j]; to.view == h.view && (p.to == 0 || p.to == idOf(j)) {
			to.inbox = append(to.inbox, &p)
		}
	}
	return true
}

// deliverAgreed gives a host the next Agreed message.
func (c *cluster) deliverAgreed(i model.Host) bool {
	h := &c.hosts[i]
	agreed := c.views[h.view].agreed
	if h.delivered == len(agreed) {
		return false
	}
	p := agreed[h.delivered]
	comesFirst := func(q *packet) bool { return q.guarantee == FIFO && q.from == p.from && q.after <= p.after }
	if slices.ContainsFunc(h.inbox, comesFirst) {
		return false
	}
	h.delivered++
	c.receive(i, p)
	return true
}

// deliverOther gives a host the oldest other message of the senders. With overtake, it prefers the newest if that is Unordered.
func (c *cluster) deliverOther(i model.Host, senders model.Hosts, overtake bool) bool {
	h := &c.hosts[i]
	k := slices.IndexFunc(h.inbox, func(p *packet) bool {
		return senders.Has(p.from) && (p.guarantee == Unordered || p.after <= h.delivered)
	})
	if k < 0 {
		return false
	}
	if last := h.inbox[len(h.inbox)-1]; overtake && last.guarantee == Unordered && senders.Has(last.from) {
		k = len(h.inbox) - 1
	}
	c.receive(i, h.inbox[k])
	h.inbox = slices.Delete(h.inbox, k, k+1)
	return true
}

// receive gives a Core a message, and shows the oracle what that has caused.
func (c *cluster) receive(i model.Host, p *packet) {
	core := c.input(i)
	wasOpen := core.exchange.phase == open
	index := core.epoch.next
	promises := len(core.exchange.promised)
	core.Deliver(c.now, idOf(p.from), p.guarantee == Agreed, p.data)
	if len(core.exchange.promised) > promises {
		checkCountedPromise(core, p)
	}
	for k := range c.hosts[i].reads {
		c.hosts[i].reads[k].noteReply(p)
	}
	switch {
	case !wasOpen && core.exchange.phase == open:
		c.oracle.onOpen(core)
	case core.epoch.next > index:
		c.oracle.onOrder(core, index, entryIn(p.data))
	}
	c.oracle.onMemory(core)
}

// sync finishes the next job of a disk. With headOnly, it does so only if the log stays as it is.
func (c *cluster) sync(i model.Host, headOnly bool) bool {
	h := &c.hosts[i]
	if len(h.jobs) == 0 {
		return false
	}
	d := &h.disk
	switch w, s := h.jobs[0].write, h.jobs[0].snapshot; {
	case w != nil && w.First != 0 && headOnly:
		return false
	case w != nil:
		d.Head = w.Head
		if w.Snapshot.Index != 0 {
			d.Snapshot = w.Snapshot
			d.Log = nil
		}
		if w.First != 0 {
			d.Log = slices.Concat(d.Log[:w.First-d.Snapshot.Index-1], w.Entries)
		}
		h.synced++
		c.input(i).Synced(c.now, h.synced)
	case s.Index > d.Snapshot.Index:
		d.Log = d.Log[s.Index-d.Snapshot.Index:]
		d.Snapshot = s
		c.input(i).Compact(s, s.Index)
	}
	h.jobs = h.jobs[1:]
	c.oracle.onDisk(h)
	return true
}

// work lets the application store a snapshot that has arrived, or apply what it was given.
func (c *cluster) work(i model.Host) bool {
	switch h := &c.hosts[i]; {
	case len(h.parts) > 0:
		s := h.parts[0].Snapshot
		h.parts = h.parts[1:]
		c.input(i).PartsStored(c.now, s, s.Bytes)
		c.input(i).Received(c.now, s)
	case h.applied < h.handed:
		h.applied = h.handed
		c.input(i).Applied(c.now, h.applied, Digest{})
	default:
		return false
	}
	return true
}

// snapshot lets a machine take a snapshot. Its state is just the index, so one byte stands for the data.
func (c *cluster) snapshot(i model.Host) {
	h := &c.hosts[i]
	if h.applied <= h.core.ledger.log.snapshot.Index {
		return
	}
	last := c.oracle.committed[h.applied-1]
	s := SnapshotInfo{Index: h.applied, Epoch: last.Epoch, Voters: idsOf(last.inForce), Bytes: 1, Sum: h.applied}
	if c.memory {
		c.input(i).Compact(s, 0)
	} else {
		h.jobs = append(h.jobs, diskJob{snapshot: s})
	}
}

// timeOut advances the clock to the first deadline of some hosts.
func (c *cluster) timeOut(hosts model.Hosts) {
	due := int64(never)
	for i := range hosts.All {
		due = min(due, c.hosts[i].core.Deadline())
	}
	if due == never {
		return
	}
	c.now = max(c.now, due)
	for i := range hosts.All {
		c.input(i).Tick(c.now)
	}
}

func (c *cluster) submit(i model.Host) (serial uint64) {
	return c.input(i).Submit(c.now, Batch(nil).Append([]byte("x")))
}

func (c *cluster) read(i model.Host) {
	c.reads++
	r := openRead{id: c.input(i).Read(c.now), number: c.reads, committed: uint64(len(c.oracle.committed))}
	c.hosts[i].reads = append(c.hosts[i].reads, r)
}

func (h *host) name() model.Host { return hostOf(h.core.Self) }

func (h *host) String() string {
	if h.core == nil {
		return "has not started"
	}
	var voters []model.Hosts
	for _, s := range h.core.ledger.log.sets {
		voters = append(voters, hostsOf(s.ids))
	}
	text := fmt.Sprintf("has the voters %v and %v", voters, memoryImage(h.core))
	if disk := h.diskImage(); disk.last != h.core.ledger.log.last() {
		text += fmt.Sprintf("; its disk has %v", disk)
	}
	if epoch := h.core.OpenEpoch(); epoch != 0 {
		text += fmt.Sprintf("; epoch %d is open", epoch)
	}
	return text
}
