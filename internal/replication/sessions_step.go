package replication

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// Versions is the range of versions of a service's rules that a program has. Every service begins at version 0, which has no
// steps, time, output or sessions of outside clients.
type Versions struct {
	Min, Max int
	Revision int // highest revision that the program has; below the constant Revision only in tests
}

// ErrVersion ends a replica whose program lacks the version of a command, a Switch or a snapshot.
var ErrVersion = errors.New("the program does not have the version of the service")

// check returns an error unless the program has a version and a revision. what names the thing that needs them.
func (v Versions) check(version, revision int, what string, index uint64) error {
	cure := "start a program with a higher MaxVersion, which continues from this directory"
	switch {
	case revision > v.Revision:
		return fmt.Errorf("%w: %s %d needs revision %d of Stampede's rules, and the program has revision %d: "+
			"build it with a later release of Stampede, which continues from this directory", ErrVersion, what,
			index, revision, v.Revision)
	case version < v.Min:
		cure = "start a program that has this version, and raise MinVersion only when the service has switched and no replica has a snapshot due"
	case version <= v.Max:
		return nil
	}
	return fmt.Errorf("%w: %s %d needs version %d, and the program has versions %d to %d: %s", ErrVersion, what, index, version, v.Min, v.Max, cure)
}

// Rules is what Sessions needs from the program for versions above 0. It is not part of the replicated state.
type Rules struct {
	Versions
	KeepBytes int64 // minimum bytes of the latest output events that a replica keeps for clients that follow the output
	// Step takes the place of the function that Sessions.Apply is given. It may call WakeAt, Emit, Identity and Watch.
	Step func(cause Cause, client uint64, command []byte) (result []byte)
}

// Cause is the reason for a step.
type Cause uint8

const (
	CommandStep Cause = iota
	AlarmStep
	UpgradeStep
	EndedStep
)

// Progress is what the steps so far have led to. Times are in ns since 1970.
type Progress struct {
	Version  int
	Revision int
	Steps    uint64 // number of steps (calls of the state machine) since the service left version 0, including the present one
	Time     int64  // the replicas' agreed time in ns since 1970: the highest timestamp in the applied log entries; 0 at version 0
	Alarm    int64  // agreed time in ns since 1970 at which the state machine wants to be woken; 0 = never
	// Switched is the index of the Switch that began Version, or 0 if the state was restored from a snapshot after it.
	Switched uint64
}

// Progress returns the version, the time and the alarm. They change with the next entry.
func (s *Sessions) Progress() *Progress { return &s.progress }

// WakeAt sets the alarm, or cancels it with 0. It may be called only during a step.
func (s *Sessions) WakeAt(t int64) { s.progress.Alarm = t }

func (s *Sessions) step(cause Cause, client uint64, command []byte) []byte {
	s.progress.Steps++
	return s.Rules.Step(cause, client, command)
}

// advance does what precedes the commands of an entry: it raises the time, and runs the steps for the alarm and for a Switch.
func (s *Sessions) advance(epoch uint64, n *note) error {
	p := &s.progress
	// The offers of a version hold for one epoch, because a restart may change the program, and for the voters that have made them.
	switches := n.kind == switchNote && n.version > p.Version && n.epoch == epoch && slices.Equal(n.voters, s.voters)
	if switches {
		if err := s.Rules.check(n.version, n.revision, "the switch at entry", s.last.index); err != nil {
			return err
		}
	} else if p.Version == 0 {
		return nil
	}
	p.Time = max(p.Time, n.time)
	if p.Alarm != 0 && p.Time >= p.Alarm {
		p.Alarm = 0
		s.step(AlarmStep, 0, nil)
	}
	if switches {
		p.Version, p.Revision, p.Switched = n.version, max(p.Revision, n.revision), s.last.index
		s.step(UpgradeStep, 0, nil)
	}
	return nil
}

// digestProgress adds to the checksum of results what steps produce beside results. The length of the ring may differ between replicas.
func (s *Sessions) digestProgress() {
	p, out := &s.progress, s.ring.Last()
	b := appendFixed(s.scratch[:0], uint64(p.Version), p.Steps, uint64(p.Time), uint64(p.Alarm), out.Event, uint64(out.Sum))
	if o := &s.outside; p.Revision > 0 {
		b = appendFixed(b, uint64(p.Revision), uint64(len(o.byID)), uint64(o.bytes), o.evictions)
	}
	s.digest = crc32.Update(s.digest, castagnoli, b)
}
