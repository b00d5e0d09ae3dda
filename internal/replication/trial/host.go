package trial

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"slices"

	"stampede/internal/replication"
	"stampede/internal/replication/batching"
)

// Host is a host with a disk, and the program of a replica that runs there. It does one step at a time what
// package replica does with goroutines and files.
type Host struct {
	ID       uint32
	Judge    *Judge
	Now      func() int64
	Send     func(m *replication.Message, data []byte)
	Disk     Disk
	Memory   bool                 // whether the simulated replica keeps everything in memory and nothing on disk
	Random   bool                 // injected fault: the state machine gives other results than those of the other replicas
	Wrong    bool                 // injected fault: the state machine's state differs from that of the other replicas, though its results are equal
	Frozen   bool                 // injected fault: the state machine applies no log entries
	BadReads bool                 // injected fault: some reads of the log for other replicas fail
	Versions replication.Versions // range of service versions that the replica's program supports at its next start
	Skew     int64                // time in ns by which the simulated host's wall clock is ahead of the true time
	// LongestCommand limits the size of batches; 0 = no limit. LoadBytes is about how much of the log is read at a time;
	// 0 = a few entries.
	LongestCommand, LoadBytes int
	// MayEnd reports whether an error may end the replica; if it is nil, none may. After such an error, Ended has it, and the
	// replica does nothing more.
	MayEnd func(error) bool
	// MayPause says that an operator may have begun a rival history. Otherwise a pause is a failure.
	MayPause bool

	life
}

// Disk is what a crash leaves.
type Disk struct {
	replication.Stored
	data []byte // contents of the snapshot on the simulated disk
}

// Apply changes what is on disk as w says.
func (d *Disk) Apply(w *replication.Write) error {
	if w.Snapshot.Index != 0 {
		d.Snapshot, d.Log = w.Snapshot, nil
	}
	if w.First != 0 {
		first, entries := w.First, w.Entries
		if begin := d.Snapshot.Index + 1; first < begin { // a snapshot has these already
			entries = entries[min(begin-first, uint64(len(entries))):]
			first = begin
		}
		n := first - d.Snapshot.Index - 1
		if n > uint64(len(d.Log)) {
			return fmt.Errorf("the log has no entry before %d: it ends at %d", first, d.Snapshot.Index+uint64(len(d.Log)))
		}
		if n < uint64(len(d.Log)) {
			d.Log = slices.Clip(d.Log[:n]) // what others have of it stays
		}
		d.Log = append(d.Log, entries...)
	}
	d.Head = w.Head
	return nil
}

// Compact puts a snapshot of this host in the place of the entries that it includes.
func (d *Disk) Compact(t replication.SnapshotInfo) {
	if t.Index <= d.Snapshot.Index {
		return
	}
	d.Log = d.Log[min(t.Index-d.Snapshot.Index, uint64(len(d.Log))):]
	d.Snapshot = t
}

// Found returns the disk of a replica that has founded a service while it was alone.
func Found(id uint32) Disk {
	type message struct {
		ordered bool
		data    []byte
	}
	var sent []message
	h := Host{
		ID: id, Now: func() int64 { return 1 },
		Judge: &Judge{Fail: func(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }, Log: func(string, ...any) {}, numbers: 1 << 20}, // the lineage is new
		Send: func(m *replication.Message, data []byte) {
			sent = append(sent, message{m.Guarantee == replication.Agreed, data})
		},
	}
	h.Start(replication.Config{Founders: []uint32{id}})
	h.Core.Regular(1, replication.ConfigID{Epoch: 1}, []uint32{id})
	for h.Take(); len(sent)+len(h.unsynced) > 0; h.Take() {
		h.Sync(len(h.unsynced))
		for _, m := range sent {
			h.Core.Deliver(1, id, m.ordered, m.data)
		}
		sent = nil
	}
	return h.Disk
}

