package batching

import (
	"slices"
	"testing"
)

const ms = 1_000_000

// rig is a scheduler with its clock and its core.
type rig struct {
	*Scheduler[string]
	t                *testing.T
	now              int64
	serial           uint64
	stopped, backlog bool
	allowed, until   int64
	submitted        func(*Batch[string]) // if not nil, it gets each batch that submit submits
}

func newRig(t *testing.T, disk bool) *rig {
	return &rig{Scheduler: New[string](Config{MaxBytes: 1 << 20, Disk: disk}), t: t, now: 1}
}

func (r *rig) Ready() bool      { return !r.stopped }
func (r *rig) HasBacklog() bool { return r.backlog }

func (r *rig) Allowance() (bytes, until int64) { return r.allowed, r.until }

// add gives a lane some requests of one size.
func (r *rig) add(l *Lane[string], count, size int) {
	for range count {
		b := l.Open(size)
		if b == nil {
			b = l.Begin(r.now, size)
		}
		b.Add(1, size)
	}
}

// submit submits all that is due, and returns it with the reason why the rest waits.
func (r *rig) submit(o Occasion) (batches []*Batch[string], _ Reason) {
	for {
		b, reason := r.Next(r.now, r, o)
		if b == nil {
			return batches, reason
		}
		if b.Allowed() < b.Count() {
			b.Split(b.Bytes()/b.Count()*b.Allowed(), "")
		}
		r.serial++
		r.NoteSubmitted(b, r.serial)
		if r.submitted != nil {
			r.submitted(b)
		}
		batches = append(batches, b)
	}
}

// want submits all that is due, and checks the number of requests in it and the reason why the rest waits.
func (r *rig) want(o Occasion, requests int, reason Reason) []*Batch[string] {
	r.t.Helper()
	batches, got := r.submit(o)
	n := 0
	for _, b := range batches {
		n += b.Count()
	}
	if n != requests || got != reason {
		r.t.Fatalf("%d requests are submitted, and the rest waits for %v; want %d and %v", n, got, requests, reason)
	}
	return batches
}

// answer answers batches with results of one size.
func (r *rig) answer(batches []*Batch[string], size int) {
	for _, b := range batches {
		if r.Take(b.Serial()).Kind() == Stream {
			b.NoteResults(slices.Repeat([][]byte{make([]byte, size)}, b.Count()))
		}
	}
}

func TestLoneCommandNeverWaits(t *testing.T) {
	for _, kind := range []Kind{Calls, Singles, Reads, Stream, Client} {
		r := newRig(t, true)
		r.backlog = true
		r.add(r.NewLane(kind), 1, 64)
		r.want(Added, 1, None)
	}
}

func TestCommandsWaitForTheService(t *testing.T) {
	r := newRig(t, true)
	r.stopped = true
	r.add(r.NewLane(Calls), 2, 64)
	r.want(Added, 0, Service)
	r.stopped = false
	r.want(Stepped, 2, None)
}

func TestBatchLeavesEarlyOnlyIfTheReplicaWaitsForTheNetwork(t *testing.T) {
	r := newRig(t, true)
	l := r.NewLane(Calls)
	r.add(l, 1, 64)
	r.want(Added, 1, None)
	r.add(l, 2, 64)
	r.want(Added, 0, CPU)
	r.backlog = true
	r.want(Stepped, 0, Backlog)
	r.backlog = false
	r.want(Stepped, 2, None)
}

func TestReadsDoNotWaitForTheDisk(t *testing.T) {
	r := newRig(t, true)
	r.backlog = true
	l := r.NewLane(Reads)
	for range 2 {
		r.add(l, 1, 5)
		r.want(Stepped, 1, None)
	}
}

func TestEarlyBatchesAreFewAndShort(t *testing.T) {
	for size, early := range map[int]int{64: earlyBatches, earlyBytes / 2: 2} {
		r := newRig(t, true)
		l := r.NewLane(Calls)
		for range early {
			r.add(l, 1, size)
			r.want(Stepped, 1, None)
		}
		r.add(l, 1, size)
		r.want(Stepped, 0, Fill)
		r.add(l, 100, BatchBytes) // Only the first of the short batches takes room in the window.
		r.want(Added, windowBatches-1, Window)
	}
}

