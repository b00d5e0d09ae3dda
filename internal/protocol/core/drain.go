package core

import (
	"slices"

	"stampede/batch"
)

// drainTime is for how long, in ns, a pass may go on receiving. A limit in datagrams would make a slow host seem silent.
const drainTime = 500_000

// ReceivesAgain reports whether a pass should receive again before its step. arrivals are those of its last receive.
//
// It should if that receive was full of single datagrams. The step would acknowledge only a small part of what waits, and
// the sender's next step would add more. A receive with trains has enough datagrams. The drain ends after drainTime, or as
// soon as a light message is waiting in the send queue, because its sender would wait for it with each message.
//
// hasLightMessage is Queue.HasLightMessage, and elapsed returns the ns since the pass began. They are called only after a full receive,
// so they may take a lock or read a clock.
func ReceivesAgain(arrivals []batch.Received, hasLightMessage func() bool, elapsed func() int64) bool {
	isFull := len(arrivals) == ArrivalsPerPass && !slices.ContainsFunc(arrivals, isTrain)
	return isFull && !hasLightMessage() && elapsed() < drainTime
}

func isTrain(a batch.Received) bool { return a.SegmentBytes != 0 }