// leastCommitted returns the lowest Committed that a disk may have: it knows which changes of the voters are committed.
func (d *Disk) leastCommitted() uint64 {
	for i := int(d.Committed) - int(d.Snapshot.Index) - 1; i >= 0; i-- {
		if d.Log[i].Kind == replication.Voters {
			return d.Snapshot.Index + uint64(i) + 1
		}
	}
	return d.Snapshot.Index
}

// life is the state of one run of the replica's program, which a crash loses.
type life struct {
	Core     *replication.Core
	Ended    error
	number   uint64
	out      replication.Output
	unsynced []func()
	written  int // size of the entries of all writes that were begun
	callers  callers
	writes   uint64
	work     []func() // pending steps of the simulated goroutine that applies log entries, oldest first
	sessions replication.Sessions
	streamed *Call // the last command without a client that was submitted here; nil if it was abandoned
	saving   bool  // whether a snapshot that another replica needs is being taken
	state

	trail []replication.Entry // the last entries up to the snapshot, which the disk still has

	coming   []byte                               // parts of a snapshot received so far
	received map[uint64][]byte                    // snapshots that have arrived completely from other replicas, by checksum
	asked    map[uint64]*Op                       // operations that wait for an answer, by the serial number of their submission
	reads    map[uint64]*read                     // reads that wait for an answer, by the ID that Core.Read returned
	outside  map[uint64]func(*replication.Answer) // callbacks that take the answers for clients outside the cluster, by the serial number of the submission
}

type read struct {
	revealed int // highest count of applied commands that any caller had been told when the read began; the read must not return less
	calls    []*Call
	done     func() // is called with the answer, if it is set
}

// Start begins the program, with what is on disk. The settings of c that Host knows are filled in.
func (h *Host) Start(c replication.Config) {
	h.Judge.numbers++
	if h.Judge.calls == nil {
		h.Judge.calls, h.Judge.offers = map[string]*Call{}, map[offer]replication.Versions{}
	}
	if h.Memory {
		h.Disk = Disk{}
	}
	h.life = life{number: h.Judge.numbers, received: map[uint64][]byte{}, asked: map[uint64]*Op{}, reads: map[uint64]*read{}}
	h.outside, h.sessions.Rules = map[uint64]func(*replication.Answer){}, h.rules()
	h.callers = newCallers(batching.Config{MaxBytes: cmp.Or(h.LongestCommand, math.MaxInt), Disk: !h.Memory})
	c.CacheBytes = 1 + int(h.number%4)*100
	c.Versions, c.Wall = h.Versions, h.wall
	c.Self, c.Life, c.Memory, c.Stored = h.ID, h.number, h.Memory, h.Disk.Stored
	c.Stored.Log = slices.Clip(c.Stored.Log)
	if h.number%3 == 0 {
		c.Stored.Committed = h.Disk.leastCommitted()
	}
	h.leaveOnDisk(&c.Stored)
	if h.Disk.Snapshot.Index != 0 {
		h.load(h.Disk.data, h.Disk.Snapshot)
	}
	h.Core = replication.New(h.Now(), c)
	h.Core.Stepped(h.sessions.Progress())
}

// End ends the program. Of its writes that were not synced, the first ones reach the disk, as many as written.
func (h *Host) End(written int) {
	for _, f := range h.unsynced[:written] {
		f()
	}
	h.life = life{}
}

// Waits returns how many writes are not synced, and how much was not applied.
func (h *Host) Waits() (writes, work int) { return len(h.unsynced), len(h.work) }

// Written returns the size of the entries that this run of the program has given to its disk, synced or not.
func (h *Host) Written() int { return h.written }

// Sync brings the first n writes to disk.
func (h *Host) Sync(n int) {
	for _, f := range h.unsynced[:n] {
		f()
	}
	h.unsynced = h.unsynced[n:]
}

// Work does the next thing that the application has to do.
func (h *Host) Work() {
	f := h.work[0]
	h.work = h.work[1:]
	f()
}

