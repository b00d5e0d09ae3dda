package core

import (
	"slices"

	"stampede/batch"
)

// DrainTime is for how long, in ns, a pass goes on receiving while NeedsDrain is true. A limit in datagrams would make a
// slow host seem silent.
const DrainTime = 500_000

// NeedsDrain reports whether a pass should receive again before its step, because its last receive was full of single
// datagrams. The step would acknowledge only a small part of what waits, and the sender's next step would add more.
// A receive with trains has enough datagrams.
//
// A driver ends the drain early if Queue.HasNews, because a light sender would wait for it with each message.
func NeedsDrain(arrivals []batch.Received) bool {
	return len(arrivals) == ArrivalsPerPass && !slices.ContainsFunc(arrivals, isTrain)
}

func isTrain(a batch.Received) bool { return a.SegmentBytes != 0 }
