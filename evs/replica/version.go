package replica

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"stampede/internal/replication"
)

// setRules checks the options for versions, and passes them to the sessions.
func (m *machine) setRules(own Machine, o *Options) error {
	stepper, ok := own.(Stepper)
	switch {
	case o.MinVersion < 0 || o.MinVersion > o.MaxVersion || o.MaxVersion > math.MaxInt32:
		return fmt.Errorf("Options.MinVersion and MaxVersion are %d and %d: they must be from 0 to %d, in ascending order", o.MinVersion, o.MaxVersion, math.MaxInt32)
	case o.MaxVersion > 0 && !ok:
		return fmt.Errorf("Options.MaxVersion is %d, and %T is no Stepper: give it the method Step", o.MaxVersion, own)
	case o.KeepBytes < 0:
		return fmt.Errorf("Options.KeepBytes is %d: it cannot be negative", o.KeepBytes)
	}
	m.sessions.Rules = replication.Rules{
		Versions:  replication.Versions{Min: o.MinVersion, Max: o.MaxVersion, Revision: replication.Revision},
		KeepBytes: cmp.Or(o.KeepBytes, 64<<20), Step: stepFunc(stepper, &m.sessions),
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

// snapshotAfterSwitch is called once a second, with r.mu held. A Machine that is no Freezer answers nobody during a snapshot. So if its
// state may be large, the snapshot waits for a second without callers at this replica, or for the next regular one.
func (r *Replica) snapshotAfterSwitch(s *replication.Status) {
	m, plan := &r.machine, &r.machine.afterSwitch
	commands := r.ended.commands.Load() + r.ended.reads.Load()
	idle := commands == plan.commands
	plan.commands = commands
	if s.Switched != plan.switched {
		plan.switched, plan.due = s.Switched, r.now()+rand.Int64N(int64(time.Minute))
	}
	_, freezes := m.m.(Freezer)
	due := s.Switched > s.Snapshot && r.now() >= plan.due && r.core.Ready()
	if due && (freezes || idle || m.saved.Load()+m.logged.Load() <= smallState) {
		m.add(&replication.Output{NeedSnapshot: true})
	}
}

// errNoVersions is why a replica without versions never serves outside clients.
var errNoVersions = errors.New("replica: outside clients need Options.MaxVersion of 1 or more")

// lag measures how far the machine is behind the log, without work for each entry.
type lag struct {
	index uint64 // index of a committed log entry; the time until it is applied shows how far the Machine is behind
	since int64  // time (ns) since which the replica has waited for the Machine to apply the log entry lag.index
}

// behind reports whether an entry that was committed a second ago is not applied yet. The caller holds r.mu.
func (r *Replica) behind() bool {
	now := r.now()
	if r.machine.applied >= r.lag.index {
		r.lag = lag{r.core.Head().Committed, now}
	}
	return now-r.lag.since > int64(time.Second)
}

// serving returns the history of the service if this replica may serve outside clients, and otherwise the reason.
func (r *Replica) serving() (history string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.failed != nil:
		return "", r.failed
	case r.core.Versions.Max == 0:
		return "", errNoVersions
	case !r.core.Ready():
		return "", r.withProblem(errors.New("replica: not ready"))
	case r.machine.version == 0:
		return "", fmt.Errorf("replica: the service is still at version 0, held back by processors %v", r.core.Status().HeldBackBy)
	case !r.core.Follows() || r.behind():
		return "", errors.New("replica: more than a second behind the others: use another replica")
	}
	return historyOf(r.core.Head().Lineage), nil
}
