package replica

// Callers that are answered together wake one by one, and most call again at once. If each call left as soon as it could,
// they would travel in many small batches, and each batch costs as much CPU time as some hundred calls. So lanes are held
// while the callers wake: see batching.Lane.Hold.
//
//  1. An answer holds the lanes, and adds its callers to callers.waking.
//  2. Each caller takes itself off that count when it runs again, even if its context has ended.
//  3. The last one wakes driver.run, which releases the lanes and submits their batches.
//
// A hold does not last until the callers call again, because they may never do so. Nor does it wait for the function of
// a read to return, because that may block.
//
// Without the hold, a thousand readers would take about a dozen Asks. The price is that their round trip begins only when
// the last has woken. So many readers in a closed loop lose throughput if that round trip takes about as long as waking
// them all.

// minHeldReads is the smallest number of answered reads that hold the lanes. Fewer would save little, and set a timer.
const minHeldReads = 9

// holdForWriters holds the lane of Do for the callers of an answered batch of commands. It does not hold the reads,
// so that a flood of commands does not delay a lone reader.
func (l *callers) holdForWriters(now int64, answered *content) {
	l.severalWriters = answered.waiting+l.commands.Unanswered() > 1
	if l.waking.Load() == 0 {
		l.readersWaking = false
	}
	if l.commands.Hold(now, answered.waiting) {
		l.countWaking(answered)
	}
}

// holdForReaders holds the lane of Read for the callers of an answered batch of reads. Some of them may write next, so it
// also holds the lane of Do, but not for a lone writer, who would gain nothing. With Options.Spin it holds neither,
// because such a program prefers low latency to saving CPU time.
func (l *callers) holdForReaders(clock *lifetime, answered *content) {
	readers := answered.pending()
	if readers < minHeldReads || l.waiter != nil {
		return
	}
	now := clock.now()
	if !l.reads.Hold(now, readers) {
		return
	}
	if l.severalWriters {
		l.commands.Hold(now, readers)
	}
	l.readersWaking = true
	l.countWaking(answered)
	if answered.cohort != nil {
		l.countWakingCohort(answered.cohort)
	}
}

// holdDeadline returns when a timer must end a hold. The functions of the first readers can keep the others from the CPUs
// for long, and cause no event meanwhile. Writers return soon, so commands that wait only for them are not worth a timer.
func (l *callers) holdDeadline() int64 {
	if l.readersWaking {
		return min(l.reads.HoldDeadline(), l.commands.HoldDeadline())
	}
	return l.reads.HoldDeadline()
}

// countWaking adds the calls of an answered batch to waking, except those that have given up.
func (l *callers) countWaking(answered *content) {
	l.waking.Add(int64(answered.waiting))
	for _, c := range answered.calls {
		c.holdsLane = true
	}
}

// countWakingCohort adds one to waking for all reads that have joined a cohort without a call. The last to leave takes
// it off. They leave without the lock, and may all be gone already, so this function joins and leaves like one of them.
func (l *callers) countWakingCohort(g *cohort) {
	g.readers.Add(1)
	l.waking.Add(1)
	g.holdsLane.Store(true)
	if l.leaveCohort(g) {
		l.releaseIfAwake()
	}
}

// noteReturn notes that an answered call returns. It reports whether this was the last caller for which lanes were held,
// so that releaseIfAwake must be called. It needs no lock.
func (l *callers) noteReturn(c *call) bool { return c.holdsLane && l.waking.Add(-1) == 0 }

// leaveCohort is noteReturn for a read that has joined a cohort without a call, whether it is answered or not.
func (l *callers) leaveCohort(g *cohort) bool {
	if g.readers.Add(-1) > 0 {
		return false
	}
	counted := g.holdsLane.Swap(false)
	return counted && l.waking.Add(-1) == 0
}

// releaseIfAwake ends the holds if all callers have returned.
func (l *callers) releaseIfAwake() {
	if (l.commands.Held() || l.reads.Held()) && l.waking.Load() == 0 {
		l.commands.Release()
		l.reads.Release()
	}
}
