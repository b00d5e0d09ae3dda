package trial

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"stampede/internal/replication"
)

// TopVersion is the highest version that a program can have.
const TopVersion = 2

// Latest is the program that has all versions and revisions.
var Latest = replication.Versions{Max: TopVersion, Revision: replication.Revision}

// keepBytes is how much output each replica keeps. It is so little that followers miss events.
const keepBytes = 400

// state is the state of the machine. Each step emits an event, and some commands set the alarm.
type state struct {
	applied int // number of commands that have taken effect in the state machine
	version int
	steps   uint64
	alarm   int64
}

func (s *state) append(b []byte) []byte {
	for _, v := range []uint64{uint64(s.applied), uint64(s.version), s.steps, uint64(s.alarm)} {
		if b = binary.AppendUvarint(b, v); s.version == 0 { // the other fields are 0
			break
		}
	}
	return b
}

func readState(b *bytes.Buffer) state {
	next := func() uint64 {
		v, _ := binary.ReadUvarint(b)
		return v
	}
	return state{int(next()), int(next()), next(), int64(next())}
}

// step is one call of the machine from version 1 on.
type step struct {
	cause    replication.Cause
	version  int
	revision int
	identity string
	time     int64
	client   uint64
	command  string
}

func (s step) event() []byte { return fmt.Append(nil, s) }

// offer is the key of Judge.offers: a replica, and an epoch in which it has offered versions.
type offer struct {
	id    uint32
	epoch uint64
}

// wall returns the host's wall clock.
func (h *Host) wall() int64 { return h.Judge.Time() + h.Skew }

func (h *Host) rules() replication.Rules {
	return replication.Rules{Versions: h.Versions, KeepBytes: keepBytes, Step: h.step}
}

// command applies a command.
func (h *Host) command(command []byte) []byte {
	h.applied++
	if r := h.sessions.Rules; h.version < r.Min || h.version > r.Max {
		h.Judge.Fail("%d applies a command at version %d, and has the versions %v", h.ID, h.version, r.Versions)
	}
	text, _, _ := bytes.Cut(command, []byte{0}) // the rest is padding
	h.Judge.effect(h.ID, h.applied, string(text))
	if h.Random {
		return nil
	}
	return binary.AppendUvarint(nil, uint64(h.applied))
}

func (h *Host) step(cause replication.Cause, client uint64, command []byte) (result []byte) {
	p, j := h.sessions.Progress(), h.Judge
	s := step{cause, p.Version, p.Revision, h.sessions.Identity(), p.Time, client, string(command)}
	if h.steps++; p.Steps != h.steps {
		j.Fail("%d gets step %d after step %d", h.ID, p.Steps, h.steps-1)
		return nil
	}
	if due := h.alarm != 0 && s.time >= h.alarm; due != (cause == replication.AlarmStep) {
		j.Fail("%d gets the step %v, and its alarm is at %d", h.ID, s, h.alarm)
	}
	if (s.version != h.version) != (cause == replication.UpgradeStep) || s.version < h.version {
		j.Fail("%d gets the step %v at version %d", h.ID, s, h.version)
	}
	j.step(h.ID, h.steps, s, h.sessions.Info())
	h.version = s.version
	h.sessions.Emit(h.steps, s.event())
	switch cause {
	case replication.AlarmStep:
		h.alarm = 0
	case replication.CommandStep:
		if result = h.command(command); h.applied%3 == 0 {
			h.alarm = s.time + 1 + int64(h.applied%5)*1e8
			h.sessions.WakeAt(h.alarm)
		}
		h.sessions.Watch()
	}
	return result
}

// lacks ends a program that lacks a version. The next one has all versions.
func (h *Host) lacks(err error) {
	if !errors.Is(err, replication.ErrVersion) || h.sessions.Rules.Versions == Latest {
		h.Judge.Fail("%d: %v", h.ID, err)
	}
	h.Judge.Refusals++
	h.Ended, h.work, h.Versions = err, nil, Latest
}

// step checks that the nth step is the same at all replicas. at describes the entry that has caused it.
func (j *Judge) step(id uint32, n uint64, s step, at replication.SnapshotInfo) {
	if n <= uint64(len(j.steps)) {
		if j.steps[n-1] != s {
			j.Fail("step %d is %v at %d and was %v elsewhere", n, s, id, j.steps[n-1])
		}
		return
	}
	j.Log("%d is the first to take step %d: %v", id, n, s)
	if n > 1 && s.time < j.steps[n-2].time || s.time == 0 {
		j.Fail("the time goes back at step %d: %v", n, s)
	}
	if s.time > j.Time()+1e9 && !j.MayRunAhead {
		j.Fail("step %d is %d ns ahead of the true time", n, s.time-j.Time())
	}
	switch j.steps = append(j.steps, s); s.cause {
	case replication.AlarmStep:
		j.Alarms++
	case replication.EndedStep:
		if j.Ends++; !j.owesEnd(s.client, n-1) {
			j.Fail("session %d ends again, or was not watched", s.client)
		}
	case replication.UpgradeStep:
		j.Switches++
		rises := n == 1 || s.revision > j.steps[n-2].revision // a voter that lacks the present revision ends by itself
		for _, voter := range at.Voters {
			if v := j.offers[offer{voter, at.Epoch}]; v.Max < s.version || rises && v.Revision < s.revision {
				j.Fail("the service switches to version %d and revision %d in epoch %d, and voter %d had %v", s.version, s.revision, at.Epoch, voter, v)
			}
		}
	}
}

// owesEnd reports whether a session is watched after the first n steps. The machine watches at each command.
func (j *Judge) owesEnd(session, n uint64) bool {
	for _, s := range slices.Backward(j.steps[:n]) {
		if s.client == session {
			return s.cause == replication.CommandStep && s.revision > 0
		}
	}
	return false
}

// Version returns the version of the service.
func (j *Judge) Version() int {
	if len(j.steps) == 0 {
		return 0
	}
	return j.steps[len(j.steps)-1].version
}

// Alarm returns the time at which the machine wants to be woken, or 0.
func (h *Host) Alarm() int64 { return h.alarm }

// Backup takes a backup, and restores it on a spare host. The steps there must be those of the service, up to this replica's last.
func (h *Host) Backup() {
	s := h.Core.CommittedLog()
	if h.Ended != nil || s.Snapshot.Index != 0 && (s.Snapshot.Bytes == 0 || crc(h.Disk.data) != s.Snapshot.Sum) {
		return
	}
	s.Older, s.Log = nil, slices.Concat(h.onDisk(s.Snapshot.Index, s.LogStart()), s.Log)
	override, err := replication.Override(&s, []uint32{h.ID}, 1)
	if err != nil {
		return // there is no log yet
	}
	spare := Host{ID: h.ID, Judge: h.Judge, Versions: Latest}
	if spare.sessions.Rules = spare.rules(); s.Snapshot.Index != 0 {
		spare.load(h.Disk.data, s.Snapshot)
	}
	for _, e := range s.Log {
		h.Judge.entry(h.ID, spare.sessions.Info().Index+1, e)
		spare.sessions.Apply(e, spare.command)
	}
	if spare.sessions.Apply(override.Entries[0], nil); spare.applied < h.applied || spare.steps < h.steps {
		h.Judge.Fail("the backup of %d has the state %+v, and the replica has %+v", h.ID, spare.state, h.state)
	}
	h.Judge.Backups++
}
