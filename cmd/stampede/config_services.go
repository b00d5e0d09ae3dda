package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/conf"
	"stampede/internal/ipc/ipcio"
)

// protectsServicesKey is among the start values of each daemon that protects services by default. Up to release 0.20.0,
// an empty replica-users admitted everybody, so an upgrade can lock programs out although no setting has changed.
const protectsServicesKey = "daemon.protects-services"

// checkServiceUsers returns an error for each program of the running daemon that has joined a group which this version
// would refuse it with the settings e. The daemon does not record where programs send, so mere senders go unnoticed.
func checkServiceUsers(ctx context.Context, r *remote, e *conf.Settings, status *daemon.Status) error {
	var clients []daemon.Client
	if err := r.query(ctx, "clients", &clients); err != nil {
		return fmt.Errorf("cannot tell whether this version would refuse a running program: %w", err)
	}
	joined, err := groupsByClient(ctx, r)
	if err != nil {
		return fmt.Errorf("cannot tell whether this version would refuse a running program: %w", err)
	}
	policy := policyOf(&e.Daemon)
	if e.Origin("daemon.admin-users") == conf.FromDefault {
		policy.Admin.UIDs = nil // The default names the user of this process, who need not be the daemon's.
	}
	owner := processIDs(status.PID, "Uid") // the real, effective, saved and file system user
	var refusals []error
	for _, c := range clients {
		if c.UID == 0 || len(owner) > 1 && c.UID == owner[1] {
			continue
		}
		user := ipcio.Credentials{UID: c.UID, GID: c.GID, Groups: processIDs(c.PID, "Groups")}
		if g, isRefused := policy.RefusedGroup(user, status.Self.ID, joined[c.ID]); isRefused {
			refusals = append(refusals, fmt.Errorf("daemon.replica-users: the running program %q of uid %d uses the group %v, which these settings refuse it: "+
				"add that user to replica-users, or list the real services in protected-services if this is none, or stop the program", c.Name, c.UID, g))
		}
	}
	return errors.Join(refusals...)
}

// groupsByClient returns the groups that each client of the daemon has joined, by the client's ID.
func groupsByClient(ctx context.Context, r *remote) (map[uint64][]evs.Group, error) {
	var all []daemon.Joined
	if err := r.query(ctx, "groups", &all); err != nil {
		return nil, err
	}
	groups := map[uint64][]evs.Group{}
	for _, joined := range all {
		key, err := hex.DecodeString(joined.Key)
		if err != nil {
			return nil, err
		}
		g, err := evs.ParseGroup(string(key))
		if err != nil {
			return nil, err
		}
		for _, id := range joined.Clients {
			groups[id] = append(groups[id], g)
		}
	}
	return groups, nil
}

// processIDs returns the numbers in a field of /proc/PID/status, or none if the process is not visible.
func processIDs(pid int, field string) (ids []uint32) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "\n"+field+":")
	line, _, _ := strings.Cut(rest, "\n")
	for word := range strings.FieldsSeq(line) {
		if id, err := strconv.ParseUint(word, 10, 32); err == nil {
			ids = append(ids, uint32(id))
		}
	}
	return ids
}
