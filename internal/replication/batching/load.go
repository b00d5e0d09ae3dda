package batching

// load tells a flood from a steady load. A flood takes all that it can get, so it keeps a queue: its batches wait for the
// window or the network, or its callers all wait, and give the next command as soon as they have an answer.
//
// During a transfer a steady load can have a queue, too. So load remembers the rate at which there was none, and lets
// the commands go on at that rate.
//
// A steady load that is perfectly even, or whose path has become longer, can seem to have a queue at all times. It differs
// from a flood when it yields: its commands keep arriving, whereas the callers of a flood are already blocked. So a load
// stops yielding while its unanswered bytes exceed twice their earlier peak.
type load struct {
	unanswered int   // size of the requests without an answer
	unordered  int   // size of those that are submitted, and have not crossed the network
	latency    int64 // shortest time from the first request of a batch until it was ordered; 0 = none yet

	elapsed, queued int64 // length of the present period, and for how much of it there was a queue
	bytes           int64 // size of the batches that were submitted in it
	peak, lastPeak  int   // greatest value of unanswered in it, and in the last one
	yielded         bool  // whether the load has had to yield in it

	rate       int64 // bytes per second in the last period
	flood      bool  // whether the last period was one of a flood
	floods     int   // flood periods since the load was last steady, not counting those during a transfer or a stall
	freePeak   int   // peak of the last period in which the load has not had to yield
	steadyRate int64 // bytes per second that never count as a flood
	reserve    int64 // bytes that steadyRate allows now
}

const (
	second = 1_000_000_000
	// loadPeriod is the time for which a load is judged.
	loadPeriod = second
	// steadyMemory is after how many periods of a flood the rate of the steady load before it is forgotten.
	steadyMemory = 5
)

// noteAdded adds to the unanswered bytes. The argument is negative for requests that are answered or withdrawn.
func (l *load) noteAdded(bytes int) { l.unanswered += bytes }

func (l *load) noteSubmitted(bytes int) {
	l.unordered += bytes
	l.bytes += int64(bytes)
	l.reserve = max(l.reserve-int64(bytes), -maxCarry)
}

// noteOrdered notes that a batch was ordered, or has ended without that.
func (l *load) noteOrdered(bytes int) { l.unordered -= bytes }

// noteLatency takes the time that a batch has needed to be ordered. The time to its answer would not show the length of
// the path: if floods begin together, even the first acknowledgements wait behind their commands.
func (l *load) noteLatency(latency int64) {
	if l.latency == 0 || latency < l.latency {
		l.latency = max(1, latency)
	}
}

// hasQueue reports whether all callers are blocked, or whether the unordered bytes exceed the bandwidth-delay product by
// more than a batch.
func (l *load) hasQueue() bool {
	if l.unanswered <= earlyBytes {
		return false
	}
	peak := max(l.peak, l.lastPeak)
	if l.unanswered >= peak-peak/64 { // the callers all wait; a steady load is below its peak for most of the time
		return true
	}
	rate := max(float64(l.rate)/second, float64(l.bytes)/float64(l.elapsed)) // the load may just have risen
	return l.unordered > int(rate*float64(l.latency))+BatchBytes
}

// pass accounts for some time. blocked says whether full batches have waited meanwhile, and transfer whether another
// replica was catching up.
func (l *load) pass(duration int64, blocked, transfer bool) {
	l.elapsed += duration
	l.peak = max(l.peak, l.unanswered)
	l.yielded = l.yielded || transfer && l.mustYield()
	if blocked || l.hasQueue() {
		l.queued += duration
	}
	l.reserve = min(l.reserve+l.steadyRate*min(duration, second)/second, l.steadyRate)
	if l.elapsed >= loadPeriod {
		l.endPeriod(transfer)
	}
}

func (l *load) endPeriod(transfer bool) {
	rate := l.bytes * 1000 / (l.elapsed / (second / 1000))
	flood := l.queued > l.elapsed/4*3
	switch {
	case !flood && !l.flood: // one period alone may be the one in which a flood begins
		l.steadyRate = min(rate, l.rate) * 3 / 2 // the rate varies, and a queue must be able to drain
		l.floods = 0
	case flood && !transfer && rate > l.steadyRate/3:
		l.floods++
		if l.floods >= steadyMemory {
			l.steadyRate = 0
		}
	}
	if !l.yielded {
		l.freePeak = l.peak
	}
	l.rate = rate
	l.flood = flood
	l.elapsed = 0
	l.queued = 0
	l.bytes = 0
	l.lastPeak = l.peak
	l.peak = 0
	l.yielded = false
}

// mustYield reports whether the next batch would be part of a flood.
func (l *load) mustYield() bool {
	aboveSteadyRate := l.reserve <= 0
	pilesUp := l.unanswered > 2*l.freePeak
	return l.flood && aboveSteadyRate && !pilesUp
}