// Take carries out the core's pending sends, writes and reads.
func (h *Host) Take() {
	o, c := &h.out, h.Core
	if h.Ended != nil {
		return
	}
	h.submitBatches()
	c.Take(o)
	if c.Versions.Max > 0 && len(o.Messages) > 0 {
		h.Judge.offers[offer{h.ID, c.Status().Epoch}] = c.Versions
	}
	if h.MayEnd != nil && o.Failed != nil && h.MayEnd(o.Failed) {
		h.Ended = o.Failed
		return
	}
	if o.Failed != nil {
		h.Judge.Fail("replica %d ends: %v", h.ID, o.Failed)
		return
	}
	if c.Paused() && !h.MayPause {
		h.Judge.Fail("replica %d pauses: %s", h.ID, c.Status().Problem)
	}
	for i := range o.Messages {
		h.send(&o.Messages[i])
	}
	if o.NeedSnapshot && !h.saving {
		h.saving = true
		h.work = append(h.work, func() {
			h.snapshot(true)
			if h.saving = !h.Memory; h.saving {
				h.unsynced = append(h.unsynced, func() { h.saving = false })
			}
		})
	}
	if o.NeedDigest {
		h.work = append(h.work, func() { h.report(h.sessions.Info().Index, h.sessions.DigestNow()) })
	}
	if h.Memory && len(o.Writes) > 0 {
		h.Judge.Fail("replica %d writes %v, and has no disk", h.ID, o.Writes)
	}
	for _, v := range o.Writes {
		for _, e := range v.Entries {
			h.written += len(e.Body)
		}
		h.writes++
		number := h.writes
		received := h.received
		h.unsynced = append(h.unsynced, func() {
			if err := h.Disk.Apply(&v); err != nil {
				h.Judge.Fail("disk of %d: %v", h.ID, err)
			}
			if v.Snapshot.Index != 0 {
				h.Disk.data, h.trail = received[v.Snapshot.Sum], nil
			}
			c.Synced(h.Now(), number)
		})
	}
	for _, l := range o.Loads {
		h.loadEntries(l)
	}
	for _, p := range o.Parts {
		h.work = append(h.work, func() { h.part(p) })
	}
	if o.Restore.Index != 0 {
		info, data := o.Restore, h.received[o.Restore.Sum]
		if h.Memory {
			h.Disk.data = data
		}
		h.work = append(h.work, func() {
			if h.load(data, info); h.Ended == nil {
				c.Stepped(h.sessions.Progress())
				c.Applied(h.Now(), info.Index, h.sessions.Digest())
			}
		})
	}
	for i, e := range o.Committed {
		index := o.First + uint64(i)
		h.work = append(h.work, func() { h.apply(index, e) })
	}
	for _, r := range o.Reads {
		if r.Index <= h.sessions.Info().Index { // as in package replica, it does not wait for the entries after its index
			h.answerRead(r)
			continue
		}
		h.work = append(h.work, func() { h.answerRead(r) })
	}
}

func (h *Host) send(m *replication.Message) {
	data := slices.Concat(m.Head, m.Body)
	if m.Part.Bytes != 0 {
		if crc(h.Disk.data) != m.Part.Snapshot.Sum {
			return // there is another one by now
		}
		data = append(data, h.Disk.data[m.Part.Offset:][:m.Part.Bytes]...)
	}
	h.Send(m, data)
}

func crc(b []byte) uint64 { return uint64(crc32.ChecksumIEEE(b)) }

// part stores a part of another replica's snapshot.
func (h *Host) part(p replication.Part) {
	if p.Offset == 0 {
		h.coming = nil
	}
	if int64(len(h.coming)) != p.Offset {
		h.Judge.Fail("%d gets the bytes from %d on of a snapshot, and has %d", h.ID, p.Offset, len(h.coming))
	}
	h.coming = append(h.coming, p.Data...)
	h.Core.PartsStored(h.Now(), p.Snapshot, int64(len(h.coming)))
	if int64(len(h.coming)) == p.Snapshot.Bytes {
		if crc(h.coming) != p.Snapshot.Sum {
			h.Judge.Fail("%d gets a damaged snapshot", h.ID)
		}
		h.received[p.Snapshot.Sum] = h.coming
		h.Core.Received(h.Now(), p.Snapshot)
	}
}