func TestOrderedBatchesLeaveTheWindowOnlyToWaitForADisk(t *testing.T) {
	for _, c := range []struct {
		kind       Kind
		disk       bool
		size, more int
	}{
		{Calls, true, BatchBytes, diskBytes / BatchBytes},
		{Calls, false, BatchBytes, windowBatches},
		{Client, true, BatchBytes, windowBatches},
		{Singles, true, 64, maxSingles},
	} {
		r := newRig(t, c.disk)
		r.add(r.NewLane(c.kind), 1000, c.size)
		for range 10 {
			r.submit(Stepped)
			r.NoteOrdered(r.now, r.serial)
		}
		if int(r.serial) != c.more {
			t.Errorf("%+v: %d batches are under way", c, r.serial)
		}
	}
}

func TestClientsTakeTurnsAndDoNotHoldUpTheProgram(t *testing.T) {
	r := newRig(t, true)
	const clients = 32
	for range clients {
		r.add(r.NewLane(Client), windowBatches, BatchBytes)
	}
	lanes := map[*Lane[string]]bool{}
	for _, b := range r.want(Stepped, poolBytes/BatchBytes, Pool) {
		lanes[b.lane] = true
	}
	if len(lanes) != clients {
		t.Errorf("only %d clients have had a turn", len(lanes))
	}
	r.add(r.NewLane(Calls), 1, 64)
	r.add(r.NewLane(Stream), 1, 64)
	r.want(Added, 2, Pool)
}

func TestAcknowledgementOfAClientWaitsForItsNextCommand(t *testing.T) {
	r := newRig(t, true)
	l := r.NewLane(Client)
	r.add(l, 1, 64)
	r.want(Stepped, 1, None)
	l.Begin(r.now, 0).Add(0, 0)
	if batches, _ := r.submit(Stepped); len(batches) > 0 {
		t.Fatal("the acknowledgement leaves early")
	}
	r.add(l, 1, 64)
	if batches := r.want(Stepped, 1, None); len(batches) != 1 {
		t.Errorf("the acknowledgement and the command take %d batches", len(batches))
	}
}

func TestHoldCollectsTheNextCommandsOfAnsweredCallers(t *testing.T) {
	for _, kind := range []Kind{Calls, Stream} {
		for _, c := range []struct {
			name          string
			memory        bool
			results, size int
			then          func(*rig, *Lane[string])
			held          bool
		}{
			{name: "callers are waking up", results: 3, held: true},
			{name: "all have returned", results: 3, then: func(_ *rig, l *Lane[string]) { l.Release() }},
			{name: "they are slow", results: 3, then: func(r *rig, _ *Lane[string]) { r.now += holdTime }},
			{name: "many need longer", results: 1000, then: func(r *rig, _ *Lane[string]) { r.now += 9 * ms }, held: kind == Calls},
			{name: "many are slow", results: 1000, then: func(r *rig, _ *Lane[string]) { r.now += 10 * ms }},
			{name: "a lone caller", results: 1},
			{name: "no disk", results: 3, memory: true},
			{name: "a full batch", results: 3, size: BatchBytes},
		} {
			r := newRig(t, !c.memory)
			l := r.NewLane(kind)
			l.Hold(r.now, c.results)
			r.add(l, 1, max(c.size, 64))
			if c.then != nil {
				c.then(r, l)
			}
			if _, reason := r.submit(Stepped); (reason == Hold) != c.held {
				t.Errorf("kind %d, %s: the command waits for %v", kind, c.name, reason)
			}
		}
	}
}

func TestOnlyHeldCommandsOfAStreamNeedATimer(t *testing.T) {
	r := newRig(t, true)
	calls, stream := r.NewLane(Calls), r.NewLane(Stream)
	calls.Hold(r.now, 2)
	stream.Hold(r.now, 2)
	r.add(calls, 1, 64)
	if r.Deadline() != Never {
		t.Error("there is a deadline while the stream is empty")
	}
	r.add(stream, 1, 64)
	deadline := r.now + holdTime
	r.now += holdTime / 2
	stream.Hold(r.now, 2)
	if got := r.Deadline(); got != deadline {
		t.Errorf("the deadline is %d, want %d", got, deadline)
	}
}

