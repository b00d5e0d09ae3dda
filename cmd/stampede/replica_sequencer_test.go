package main

import (
	"testing"

	"stampede/internal/daemon"
	"stampede/internal/testkit/rig"
)

// A daemon gets the sequencer when a voter connects to it.
func TestSequencerFollowsVoterAtDaemon(t *testing.T) {
	ds := startDaemons(t, 2, daemon.ServerOptions{})
	count(t, ds[1].openReplica(t, "", 2), "1")
	rig.Until(t, "2 is the sequencer", func() bool {
		var status daemon.Status
		ds[0].object(t, &status, "status")
		return status.Configuration.Sequencer == 2
	})
}
