package chaos

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/lab/node"
)

// sequencer returns the id of the sequencer of the largest configuration, or 0 if none runs.
func (c *cluster) sequencer(ctx context.Context) (id int, err error) {
	if err := c.readTraces(); err != nil {
		return 0, err
	}
	var largest *tail
	for _, h := range c.hosts[1:] {
		if h.run == nil || h.tail.members == nil || largest != nil && len(h.tail.members) <= len(largest.members) {
			continue
		}
		if found := c.sequencerOf(ctx, &h.tail); found < len(c.hosts) && c.hosts[found].run != nil {
			id = found
			largest = &h.tail
		}
	}
	return id, nil
}

// sequencerOf asks the members of a configuration for its sequencer. If none can tell, it returns the lowest id,
// which has the role at the beginning.
func (c *cluster) sequencerOf(ctx context.Context, t *tail) int {
	for _, h := range c.hosts[1:] {
		if h.run == nil || h.paused != nil || h.tail.config != t.config {
			continue
		}
		var id evs.ProcessorID
		if c.o.Daemon {
			id = h.sequencerOfDaemon(ctx)
		} else if log, err := os.ReadFile(strings.TrimSuffix(h.tail.path, ".jsonl") + ".log"); err == nil {
			id = node.LoggedSequencer(string(log))
		}
		if slices.Contains(t.members, uint32(id)) {
			return int(id)
		}
	}
	return int(slices.Min(t.members))
}

// sequencerOfDaemon returns 0 if the host's daemon does not answer, for example because it is leaving.
func (h *host) sequencerOfDaemon(ctx context.Context) evs.ProcessorID {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var status daemon.Status
	h.labHost.Enter(func() {
		if control, err := daemon.DialControl(ctx, daemonSocket, "lab"); err == nil {
			defer control.Close()
			control.Query(ctx, "status", &status)
		}
	})
	return status.Configuration.Sequencer
}