func TestLongHoldOfCallersDoesNotProlongThatOfAStream(t *testing.T) {
	r := newRig(t, true)
	r.NewLane(Calls).Hold(r.now, 1000)
	stream := r.NewLane(Stream)
	stream.Hold(r.now, 2)
	r.add(stream, 1, 64)
	r.now += holdTime
	r.want(Stepped, 1, None)
}

func TestAfterAHoldOnlyAStreamSubmitsBesideAnotherBatch(t *testing.T) {
	for kind, reason := range map[Kind]Reason{Calls: Backlog, Stream: None} {
		r := newRig(t, true)
		r.backlog = true
		l := r.NewLane(kind)
		r.add(l, 1, 64)
		r.want(Stepped, 1, None)
		l.Hold(r.now, 2)
		r.add(l, 2, 64)
		l.Release()
		if _, got := r.submit(Stepped); got != reason {
			t.Errorf("kind %d: the commands wait for %v, want %v", kind, got, reason)
		}
	}
}

func TestPollsSpaceTheirEarlyBatches(t *testing.T) {
	r := newRig(t, false)
	r.SetPolling(true)
	a, b := r.NewLane(Stream), r.NewLane(Stream)
	for range 2 {
		r.add(a, 1, 64)
		r.add(b, 1, 64)
		r.want(Stepped, 0, Poll)
		r.now += pollSpacing - 1
		if r.HasUnderWay() {
			r.want(Polled, 0, Poll)
		}
		r.now++
		r.want(Polled, 2, None)
	}
	r.now++
	r.add(a, 1, BatchBytes)
	r.want(Polled, 1, None)
}

func TestStreamSubmitsOnlyWhatItsResultsHaveRoomFor(t *testing.T) {
	r := newRig(t, false)
	l := r.NewLane(Stream)
	r.add(l, 10_000, 64)
	r.answer(r.want(Stepped, firstLimit, Results), 10)
	const long = 1 << 20
	r.answer(r.want(Stepped, 2*firstLimit, Results), long)
	r.want(Stepped, 0, Results)
	if !l.NoteReceived(3*firstLimit, 2*firstLimit*long) {
		t.Error("the stream does not resume when the program has taken the results")
	}
	r.want(Stepped, streamBytes/long, Results)
}

func TestBacklogOfAStreamGetsLargeBatches(t *testing.T) {
	r := newRig(t, false)
	l := r.NewLane(Stream)
	r.add(l, 200, 16<<10)
	if first, last := l.Waiting()[0], l.Waiting()[windowBatches]; first.Bytes() != BatchBytes || last.Bytes() != largeBatchBytes {
		t.Errorf("the batches have %d and %d bytes", first.Bytes(), last.Bytes())
	}
}

func TestWaitsAreCountedByReason(t *testing.T) {
	r := newRig(t, true)
	l := r.NewLane(Calls)
	r.stopped = true
	r.add(l, 1, 64)
	r.want(Added, 0, Service)
	r.now += 5 * ms
	r.stopped = false
	r.backlog = true
	r.want(Stepped, 1, None)
	r.now += 100 * ms
	r.add(l, 1, 64)
	r.want(Added, 0, Backlog)
	r.now += 2 * ms
	if got := r.Waited(r.now, Backlog); got != 2*ms {
		t.Errorf("a wait that goes on counts as %d ns", got)
	}
	r.now += ms
	l.Waiting()[0].Withdraw(r.now, 64)
	r.now += 100 * ms
	for reason := None + 1; reason < NumReasons; reason++ {
		if got, want := r.Waited(r.now, reason), map[Reason]int64{Service: 5 * ms, Backlog: 3 * ms}[reason]; got != want {
			t.Errorf("commands have waited %d ns for %v, want %d", got, reason, want)
		}
	}
}