func (h *Host) apply(index uint64, e replication.Entry) {
	if h.Frozen {
		return
	}
	if last := h.sessions.Info().Index; last+1 != index {
		h.Judge.Fail("%d gets entry %d after entry %d", h.ID, index, last)
		return
	}
	h.Judge.entry(h.ID, index, e)
	a := h.sessions.Apply(e, h.command)
	if a.Failed != nil {
		h.lacks(a.Failed)
		return
	}
	if a.Stop {
		h.Judge.Fail("%d stops at entry %d", h.ID, index)
	}
	h.Core.Stepped(h.sessions.Progress())
	h.report(index, h.sessions.Digest())
	if a.Origin != h.ID || a.Life != h.number {
		return
	}
	if o := h.asked[a.Serial]; o != nil {
		delete(h.asked, a.Serial)
		h.answer(o, &a)
	}
	if receive := h.outside[a.Serial]; receive != nil {
		delete(h.outside, a.Serial)
		receive(&a)
	}
	h.answerBatch(&a)
}

// report tells the Core how far the machine is, and its checksums.
func (h *Host) report(index uint64, d replication.Digest) {
	h.Core.Applied(h.Now(), index, d)
	if d.Index == index {
		state := uint64(h.applied)
		if h.Wrong {
			state = ^state
		}
		h.Core.StateIs(h.Now(), replication.Digest{Index: index, Sum: state})
	}
}

func (h *Host) answer(o *Op, a *replication.Answer) {
	switch {
	case o.size == 0:
		o.Result = 1
		if o.client.id == 0 {
			o.client.id = a.Client
		}
	case a.Err != nil && o.Result == 0:
		h.Judge.Fail("%s has no result: %v", o.Text, a.Err)
	case a.Err != nil:
	case len(a.Results) != o.size:
		h.Judge.Fail("%s has %d results", o.Text, len(a.Results))
	default:
		first, _ := binary.Uvarint(a.Results[0])
		for i, r := range a.Results {
			if n, _ := binary.Uvarint(r); n != first+uint64(i) {
				h.Judge.Fail("the commands of %s were not applied together", o.Text)
			}
		}
		h.Judge.answer(h.ID, o, int(first), o.size)
	}
}

// Submit gives the commands of o to this replica, unless it has them already or belongs to another service. Unlike those
// of Do and Stream, they are a batch of their own that reaches the core at once, in whatever state that is.
func (h *Host) Submit(o *Op) {
	if o.judge != h.Judge || h.sessions.Rules.Min > 0 && !h.Core.Ready() {
		return
	}
	for _, p := range h.asked {
		if p == o {
			return
		}
	}
	var who uint64
	if o.client != nil {
		who = o.client.id
	}
	o.Text = fmt.Sprintf("operation %d of client %d", o.number, who)
	h.Judge.Log("%d gets %s", h.ID, o.Text)
	var b replication.Batch
	for k := range o.size {
		command := fmt.Sprintf("%d.%d.%d", who, o.number, k)
		h.Judge.calls[command] = o.calls[k]
		b = b.Append([]byte(command))
	}
	switch {
	case o.size == 0:
		h.asked[h.Core.SubmitNewClient(h.Now())] = o
	case o.client != nil:
		h.asked[h.Core.SubmitFor(h.Now(), who, o.number, b)] = o
	default: // like the commands of a replica.Stream, these must take effect in order until they are abandoned
		o.calls[0].after, h.streamed = h.streamed, o.calls[o.size-1]
		h.asked[h.Core.Submit(h.Now(), b)] = o
	}
}

// Abandon ends the wait for all operations at this replica.
func (h *Host) Abandon() {
	h.streamed = nil
	for _, serial := range slices.Sorted(maps.Keys(h.asked)) {
		h.Judge.Log("nobody waits at %d for %s", h.ID, h.asked[serial].Text)
		h.Core.Abandon(serial)
		delete(h.asked, serial)
	}
}

// Read asks for the number of commands that took effect.
func (h *Host) Read() { h.ReadThen(nil) }

