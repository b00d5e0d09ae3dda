package main

import (
	"testing"
	"time"

	"stampede/internal/daemon"
	"stampede/internal/proof/testenv"
)

// A daemon gets the sequencer when a voter connects to it.
func TestSequencerFollowsVoterAtDaemon(t *testing.T) {
	ds, ctx := startDaemons(t, 2, daemon.ServerOptions{}), testenv.Context(t)
	count(t, ds[1].openReplica(t, "", 2), "1")
	for {
		var status daemon.Status
		if ds[0].object(t, &status, "status"); status.Configuration.Sequencer == 2 {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("%d is the sequencer", status.Configuration.Sequencer)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
