package replica

import (
	"cmp"
	"time"
)

// Recorder runs a Stepper in a unit test, without a cluster, and keeps the effects of its steps. The zero value is ready.
//
//	var r replica.Recorder
//	r.Step(m, replica.Step{Time: noon}, []byte("2s tea"))             // r.Alarm is noon + 2 s
//	r.Step(m, replica.Step{Cause: replica.Alarm, Time: r.Alarm}, nil) // r.Events has "tea"
type Recorder struct {
	// Alarm is the time for which the alarm is set, or the zero time. To let it fire, run a step with the cause Alarm.
	Alarm time.Time
	// Events are the emitted events, by topic.
	Events map[uint64][][]byte
	// Watched are the sessions for which Step.WatchSession was called, each once.
	Watched []ClientID

	index, emitted uint64 // Step.Index and Step.Emitted after the last step
}

// Step runs one step of m, and returns its result. If Index or Emitted are 0 in s, they continue from the last step.
// Version 0 stands for 1. Unlike a replica, Step copies neither the command nor the result.
func (r *Recorder) Step(m Stepper, s Step, command []byte) []byte {
	if s.Cause == Alarm {
		r.Alarm = time.Time{}
	}
	if r.Events == nil {
		r.Events = map[uint64][][]byte{}
	}
	s.Index, s.Emitted, s.Version = cmp.Or(s.Index, r.index+1), cmp.Or(s.Emitted, r.emitted), cmp.Or(s.Version, 1)
	s.sessions, s.recorder = nil, r
	result := m.Step(&s, command)
	r.index, r.emitted = s.Index, s.Emitted
	return result
}
