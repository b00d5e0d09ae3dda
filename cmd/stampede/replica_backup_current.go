package main

import (
	"context"
	"fmt"
	"time"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// The directory of a replica that has ended, or is cut off, looks as sound as any. Its backup would lack all later
// commands, so this file decides whether a directory is current.

// currentInterval is the pause between two looks at a directory.
const currentInterval = 100 * time.Millisecond

// checkCurrent returns an error unless the replica in a directory is ready, or its service cannot go on without it.
func checkCurrent(ctx context.Context, dir string) error {
	const patience = 3 * time.Second // A replica updates its presence once a second.
	presence := journal.PresenceIn(dir)
	if presence == journal.Ready {
		return nil
	}
	if extent, err := journal.ReadExtent(dir); err != nil || extent.IsOnlyVoter {
		return err
	}
	for began := time.Now(); presence == journal.Unready && time.Since(began) < patience; presence = journal.PresenceIn(dir) {
		if err := pauseUnlessDone(ctx); err != nil {
			return err
		}
	}
	const cure = "so its data may be old: take the backup at a replica that is ready, or add --stopped"
	switch presence {
	case journal.Stopped:
		return fmt.Errorf("no replica runs in %s, %s", dir, cure)
	case journal.Unready:
		return fmt.Errorf("the replica in %s is not ready, %s", dir, cure)
	}
	return nil
}

// awaitCommitted returns when a directory has all that the service at a socket had committed at the call.
func awaitCommitted(ctx context.Context, socket, dir string) error {
	const patience = 10 * time.Second
	extent, err := journal.ReadExtent(dir)
	if err != nil {
		return err
	}
	r := &remote{socket: socket, name: "stampede replica backup", start: inCluster, timeout: waitTimeout}
	limited, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	_, service, err := r.findService(limited, extent.Service)
	if err == nil {
		err = service.outage()
	}
	if err != nil {
		return r.outcome("cannot tell whether "+dir+" is current", err)
	}
	best := mostAdvanced(service.Replicas)
	for began := time.Now(); ; {
		switch {
		case best.History != fmt.Sprintf("%016x", extent.Lineage):
			return fmt.Errorf("%s belongs to another history than the running service: take the backup at a replica that is ready", dir)
		case extent.Committed >= best.Committed:
			return nil
		case extent.Last >= best.Committed && extent.LastEpoch == best.Epoch: // The entries of an earlier epoch may have been replaced.
			return nil
		case time.Since(began) >= patience:
			return fmt.Errorf("%s has %d of the service's %d committed entries: take the backup at a replica that is ready",
				dir, extent.Committed, best.Committed)
		}
		if err := pauseUnlessDone(ctx); err != nil {
			return err
		}
		if extent, err = journal.ReadExtent(dir); err != nil {
			return err
		}
	}
}

func pauseUnlessDone(ctx context.Context) error {
	select {
	case <-time.After(currentInterval):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// checkReplaceable returns an error if path is a sound backup with committed entries that a fresh backup lacks. Those of
// another history may go only if an operator has given them up: the fresh backup is of a service that runs, and has been
// restored or overridden since.
func checkReplaceable(ctx context.Context, path string, fresh journal.Backup, isRunning bool) error {
	old, err := journal.OpenSource(path)
	if err != nil { // It does not exist, or is no backup.
		return nil
	}
	defer old.Close()
	isSameHistory := old.Lineage == fresh.Lineage
	isIncluded := isSameHistory && max(old.Committed, old.Snapshot.Index) <= fresh.Last
	isGivenUp := isRunning && old.Service == fresh.Service && replication.IsLaterRival(fresh.Lineage, old.Lineage)
	switch {
	case isIncluded || isGivenUp || old.Check(ctx) != nil:
		return context.Cause(ctx)
	case isSameHistory:
		return fmt.Errorf("%s is kept, because it has %d entries, and this replica only %d: take the backup at another replica, or name another file",
			path, old.Last, fresh.Last)
	}
	return fmt.Errorf("%s is kept, because it has history %016x of %q, and this replica has history %016x of %q: move it away, or name another file",
		path, old.Lineage, old.Service, fresh.Lineage, fresh.Service)
}
