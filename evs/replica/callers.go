package replica

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"stampede/internal/replication"
	"stampede/perf"
)

// callers are the calls that wait for an answer. Commands of many callers of Do travel together, as one batch: while
// a batch is under way, the commands of further callers collect. A command of DoAs is a batch by itself, and does not
// wait for others.
type callers struct {
	waiting   []*call                    // calls of Do whose commands were not submitted to the replicated log yet
	bytes     int                        // total length of the commands of Do that were not submitted yet
	singles   []*call                    // unsubmitted calls other than Do and Read, such as DoAs; each becomes a batch by itself
	inFlight  map[uint64]*submittedBatch // batches of commands that were submitted and have no answer yet, by serial number
	batches   int                        // number of submitted, unanswered batches that hold commands of Do
	reads     []*call                    // calls of Read that were not passed to the replication protocol yet
	asked     map[uint64][]*call
	pipelines pipelines
	spinner   *spinner       // nil without Options.Spin
	times     perf.Histogram // latency of commands from call to result, in ns
	idle      sync.Pool      // unused *call values; not global, because package synctest forbids sharing channels between tests
}

// submittedBatch is a batch that was submitted to the service, and has no answer yet.
type submittedBatch struct {
	serial  uint64
	calls   []*call
	waiting int // number of callers that still wait for the batch's result
}

// call is a call of Do, DoAs, NewClient or Read.
type call struct {
	command        []byte
	kind           callKind
	client, number uint64                  // ID of the client and its sequence number for the command; 0 except in calls of DoAs
	session        *replication.SessionKey // key of the outside client's session that the call opens or retires; nil for other calls
	identity       string                  // of the session that the call opens

	began  int64
	batch  *submittedBatch
	done   chan struct{} // gets one value when the call has its result or error
	result []byte
	err    error
}

type callKind uint8

const (
	do callKind = iota
	doAs
	newClient
	stopAll
	openSession
	retireSession
	read
)

const (
	// batchBytes is the size at which a batch is submitted without waiting for the answers to earlier ones.
	batchBytes = 64 << 10
	// mostBatches is how many long batches may be under way.
	mostBatches = 16
	// mostInFlight is how many batches of all kinds may be under way.
	mostInFlight = 256
	// mostAsked is how many rounds of reads may wait for the other voters at a time.
	mostAsked = 4
)

// Do applies a command at all replicas and returns its result. All replicas apply all commands in one order, and each
// command takes effect once. Do returns when a majority of the voters has the command on disk, and this replica has
// applied it. While there is no majority it blocks, unless Options.NoWait is set.
//
// If ctx ends, the error wraps that of ctx, and also ErrUnknown if the command may take effect. Its text says why there was no
// answer, if that is known. The replica repeats a command after failures only as long as a caller waits for it, or for another
// one that was given together with it.
//
// Do does not keep the command. The result is the caller's.
func (r *Replica) Do(ctx context.Context, command []byte) ([]byte, error) {
	return r.call(ctx, call{kind: do, command: command})
}

// ClientID names a client of DoAs.
type ClientID uint64

// NewClient returns a client for DoAs. The service knows it at all replicas, and remembers the 10,000 clients that were
// used last.
func (r *Replica) NewClient(ctx context.Context) (ClientID, error) {
	result, err := r.call(ctx, call{kind: newClient})
	if err != nil {
		return 0, err
	}
	return ClientID(binary.LittleEndian.Uint64(result)), nil
}

// DoAs is like Do, but a call can be repeated: after ErrUnknown, or at another replica if this one has ended. The
// command takes effect once, and each call returns the same result.
//
// The client gives one command at a time. It numbers them in ascending order, from 1, and repeats a command under the same
// number. For a number below the last one the error is ErrOldNumber, and for a client that the service no longer
// remembers it is ErrForgotten.
func (r *Replica) DoAs(ctx context.Context, c ClientID, number uint64, command []byte) ([]byte, error) {
	switch {
	case c == 0: // to the protocol, 0 is no client, and it would not look for repeated commands
		return nil, ErrForgotten
	case number == 0:
		return nil, fmt.Errorf("%w: the first number is 1", ErrOldNumber)
	}
	return r.call(ctx, call{kind: doAs, command: command, client: uint64(c), number: number})
}

// Read calls f when this replica has applied all commands that were answered anywhere before Read was called. f
// must not change the state or use the Replica, and should be short: this replica applies no commands meanwhile. It can run at the same time as
// other functions that read.
//
// Read takes a round trip to the other voters, and writes nothing. If it returns an error, f was not called.
func (r *Replica) Read(ctx context.Context, f func()) error {
	_, err := r.call(ctx, call{kind: read})
	if err == nil {
		r.Peek(f)
	}
	return err
}

