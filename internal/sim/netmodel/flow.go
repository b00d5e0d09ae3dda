package netmodel

import (
	"math/rand/v2"

	"stampede/internal/sim/agenda"
)

// Flow is foreign traffic that fills a queue as TCP does. After a loss its window falls to 0.7, as that of CUBIC, and it
// regains that in about 30 round trips.
type Flow struct {
	Queue     *Queue
	Line      Line
	RoundTrip int64 // without the time in the queue
	Busy      int64 // time for which the flow has used the line

	window      float64 // in packets; 0 = stopped
	inFlight    int
	decreasedAt int64 // 0 during slow start
}

const (
	// PacketBytes is the size of a Flow's packets on the line.
	PacketBytes = 1538

	maxWindow = 4096 // packets in Linux's largest default receive buffer
)

// Start begins to send. The line must have a rate.
func (f *Flow) Start(a *agenda.Agenda, rng *rand.Rand) {
	f.window = 10
	f.send(a, rng)
}

// Stop ends the flow.
func (f *Flow) Stop() { f.window = 0 }

// send sends what the window allows.
func (f *Flow) send(a *agenda.Agenda, rng *rand.Rand) {
	each := f.Line.Time(PacketBytes)
	for ; f.inFlight < min(int(f.window), maxWindow); f.inFlight++ {
		sent := a.Now
		passed := f.Queue.add(sent, f.Line, PacketBytes)
		a.At(max(f.Queue.emptyAt, sent)+f.RoundTrip+rng.Int64N(4*each), func() {
			f.inFlight--
			switch {
			case f.window == 0:
			case passed:
				f.Busy += each
				f.window += max(1/f.window, 0.012)
				if f.decreasedAt == 0 {
					f.window++
				}
			case sent > f.decreasedAt:
				f.window = max(0.7*f.window, 2)
				f.decreasedAt = a.Now
			}
			f.send(a, rng)
		})
	}
}
