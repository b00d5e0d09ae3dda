package node

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"stampede/evs"
)

const sequencerMessage = "new sequencer"

// logSequencer logs each change of the sequencer, which a trace does not show, until ctx ends.
func (n *node) logSequencer(ctx context.Context) {
	ticks := time.Tick(20 * time.Millisecond)
	var logged evs.ProcessorID
	for await(ctx, ticks) == nil {
		if id := n.p.Stats().Sequencer; id != logged {
			n.o.Logger.Info(sequencerMessage, "sequencer", id)
			logged = id
		}
	}
}

var sequencerLine = regexp.MustCompile(sequencerMessage + `.* sequencer=(\d+)`)

// LoggedSequencer returns the last sequencer that the log of a node names, or 0.
func LoggedSequencer(log string) (id evs.ProcessorID) {
	if all := sequencerLine.FindAllStringSubmatch(log, -1); all != nil {
		fmt.Sscan(all[len(all)-1][1], &id)
	}
	return id
}
