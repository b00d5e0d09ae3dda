package programs

import (
	"math/rand/v2"
	"time"

	"stampede/internal/friend"
)

// drawCoding lets some hosts treat short messages like very long ones, which are compressed without the send queue's
// lock and decompressed beside the loop. Both then take simulated time, so that faults can happen meanwhile.
//
// It draws from sources of its own, so that the rest of a world does not depend on it.
func (w *world) drawCoding(h *host) {
	r := ownSource(len(w.hosts))
	if oneIn(r, 2) {
		return
	}
	friend.Of(h.p).SetLongMessageBytes(pick(r, 500, 500, 10_000, 100_000))
	encodeTimes, decodeTimes := fork(r), fork(r)
	friend.Of(h.p).DelayCoding(func() { w.delayCoding(h, encodeTimes) }, func() { w.delayCoding(h, decodeTimes) })
}

// delayCoding sleeps for the time that a host takes to compress or decompress a message. It never sleeps for so long
// that settle would take the cluster for quiet. A host that is calm or leaves is fast, because Leave has a time limit.
func (w *world) delayCoding(h *host, r *rand.Rand) {
	w.mu.Lock() // Several programs can be sending.
	delay := upTo(r, ms/5)
	if oneIn(r, 8) && !h.calm.Load() && !h.leaving.Load() {
		delay = upTo(r, longestSleep)
	}
	w.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-w.ctx.Done():
	}
}
