package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/internal/protocol/groups"
	"stampede/internal/replication"
)

// ChangeVoters adds and removes voters, and returns when the change is in force and on the disks of a majority of the new
// voters. The removed hosts can then be switched off. If several changes are made at the same time, at any replicas, all of
// them take effect.
//
// The change is refused, and the error names the processor, if a removed processor does not vote, or if an added one has no
// replica that catches up within four seconds. It is also refused if a majority of the resulting voters has no such replica,
// or if an added replica lacks the version of the service.
// If ctx ends first, it is not known whether the change takes effect; see Status.
func (r *Replica) ChangeVoters(ctx context.Context, add, remove []evs.ProcessorID) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var change *replication.Change
	r.driver.update(func(c *replication.Core, now int64) { change = c.ChangeVoters(now, numbers(add), numbers(remove)) })
	defer r.driver.update(func(c *replication.Core, _ int64) { c.CancelChange(change) })
	for {
		var done bool
		err := r.driver.update(func(*replication.Core, int64) { done = change.Done })
		if done {
			break
		}
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return r.driver.explain(ctx.Err())
		}
		select {
		case <-time.After(votersInterval):
		case <-ctx.Done():
		}
	}
	if change.Err != nil {
		return fmt.Errorf("replica: %w", change.Err)
	}
	if err := r.store.overridden.clear(); err != nil {
		return fmt.Errorf("replica: the voters are set, but the directory still tells of an override: %w", err)
	}
	return nil
}

// numbers converts IDs for package replication.
func numbers(ids []evs.ProcessorID) (list []uint32) {
	for _, id := range ids {
		list = append(list, uint32(id))
	}
	return list
}

// processors converts IDs from package replication.
func processors(ids []uint32) (list []evs.ProcessorID) {
	for _, id := range ids {
		list = append(list, evs.ProcessorID(id))
	}
	return list
}

// SetVoters makes these processors the voters, and returns at the same point as ChangeVoters. They need not have been voters
// before. SetVoters waits until a majority of them has caught up. If ctx ends before that, it is not known whether the
// change takes effect; see Status.
//
// SetVoters forces the list: it accepts processors without a replica, and undoes other changes that are made at the same time.
// ChangeVoters does neither.
func (r *Replica) SetVoters(ctx context.Context, ids ...evs.ProcessorID) error {
	voters, err := replication.CheckVoters(numbers(ids))
	if err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	for again := time.Duration(0); ; again += votersInterval {
		var done bool
		failed := r.driver.update(func(c *replication.Core, now int64) {
			// The last attempt may have been lost with its epoch.
			if done = c.VotersAre(voters); !done && again%votersRetry == 0 {
				err = c.SetVoters(now, voters)
			}
		})
		if failed != nil {
			return failed
		}
		if done {
			return r.ChangeVoters(ctx, nil, nil) // An empty change returns when the voters have committed a further entry.
		}
		if err != nil && !errors.Is(err, replication.ErrNotReady) {
			return fmt.Errorf("replica: %w", err)
		}
		select {
		case <-time.After(votersInterval):
		case <-ctx.Done():
			if err != nil {
				return fmt.Errorf("replica: %w: %w", ctx.Err(), err)
			}
			return ctx.Err()
		}
	}
}

const (
	votersInterval = 20 * time.Millisecond // interval at which a caller checks whether a change of the voters is in force
	votersRetry    = 25 * votersInterval   // interval at which SetVoters submits its change again
)

// vote is whether this replica votes.
type vote struct {
	*lifetime
	service string
	handle  *evs.Handle
	votes   atomic.Bool
	wake    chan struct{}
}

func (v *vote) set(votes bool) {
	if votes != v.votes.Load() {
		v.votes.Store(votes)
		notify(v.wake)
	}
}

// run keeps the replica in the group of voters while it votes. Processors choose the sequencer among the members of that group.
func (v *vote) run() {
	group := evs.GroupNamed(v.service + groups.VotersSuffix)
	for {
		select {
		case <-v.wake:
		case <-v.stopped.Done():
			return
		}
		change := v.handle.Leave
		if v.votes.Load() {
			change = v.handle.Join
		}
		if err := change(v.stopped, group); errors.Is(err, evs.ErrTooManyGroups) || errors.Is(err, evs.ErrDenied) { // other errors end the replica
			v.log.Warn("the replica cannot announce that it votes, so the sequencer may be far from the voters", "why", err)
		}
	}
}
