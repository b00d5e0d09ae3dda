package batching

// A flood of commands would leave too little of the links for a replica that catches up. So while Core.Allowance sets
// a limit, a flood submits only what that allows. A steady load does not yield: it sets its own rate, so its commands
// would only pile up.

const (
	// maxCredit limits the allowance that a flood can save.
	maxCredit = 1 << 20
	// maxCarry limits what a flood owes for the commands that it has submitted while there was no limit.
	maxCarry = largeBatchBytes
)

// yield limits a flood to the allowance.
type yield struct {
	load    load
	until   int64 // time up to which the allowance is a limit
	allowed int64 // the allowance when it was last asked for
	credit  int64 // bytes of it that are not used; negative after a long batch
	turn    int   // the pool that comes first, so that all get some of the credit
}

// refresh takes the present allowance.
func (y *yield) refresh(allowed, until int64) {
	y.credit = min(y.credit+allowed-y.allowed, maxCredit)
	y.allowed = allowed
	y.until = until
}

// applies reports whether batches need credit.
func (y *yield) applies(now int64) bool { return now < y.until && y.load.mustYield() }

// noteSubmitted charges a batch.
func (y *yield) noteSubmitted(now int64, bytes int) {
	y.credit -= int64(bytes)
	if !y.applies(now) {
		y.credit = max(y.credit, -maxCarry)
	}
	y.load.noteSubmitted(bytes)
}

// withCredit returns first if there is credit, and otherwise a lane of the same queue whose next batch is short, or nil.
// Short batches go on when a long one has used up the credit, so that a lone caller does not wait behind the flood. They
// stop too when the debt reaches maxCarry plus the longest possible batch.
func (s *Scheduler[T]) withCredit(first *Lane[T]) *Lane[T] {
	if s.yield.credit > 0 {
		return first
	}
	if s.yield.credit+maxCarry <= -int64(s.config.MaxBytes) {
		return nil
	}
	for _, l := range *first.pool.queue(first.state) {
		if l.waiting[0].bytes < earlyBytes {
			return l
		}
	}
	return nil
}