// ReadThen is like Read, and calls done with the answer.
func (h *Host) ReadThen(done func()) {
	h.reads[h.Core.Read(h.Now())] = &read{h.Judge.revealed, h.Judge.begin(true, 1), done}
}

func (h *Host) answerRead(r replication.ReadReady) {
	if last := h.sessions.Info().Index; last < r.Index {
		h.Judge.Fail("%d may answer a read after entry %d, and has %d", h.ID, r.Index, last)
	}
	h.Judge.read(h.ID, h.reads[r.ID], h.applied)
	if done := h.reads[r.ID].done; done != nil {
		done()
	}
	delete(h.reads, r.ID)
}

// Asked returns how many operations and reads wait for an answer.
func (h *Host) Asked() (ops, reads int) { return len(h.asked) + h.callers.waiting, len(h.reads) }

// Idle checks that this replica has everything and nobody waits here. what says why that must be so.
func (h *Host) Idle(what string) {
	problem := h.Core.Status().Problem
	for _, serial := range slices.Sorted(maps.Keys(h.asked)) {
		h.Judge.Fail("%s: %s has no answer at %d: %s", what, h.asked[serial].Text, h.ID, problem)
	}
	if len(h.reads) > 0 {
		h.Judge.Fail("%s: %d reads have no answer at %d: %s", what, len(h.reads), h.ID, problem)
	}
	if n := h.sessions.Info().Index; n != uint64(len(h.Judge.Entries)) {
		h.Judge.Fail("%s: %d has %d entries of %d: %s", what, h.ID, n, len(h.Judge.Entries), problem)
	}
	if problem != "" {
		h.Judge.Fail("%s: %d has a problem where there is none: %s", what, h.ID, problem)
	}
}

// Snapshot takes a snapshot of the present state. It takes effect after the pending writes.
func (h *Host) Snapshot() {
	if h.Ended == nil && h.sessions.Info().Index > h.Core.Status().Snapshot {
		h.snapshot(!h.Memory || h.number%2 == 0)
	}
}

// snapshot takes a snapshot. If none is needed, which happens only without a disk, it just compacts the log.
func (h *Host) snapshot(needed bool) {
	info, c := h.sessions.Info(), h.Core
	if !needed {
		h.Disk.data = nil
		c.Compact(info, 0)
		return
	}
	c.Confirm(info.Index)
	var b bytes.Buffer
	h.sessions.Save(&b)
	b.Write(h.state.append(nil))
	h.sessions.Tail()(&b)
	info.Bytes, info.Sum = int64(b.Len()), crc(b.Bytes())
	h.Judge.Log("%d takes a snapshot up to %d", h.ID, info.Index)
	f := func() {
		if info.Index > h.Disk.Snapshot.Index {
			h.keepTrail(info.Index)
			h.Disk.Compact(info)
			h.Disk.data = b.Bytes()
			c.Compact(info, h.start())
		}
	}
	if h.Memory {
		h.Disk.data = b.Bytes()
		c.Compact(info, 0)
	} else {
		h.unsynced = append(h.unsynced, f)
	}
}

func (h *Host) load(data []byte, info replication.SnapshotInfo) {
	in, err := h.sessions.Restore(io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
	if err != nil {
		h.lacks(err)
		return
	}
	var b bytes.Buffer
	b.ReadFrom(in)
	h.state = readState(&b)
	h.Judge.Restored++
	h.Judge.Log("%d restores the snapshot up to %d: %d commands", h.ID, info.Index, h.applied)
	if t := h.sessions.Info(); t.Index != info.Index || t.Epoch != info.Epoch || !slices.Equal(t.Voters, info.Voters) {
		h.Judge.Fail("%d restores a snapshot up to %v, and it is up to %v", h.ID, info, t)
	}
}

// Counts reports whether the replica has forgotten nothing.
func (h *Host) Counts() bool {
	if h.Memory {
		return h.Core != nil && h.Core.Head().Counts
	}
	return h.Disk.Counts
}
