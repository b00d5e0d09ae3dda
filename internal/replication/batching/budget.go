package batching

// This file keeps the backlog of the state machine short. The windows of lanes cannot do that, because they count bytes,
// which say nothing about the time that commands take. So an admission.Budget limits the commands that each pool has
// under way. There is a pool for the callers of Do, one for all streams, and one for all outside clients.
//
// A pool is saturated if it has more commands than its limit. It is then paced: its lanes take turns to submit a short
// batch, each as soon as there is room. A pool whose commands all fit is not affected.

// pacingHysteresis is the factor by which a pool must fall below its limit before it returns to long batches.
const pacingHysteresis = 3

// limit returns how many commands a pool may have under way.
func (s *Scheduler[T]) limit(p *pool[T]) int {
	others := s.config.Foreign() - p.commands
	for i := range s.pools {
		others += s.pools[i].commands
	}
	return s.config.Budget.Limit(others)
}

// exceeds reports whether so many commands are more than a pool may have under way.
func (s *Scheduler[T]) exceeds(p *pool[T], commands int) bool {
	budget := s.config.Budget
	return budget != nil && commands > budget.Share() && commands > s.limit(p) // The share is much cheaper to get.
}

// saturated reports whether a pool has more commands than it may submit.
func (s *Scheduler[T]) saturated(p *pool[T]) bool { return s.exceeds(p, p.commands+p.waiting) }

// paced reports whether a pool submits short batches.
func (s *Scheduler[T]) paced(p *pool[T]) bool { return p.staysPaced || s.saturated(p) }

// updatePacing keeps a pool paced until it has fallen well below its limit. At each return to long batches, the next
// commands wait for all that are under way, so a load near the limit would have twice the latency now and then.
func (s *Scheduler[T]) updatePacing(p *pool[T]) {
	p.staysPaced = s.paced(p) && s.exceeds(p, pacingHysteresis*(p.commands+p.waiting))
}

// Paced reports whether any batches are kept short, because the state machine limits the service.
func (s *Scheduler[T]) Paced() bool {
	for i := range s.pools {
		if s.paced(&s.pools[i]) {
			return true
		}
	}
	return false
}

// fillsShortBatch reports whether the lane's pool is paced, and so many commands are enough for a batch.
func (l *Lane[T]) fillsShortBatch(commands int) bool {
	return l.scheduler.paced(l.pool) && commands >= l.scheduler.config.Budget.Batch()
}

// Stocked reports whether a further command in this lane would only wait behind the next batch of a saturated pool.
func (l *Lane[T]) Stocked() bool {
	return l.scheduler.saturated(l.pool) && l.fillsShortBatch(l.pool.waiting)
}

// Unanswered returns the number of commands in the lane's pool, submitted or not.
func (l *Lane[T]) Unanswered() int { return l.pool.commands + l.pool.waiting }
