package replica

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"
)

// These bytes may follow the number of a command.
const (
	setsTimer byte = iota
	watchesSession
)

const (
	drawnTimer = 300 * time.Millisecond
	// maxEarly is how far Step.Time may lie before the call, according to its documentation.
	maxEarly = 500 * time.Millisecond
)

// The topics of a drawnMachine. Each event has the number of a command.
const (
	commandTopic = iota
	timerTopic
)

// drawnMachine adds timers, events and watched sessions to a timedProgram, and checks its steps.
type drawnMachine struct {
	*timedProgram
	events *eventRecord
	state  drawnState

	diskFull atomic.Bool // whether a Keeper fails in its next command
	damaged  atomic.Bool // whether a Verifier fails its checks until the next Restore
}

type drawnState struct {
	Count   uint64 // timedProgram.count; valid only in the encoded state
	Steps   uint64
	Timers  Timers
	Due     map[uint64]time.Time // the times of Timers, by command
	Watched []ClientID
}

func (m *drawnMachine) Step(s *Step, command []byte) []byte {
	result := m.timedProgram.Step(s, command)
	m.state.Steps++
	m.history.require(s.Index == m.state.Steps, "step %d follows step %d", s.Index, m.state.Steps-1)
	m.history.require(!s.Time.After(time.Now()), "a step is %v ahead of the clocks", time.Until(s.Time))
	switch s.Cause {
	case Upgrade:
		m.state.Due = map[uint64]time.Time{}
	case Command:
		m.onCommand(s, command)
	case Alarm:
		for id := range m.state.Timers.Due(s) {
			due, ok := m.state.Due[id]
			m.history.require(ok && !due.After(s.Time), "timer %d fires twice, or before its time", id)
			delete(m.state.Due, id)
			m.emit(s, timerTopic, id)
		}
	case Ended:
		m.history.require(slices.Contains(m.state.Watched, s.Client), "session %d ends twice, or is not watched", s.Client)
		m.state.Watched = slices.DeleteFunc(m.state.Watched, func(c ClientID) bool { return c == s.Client })
	}
	return result
}

func (m *drawnMachine) onCommand(s *Step, command []byte) {
	id := binary.LittleEndian.Uint64(command)
	early := m.history.recordOf(command).began.Sub(s.Time)
	m.history.require(early <= maxEarly, "command %d has a time %v before its call, so its timer is early", id, early)
	m.emit(s, commandTopic, id)
	if slices.Contains(command[8:], setsTimer) {
		m.state.Due[id] = s.Time.Add(drawnTimer)
		m.state.Timers.Set(s, id, m.state.Due[id])
	}
	if slices.Contains(command[8:], watchesSession) {
		s.WatchSession()
		m.state.Watched = append(m.state.Watched, s.Client)
	}
}

func (m *drawnMachine) emit(s *Step, topic, command uint64) {
	s.Emit(topic, binary.LittleEndian.AppendUint64(nil, command))
	m.history.require(m.events.noteEmitted(s.Emitted, drawnEvent{topic, command}), "replicas differ in event %d", s.Emitted)
}

func (m *drawnMachine) Digest() uint64 { return m.state.Steps<<32 + m.count }

func (m *drawnMachine) encode() []byte {
	state := m.state
	state.Count = m.count
	b, err := json.Marshal(state)
	if err != nil {
		panic(err)
	}
	return b
}

func (m *drawnMachine) decode(b []byte) error {
	m.state = drawnState{}
	err := json.Unmarshal(b, &m.state)
	m.count = m.state.Count
	return err
}

func (m *drawnMachine) Snapshot(w io.Writer) error {
	_, err := w.Write(m.encode())
	return err
}

func (m *drawnMachine) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m.damaged.Store(false)
	return m.decode(b)
}

type drawnFreezer struct {
	*drawnMachine
	viewTime time.Duration // time that a view function takes
}

func (f drawnFreezer) Freeze() func(io.Writer) error {
	b := f.encode()
	return func(w io.Writer) error {
		sleepUnlessDone(f.power, f.viewTime)
		_, err := w.Write(b)
		return err
	}
}

// drawnDatabase has the transactions that a host has committed.
type drawnDatabase struct{ commits []diaryFile }

// lose drops up to n of the last transactions, as a crash may.
func (d *drawnDatabase) lose(n int) { d.commits = d.commits[:max(0, len(d.commits)-n)] }

type drawnKeeper struct {
	drawnFreezer
	database *drawnDatabase
}

var errNoRoom = fmt.Errorf("the database has no room: %w", errors.ErrUnsupported)

func (k drawnKeeper) Step(s *Step, command []byte) []byte {
	if s.Cause == Command && k.diskFull.Load() {
		_, err := k.Recover() // This rolls back the open transaction.
		panic(errors.Join(errNoRoom, err))
	}
	return k.drawnMachine.Step(s, command)
}

func (k drawnKeeper) Commit(checkpoint []byte) error {
	if k.power.Err() == nil {
		k.database.commits = append(k.database.commits, diaryFile{k.encode(), checkpoint})
	}
	return nil
}

func (k drawnKeeper) Recover() (checkpoint []byte, err error) {
	commits := k.database.commits
	if len(commits) == 0 {
		return nil, nil
	}
	last := commits[len(commits)-1]
	return last.checkpoint, k.decode(last.state)
}

// Restore leaves the old checkpoint beside the new state, which is the worst that a Keeper may do.
func (k drawnKeeper) Restore(r io.Reader) error {
	commits := k.database.commits
	if err := k.drawnMachine.Restore(r); err != nil || len(commits) == 0 {
		return err
	}
	return k.Commit(commits[len(commits)-1].checkpoint)
}

type drawnVerifier struct{ drawnKeeper }

func (v drawnVerifier) Verify() func(context.Context) (uint64, error) {
	digest := v.Digest()
	if v.damaged.Load() {
		digest++
	}
	return func(ctx context.Context) (uint64, error) {
		sleepUnlessDone(ctx, v.viewTime)
		return digest, nil
	}
}