// Peek calls f at once, with the state that this replica has. Others may have answered later commands already, and after a
// partition the state may be old. f must not change the state or use the Replica.
func (r *Replica) Peek(f func()) {
	r.machine.state.RLock()
	defer r.machine.state.RUnlock()
	f()
}

// call waits for the answer to a call, and counts it.
func (r *Replica) call(ctx context.Context, what call) ([]byte, error) {
	result, err := r.answer(ctx, what)
	switch {
	case err != nil:
		r.ended.errors.Add(1)
	case what.kind == read:
		r.ended.reads.Add(1)
	default:
		r.ended.commands.Add(1)
	}
	return result, err
}

// checkLength returns ErrTooLarge if a command does not fit into a message.
func (r *Replica) checkLength(command []byte) error {
	if n := len(command); n > r.longest {
		return fmt.Errorf("replica: %w: the command has %d bytes, and can have %d; see Limits.MaxMessageBytes of the processors", ErrTooLarge, n, r.longest)
	}
	return nil
}

func (r *Replica) answer(ctx context.Context, what call) ([]byte, error) {
	if err := r.checkLength(what.command); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c := r.callers.idle.Get().(*call)
	what.done, what.began = c.done, r.now()
	*c = what
	r.mu.Lock()
	err := r.failed
	if err == nil {
		err = r.lack.err
	}
	if err != nil {
		r.mu.Unlock()
		return nil, err
	}
	// Spinning would take a core from other callers, or from the goroutine that writes to disk.
	spins := r.spinner != nil && (r.inMemory || c.kind == read) && !r.callers.any()
	r.callers.add(c)
	if r.callers.due() {
		r.step()
	}
	r.mu.Unlock()

	if spins {
		r.spinner.await(c)
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if err := r.abandon(c, ctx.Err()); err != nil {
			return nil, err
		}
	}
	result, err := bytes.Clone(c.result), c.err
	*c = call{done: c.done}
	r.callers.idle.Put(c)
	return result, err
}

// abandon ends the wait of a call whose context has ended. It returns nil if there is an answer now.
func (r *Replica) abandon(c *call, cause error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-c.done:
		return nil
	default:
	}
	cause = r.withProblem(cause)
	if b := c.batch; b != nil {
		if b.waiting--; b.waiting == 0 {
			r.core.Abandon(b.serial)
		}
		return fmt.Errorf("%w: %w", ErrUnknown, cause)
	}
	l := &r.callers
	for _, list := range []*[]*call{&l.waiting, &l.singles, &l.reads} {
		if i := slices.Index(*list, c); i >= 0 {
			*list = slices.Delete(*list, i, i+1)
		}
	}
	if c.kind == do {
		l.bytes -= len(c.command)
	}
	return cause
}

// withProblem adds to the error of a context why the service does not answer, if that is known. The caller holds r.mu.
func (r *Replica) withProblem(err error) error {
	if problem := r.status().Problem; problem != "" {
		return fmt.Errorf("%w: %s", err, problem)
	}
	return err
}

func (l *callers) init(s *spinner) {
	l.spinner = s
	l.inFlight, l.asked = map[uint64]*submittedBatch{}, map[uint64][]*call{}
	l.pipelines.inFlight = map[uint64]*segment{}
	l.idle.New = func() any { return &call{done: make(chan struct{}, 1)} }
}

// pending returns how many calls wait for an answer.
func (l *callers) pending() int {
	n := len(l.waiting) + len(l.singles) + len(l.reads)
	for _, g := range l.inFlight {
		n += g.waiting
	}
	for _, s := range l.pipelines.inFlight {
		n += s.count
	}
	for _, list := range l.asked {
		n += len(list)
	}
	return n
}

// any reports whether something that was submitted waits for an answer.
func (l *callers) any() bool { return len(l.inFlight)+len(l.asked)+len(l.pipelines.inFlight) > 0 }

// hasCallers is callers.any for those who do not hold r.mu.
func (r *Replica) hasCallers() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.callers.any()
}

func (l *callers) add(c *call) {
	switch c.kind {
	case do:
		l.waiting = append(l.waiting, c)
		l.bytes += len(c.command)
	case read:
		l.reads = append(l.reads, c)
	default:
		l.singles = append(l.singles, c)
	}
}

// due reports whether there is something to submit now.
func (l *callers) due() bool {
	return l.readsDue() || l.singlesDue() || l.batchDue() || l.pipelines.due()
}

func (l *callers) readsDue() bool   { return len(l.reads) > 0 && len(l.asked) < mostAsked }
func (l *callers) singlesDue() bool { return len(l.singles) > 0 && len(l.inFlight) < mostInFlight }
func (l *callers) batchDue() bool {
	return len(l.waiting) > 0 && (l.batches == 0 || l.bytes >= batchBytes && l.batches < mostBatches)
}

