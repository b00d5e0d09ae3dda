package replica

import (
	"bufio"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// machine is the goroutine that applies commands, with the Machine and the Sessions. Only it changes them.
type machine struct {
	r        *Replica
	m        Machine
	origin   *origin
	state    sync.RWMutex // guards the Machine's state; Read and Peek hold it for reading
	sessions replication.Sessions
	logBytes int64 // Options.LogBytes, or its default

	// These fields are guarded by r.mu.
	wake        chan struct{}
	work        []work
	applied     uint64
	version     int // version of the service's rules that is in force after the last applied log entry
	afterSwitch switchSnapshot
	saving      bool // whether a snapshot is being written
	needed      bool // whether another replica, a backup, a new version or StopAll needs a snapshot

	saved  atomic.Int64         // size in bytes of the snapshot last taken or restored, except one by saveInitial; 0 if there is none
	logged atomic.Int64         // bytes of log entries applied since a snapshot was last taken or restored, or the log in memory was dropped
	next   int64                // bytes of newly applied log entries at which the next snapshot is due or, in memory, the log is dropped
	states []replication.Digest // checksums of the Machine's state that were not passed to the replication protocol yet
	stop   atomic.Bool          // whether the log entry of Replica.StopAll was applied; no later entry is applied then
}

// work is what one Output gives to the machine.
type work struct {
	restore *journal.Snapshot // snapshot to restore before the log entries are applied; nil if there is none
	entries []replication.Entry
	reads   []replication.ReadReady
	digest  bool // whether to compare the results and the state after the entries
}

func (m *machine) init(own Machine, r *Replica, s replication.SnapshotInfo) error {
	m.r, m.m, m.wake = r, own, make(chan struct{}, 1)
	if s.Index == 0 {
		m.plan()
		return m.origin.restore(r.stopped, own)
	}
	m.applied = s.Index
	snapshot, err := r.disk.store.OpenSnapshot(s)
	if err != nil {
		return r.diskError(err)
	}
	return m.restore(snapshot)
}

// add takes the committed entries in o, and the reads that they make possible. The caller holds r.mu.
func (m *machine) add(o *replication.Output) {
	w := work{entries: o.Committed, digest: o.NeedDigest}
	if o.Restore.Index != 0 {
		// The snapshot is opened now, because a later one may replace it before the machine restores it.
		var err error
		if w.restore, err = m.r.disk.store.OpenSnapshot(o.Restore); err != nil {
			m.r.fail(m.r.diskError(err))
			return
		}
	}
	for _, read := range o.Reads {
		if read.Index <= m.applied {
			m.r.callers.ready(read.ID)
		} else {
			w.reads = append(w.reads, read)
		}
	}
	need := o.NeedSnapshot && !m.needed && !m.saving
	m.needed = m.needed || need
	if need || w.digest || w.restore != nil || len(w.entries)+len(w.reads) > 0 {
		m.work = append(m.work, w)
		rouse(m.wake)
	}
}

// apply applies entries until the replica ends.
func (r *Replica) apply() {
	m := &r.machine
	defer m.origin.busy.Unlock()
	for {
		if r.spinner != nil {
			r.spinner.poll()
		}
		select {
		case <-m.wake:
		case <-r.stopped.Done():
			return
		}
		r.mu.Lock()
		list := m.work
		m.work = nil
		r.mu.Unlock()
		for i := range list {
			if r.stopped.Err() != nil {
				return
			}
			if err := m.do(&list[i]); err != nil {
				r.mu.Lock()
				r.fail(err)
				r.mu.Unlock()
				return
			}
		}
	}
}

// do applies one piece of work, and answers those who wait for it.
func (m *machine) do(w *work) error {
	if w.restore != nil {
		if err := m.restore(w.restore); err != nil {
			return err
		}
	}
	answers, err := m.run(w.entries)
	if err != nil {
		return err
	}
	digest := m.sessions.Digest()
	if w.digest || m.stop.Load() {
		if digest, err = m.digestNow(); err != nil {
			return err
		}
	}
	r := m.r
	if m.sessions.Progress().Version > 0 {
		r.output.publish(m.sessions.Output())
	}
	r.mu.Lock()
	now := r.now()
	for i := range answers {
		r.callers.answer(now, &answers[i])
	}
	m.applied = m.sessions.Info().Index
	for _, read := range w.reads {
		r.callers.ready(read.ID)
	}
	m.version = m.sessions.Progress().Version
	r.core.Stepped(m.sessions.Progress())
	r.core.Applied(now, m.applied, digest)
	for _, d := range m.states {
		r.core.StateIs(now, d)
	}
	m.states = m.states[:0]
	r.step()
	needed, ended, direct := m.needed, r.failed != nil, r.callers.pipelines.direct
	r.callers.pipelines.direct = nil
	r.mu.Unlock()
	if direct != nil {
		direct.writeNow()
	}
	if m.stop.Load() && !ended {
		return m.finishAll()
	}
	if ended || !needed && m.logged.Load() < m.next {
		return nil
	}
	return m.save()
}

// run applies entries, and returns the answers for callers at this replica.
func (m *machine) run(entries []replication.Entry) (answers []replication.Answer, err error) {
	defer recoverMachine(&err)
	m.origin.keep(m.m, &m.r.running)
	for _, e := range entries {
		if m.r.stopped.Err() != nil { // Close waits for this
			break
		}
		a := m.apply(e)
		if a.Failed != nil {
			return nil, conflict{a.Failed}
		}
		if !m.r.inMemory && m.sessions.Info().Index == 1 {
			if err := m.saveInitial(); err != nil {
				return nil, err
			}
		}
		if a.Origin == m.r.self && a.Life == m.r.life {
			answers = append(answers, a)
		}
		if a.Stop {
			m.stop.Store(true)
			break
		}
	}
	return answers, nil
}

func (m *machine) apply(e replication.Entry) replication.Answer {
	m.state.Lock()
	defer m.state.Unlock()
	m.logged.Add(int64(len(e.Body)))
	a := m.sessions.Apply(e, m.m.Apply)
	if m.sessions.Digest().Index == m.sessions.Info().Index {
		m.digestState()
	}
	return a
}

// digestState notes the checksum of a Digester's state. The caller holds m.state.
func (m *machine) digestState() {
	if d, ok := m.m.(Digester); ok {
		m.states = append(m.states, replication.Digest{Index: m.sessions.Info().Index, Sum: d.Digest()})
	}
}

// digestNow notes the checksum of the present state, and returns that of all results so far.
func (m *machine) digestNow() (_ replication.Digest, err error) {
	defer recoverMachine(&err)
	m.state.Lock()
	defer m.state.Unlock()
	m.digestState()
	return m.sessions.DigestNow(), nil
}

// restore replaces the state by that of a snapshot, and closes it.
func (m *machine) restore(s *journal.Snapshot) (err error) {
	defer recoverMachine(&err)
	defer s.Close()
	if err := s.Check(m.r.stopped); err != nil {
		return m.r.diskError(err)
	}
	m.origin.keep(m.m, &m.r.running)
	for m.state.Lock(); m.origin.views.any(); m.state.Lock() {
		m.state.Unlock() // Peek goes on meanwhile, and a query that was under way may open another view
		if err := m.origin.views.wait(m.r.stopped); err != nil {
			return err
		}
	}
	defer m.state.Unlock()
	in, err := m.sessions.Restore(s.Reader())
	if errors.Is(err, replication.ErrVersion) {
		return conflict{err}
	} else if err != nil {
		return err
	}
	if err := m.m.Restore(bufio.NewReaderSize(stream{r: m.r, Reader: in}, 1<<16)); err != nil {
		return fmt.Errorf("the machine cannot restore its state: %w", err)
	}
	m.saved.Store(s.Info.Bytes)
	m.plan()
	return nil
}

// recoverMachine turns a panic of the program's Machine into an error.
func recoverMachine(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the machine has panicked: %v\n%s", p, debug.Stack())
	}
}
