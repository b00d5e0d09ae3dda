package replica

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"stampede/internal/replication"
)

// setRules checks the options for versions, and passes them to the sessions.
func setRules(sessions *replication.Sessions, own Machine, o *Options, a *activity) error {
	stepper, ok := own.(Stepper)
	switch {
	case o.MinVersion < 0 || o.MinVersion > o.MaxVersion || o.MaxVersion > math.MaxInt32:
		return fmt.Errorf("Options.MinVersion and MaxVersion are %d and %d: they must be from 0 to %d, in ascending order", o.MinVersion, o.MaxVersion, math.MaxInt32)
	case o.MaxVersion > 0 && !ok:
		return fmt.Errorf("Options.MaxVersion is %d, and %T is no Stepper: give it the method Step", o.MaxVersion, own)
	case o.KeepBytes < 0:
		return fmt.Errorf("Options.KeepBytes is %d: it cannot be negative", o.KeepBytes)
	}
	sessions.Rules = replication.Rules{
		Min: o.MinVersion, Max: o.MaxVersion, Revision: replication.Revision,
		KeepBytes: cmp.Or(o.KeepBytes, 64<<20), Step: stepFunc(stepper, sessions, a),
	}
	return nil
}

// switchSnapshot schedules the snapshot after a Switch. Until a replica has that snapshot, its next start needs the earlier version.
type switchSnapshot struct {
	switched uint64 // index of the log entry that last switched the service's version, which a snapshot must follow; 0 if none
	due      int64  // earliest time (ns) for the snapshot after a version switch; random, so that replicas do not all pause at once
	commands uint64 // number of commands and reads that this replica had answered a second ago, to tell whether it is idle
}

// smallState is the size of a state whose snapshot does not delay callers noticeably.
const smallState = 8 << 20

// snapshotAfterSwitch is called once a second. A Machine that is no Freezer answers nobody during a snapshot. So if its
// state may be large, the snapshot waits for a second without callers at this replica, or for the next regular one.
func (m *machine) snapshotAfterSwitch(plan *switchSnapshot, s *replication.Status, ready bool) {
	ended := &m.driver.callers.ended
	commands := ended.commands.Load() + ended.reads.Load()
	idle := commands == plan.commands
	plan.commands = commands
	if s.Switched != plan.switched {
		plan.switched, plan.due = s.Switched, m.now()+rand.Int64N(int64(time.Minute))
	}
	_, freezes := m.m.(Freezer)
	due := s.Switched > s.Snapshot && m.now() >= plan.due && ready
	if due && (freezes || idle || m.saved.Load()+m.logged.Load() <= smallState) {
		m.queue.requestSnapshot()
	}
}