// submit gives waiting commands and reads to the service. The caller holds r.mu.
func (r *Replica) submit() {
	l := &r.callers
	if !l.due() || !r.core.Ready() {
		return
	}
	if l.readsDue() {
		l.asked[r.core.Read(r.now())] = l.reads
		l.reads = nil
	}
	for l.singlesDue() {
		r.give(l.singles[:1:1])
		l.singles = l.singles[1:]
	}
	for l.batchDue() {
		n := l.batch(min(batchBytes, r.longest))
		r.give(slices.Clone(l.waiting[:n]))
		l.waiting = slices.Delete(l.waiting, 0, n)
		l.batches++
	}
	for l.pipelines.due() {
		l.pipelines.submit(r)
	}
}

// batch returns how many of the first waiting commands form a batch.
func (l *callers) batch(most int) (n int) {
	for size := 0; n < len(l.waiting); n++ {
		size += len(l.waiting[n].command) + replication.CommandOverhead
		if n > 0 && size > most {
			break
		}
	}
	return n
}

// give gives the commands of some calls to the service, as one batch. It keeps the list.
func (r *Replica) give(list []*call) {
	size := replication.BatchOverhead + replication.NoteOverhead
	for _, c := range list {
		size += len(c.command) + replication.CommandOverhead
	}
	g := &submittedBatch{calls: list, waiting: len(list)}
	b := make(replication.Batch, 0, size)
	for _, c := range list {
		b = b.Append(c.command)
		if c.kind == do {
			r.callers.bytes -= len(c.command)
		}
		c.command, c.batch = nil, g
	}
	switch c := list[0]; c.kind {
	case newClient:
		g.serial = r.core.SubmitNewClient(r.now())
	case stopAll:
		g.serial = r.core.SubmitStop(r.now())
	case openSession:
		g.serial = r.core.SubmitOpen(r.now(), c.session.Secret, c.identity)
	case retireSession:
		g.serial = r.core.SubmitRetire(r.now(), *c.session)
	case doAs:
		g.serial = r.core.SubmitFor(r.now(), c.client, c.number, b)
	default:
		g.serial = r.core.Submit(r.now(), b)
	}
	r.callers.inFlight[g.serial] = g
}

// take returns the calls of a batch that is no longer under way.
func (l *callers) take(serial uint64) []*call {
	g := l.inFlight[serial]
	if g == nil {
		return nil
	}
	delete(l.inFlight, serial)
	if g.calls[0].kind == do {
		l.batches--
	}
	return g.calls
}

// answer gives the callers the results of their batch. The caller holds r.mu.
func (l *callers) answer(now int64, a *replication.Answer) {
	err := a.Err
	switch err {
	case replication.ErrForgotten:
		err = ErrForgotten
	case replication.ErrOldNumber:
		err = ErrOldNumber
	}
	l.pipelines.finish(now, a.Serial, a.Results, err)
	for i, c := range l.take(a.Serial) {
		l.times.Record(now - c.began)
		switch {
		case err != nil:
			c.err = err
		case c.kind == retireSession:
			c.result = binary.LittleEndian.AppendUint64(nil, a.Last)
		case c.kind == newClient || c.kind == openSession:
			c.result = binary.LittleEndian.AppendUint64(nil, a.Client)
		case i < len(a.Results):
			c.result = a.Results[i]
		}
		l.finish(c)
	}
}

// finish lets a call return. The caller holds r.mu.
func (l *callers) finish(c *call) {
	if l.spinner != nil {
		l.spinner.noteAnswer(c)
	}
	c.done <- struct{}{}
}

// ready lets the reads of one question go on. The caller holds r.mu.
func (l *callers) ready(id uint64) {
	for _, c := range l.asked[id] {
		l.finish(c)
	}
	delete(l.asked, id)
}

// giveUp ends the calls whose commands were given. The caller holds r.mu.
func (r *Replica) giveUp(err error) {
	r.callers.pipelines.giveUp(cmp.Or(r.failed, r.lack.err, err))
	for serial := range r.callers.inFlight {
		for _, c := range r.callers.take(serial) {
			c.err = fmt.Errorf("%w: %v", ErrUnknown, err) // not ErrClosed or ErrNoQuorum: these mean that there is no effect
			r.callers.finish(c)
		}
		r.core.Abandon(serial)
	}
}

// refuse ends the calls whose commands were not given, and the reads. The caller holds r.mu.
func (l *callers) refuse(err error) {
	lists := [][]*call{l.waiting, l.singles, l.reads}
	for id, list := range l.asked {
		lists = append(lists, list)
		delete(l.asked, id)
	}
	l.waiting, l.bytes, l.singles, l.reads = nil, 0, nil, nil
	for _, list := range lists {
		for _, c := range list {
			c.err = err
			l.finish(c)
		}
	}
}
