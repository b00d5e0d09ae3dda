package replica

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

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

	// These fields are guarded by r.mu.
	wake    chan struct{}
	work    []work
	applied uint64
	saving  bool // a snapshot is being written
	needed  bool // another replica, a backup or StopAll needs a snapshot

	saved  atomic.Int64         // length of the last snapshot
	logged atomic.Int64         // bytes of entries applied since the last snapshot was begun
	next   int64                // value of logged at which the next snapshot is taken
	states []replication.Digest // digests of the state that were not passed to the core yet
	stop   bool                 // the entry of Replica.StopAll was applied, so no later one is
}

// work is what one Output gives to the machine.
type work struct {
	restore *journal.Snapshot // snapshot to restore before the entries are applied; nil = none
	entries []replication.Entry
	reads   []replication.ReadReady
}

func (m *machine) init(own Machine, r *Replica, s replication.SnapshotInfo) error {
	m.r, m.m, m.wake = r, own, make(chan struct{}, 1)
	if s.Index == 0 {
		m.plan()
		return m.origin.restore(own)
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
	w := work{entries: o.Committed}
	if o.Restore.Index != 0 {
		var err error // it is opened now, because a later snapshot may replace it before the machine comes to it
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
	if need || w.restore != nil || len(w.entries)+len(w.reads) > 0 {
		m.work = append(m.work, w)
		rouse(m.wake)
	}
}

// apply applies entries until the replica ends.
func (r *Replica) apply() {
	m := &r.machine
	defer m.origin.busy.Unlock()
	for {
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
	r := m.r
	r.mu.Lock()
	now := r.now()
	for i := range answers {
		r.callers.answer(now, &answers[i])
	}
	m.applied = m.sessions.Info().Index
	for _, read := range w.reads {
		r.callers.ready(read.ID)
	}
	r.core.Applied(now, m.applied, m.sessions.Digest())
	for _, d := range m.states {
		r.core.StateIs(now, d)
	}
	m.states = m.states[:0]
	r.step()
	needed, ended := m.needed, r.failed != nil
	r.mu.Unlock()
	if m.stop && !ended {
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
	m.origin.keep(m.m)
	for _, e := range entries {
		if m.r.stopped.Err() != nil { // Close waits for this
			break
		}
		a := m.apply(e)
		if !m.r.inMemory && m.sessions.Info().Index == 1 {
			m.saveInitial()
		}
		if a.Origin == m.r.self && a.Life == m.r.life {
			answers = append(answers, a)
		}
		if m.stop = a.Stop; m.stop {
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
	if index := m.sessions.Info().Index; m.sessions.Digest().Index == index {
		if d, ok := m.m.(Digester); ok {
			m.states = append(m.states, replication.Digest{Index: index, Sum: d.Digest()})
		}
	}
	return a
}

// restore replaces the state by that of a snapshot, and closes it.
func (m *machine) restore(s *journal.Snapshot) (err error) {
	defer recoverMachine(&err)
	defer s.Close()
	if err := s.Check(); err != nil {
		return m.r.diskError(err)
	}
	m.origin.keep(m.m)
	m.state.Lock()
	defer m.state.Unlock()
	in := bufio.NewReaderSize(stream{r: m.r, Reader: s.Reader()}, 1<<16)
	if err := m.sessions.Load(in); err != nil {
		return err
	}
	if err := m.m.Restore(in); err != nil {
		return fmt.Errorf("the machine cannot restore its state: %w", err)
	}
	m.saved.Store(s.Info.Bytes)
	m.plan()
	return nil
}

// Tests change these.
var (
	logBytes   int64 = 64 << 20 // least bytes of log between two snapshots; see plan
	trailBytes       = 16 << 20 // how much of the log before a snapshot remains in memory, for replicas that were away
)

// plan decides after how many bytes of log the next snapshot is taken, or, in memory, the log is dropped. A large state is saved less often, because each
// time all of it is written. The random part keeps the replicas from doing it at the same time.
func (m *machine) plan() {
	n := logBytes + m.saved.Load()/4
	m.logged.Store(0)
	m.next = n + rand.Int64N(n/2)
}

// wanted reports whether another replica receives the last snapshot. It would have to begin again if there were a new
// one, so that waits, but not until the log has become too long. The caller holds r.mu.
func (m *machine) wanted(limit int64) bool {
	return m.logged.Load() < limit && m.r.core.SnapshotInUse(m.r.now())
}

// save takes a snapshot, because the log has become long. A replica in memory drops the log without one, and takes a snapshot
// only when another replica needs it.
func (m *machine) save() error {
	r, limit, info := m.r, 4*m.next, m.sessions.Info()
	r.mu.Lock()
	switch {
	case m.saving || !m.needed && m.wanted(limit):
		r.mu.Unlock()
		return nil
	case r.inMemory && !m.needed:
		r.disk.compact = info
		rouse(r.disk.wake)
		r.mu.Unlock()
		m.plan()
		return nil
	}
	m.saving = true
	r.mu.Unlock()
	sessions, snapshot, err := m.capture()
	if err != nil {
		return err
	}
	if _, ok := m.m.(Freezer); ok {
		m.plan()
		r.running.Go(func() {
			w, info, err := m.write(info, sessions, snapshot)
			m.finish(w, info, err, limit)
		})
		return nil
	}
	w, info, err := m.write(info, sessions, snapshot)
	m.plan()
	r.running.Go(func() { m.finish(w, info, err, limit) }) // the machine need not wait for the disk
	return nil
}

// capture returns the present sessions, and a function that writes the state of the Machine. Unless the Machine is a Freezer, that
// function must be called before the next entry is applied.
func (m *machine) capture() (sessions []byte, snapshot func(io.Writer) error, err error) {
	defer recoverMachine(&err)
	var b bytes.Buffer
	if err := m.sessions.Save(&b); err != nil {
		return nil, nil, err
	}
	if f, ok := m.m.(Freezer); ok {
		return b.Bytes(), f.Freeze(), nil
	}
	return b.Bytes(), m.m.Snapshot, nil
}

// stream is a snapshot that is read or written. It fails when the replica has ended, so that Close does not wait for all of it.
type stream struct {
	r *Replica
	io.Reader
	io.Writer
}

func (s stream) Read(b []byte) (int, error) {
	if err := s.r.stopped.Err(); err != nil {
		return 0, err
	}
	return s.Reader.Read(b)
}

func (s stream) Write(b []byte) (int, error) {
	if err := s.r.stopped.Err(); err != nil {
		return 0, err
	}
	return s.Writer.Write(b)
}

// write writes a snapshot: the sessions, then the state of the machine. It returns the writer even if there is an error.
func (m *machine) write(info replication.SnapshotInfo, sessions []byte, snapshot func(io.Writer) error) (w *journal.SnapshotWriter, _ replication.SnapshotInfo, err error) {
	defer recoverMachine(&err)
	if w, err = m.r.disk.store.CreateSnapshot(info.Index); err != nil {
		return nil, info, err
	}
	out := bufio.NewWriterSize(stream{r: m.r, Writer: w}, 1<<20)
	out.Write(sessions) // Flush returns its error
	if err = snapshot(out); err != nil {
		return w, info, fmt.Errorf("the machine cannot write its state: %w", err)
	}
	err = out.Flush()
	info.Bytes, info.Sum = w.Written()
	return w, info, err
}

// complete takes the results of write. It makes the snapshot durable, or removes it if there was an error.
func (m *machine) complete(w *journal.SnapshotWriter, info replication.SnapshotInfo, err error) (replication.SnapshotInfo, error) {
	if err == nil {
		err = w.Finish()
	} else if w != nil {
		w.Abort()
	}
	return info, m.r.diskError(err)
}

// finish makes a snapshot last, and lets it take the place of the log.
func (m *machine) finish(w *journal.SnapshotWriter, info replication.SnapshotInfo, err error, limit int64) {
	info, err = m.complete(w, info, err)
	r := m.r
	r.mu.Lock()
	defer r.mu.Unlock()
	for err == nil && r.failed == nil && m.wanted(limit) {
		r.mu.Unlock()
		select {
		case <-time.After(time.Second):
		case <-r.stopped.Done():
		}
		r.mu.Lock()
	}
	m.saving, m.needed = false, false
	if err != nil {
		r.fail(err)
		return
	}
	m.saved.Store(info.Bytes)
	r.disk.compact = info
	rouse(r.disk.wake)
}

// recoverMachine turns a panic of the program's Machine into an error.
func recoverMachine(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the machine has panicked: %v\n%s", p, debug.Stack())
	}
}
