package order

// schedule decides which missing datagrams of one stream to request, and when.
//
// No credit limits retransmissions, and new data and heartbeats wait behind them. So arrivals clock the requests, as
// Acks clock TCP: the request window is a few datagrams more than the path has just delivered. It doubles in each round
// trip while the answers are prompt, and shrinks once they queue or are dropped. Duplicates do not enlarge it.
//
// For each round of requests, call resize, and then decide for each missing datagram, the oldest first.
type schedule struct {
	window int32 // number of the oldest missing datagrams that may be requested
	behind bool  // whether a request was held back since the stream last had no gap

	arrivals  uint32  // new datagrams since resizedAt, whether retransmitted or not
	recent    float32 // earlier arrivals, as a sum that decays
	resizedAt int64

	answerTime int64 // ns from request to answer; 0 = no answer has come since the stream last had no gap
	answeredAt int64
}

// conditions is what a schedule must know about the network and the session. Times are in ns.
type conditions struct {
	timing          *timing
	least, smoothed int64 // the RecentMin and Smoothed round trips to the sender of the stream
	minTimeout      int64
	maxWindow       int
	streams         int  // number of streams that have a gap
	recovering      bool // whether the configuration has ended, so that no data and no Acks are sent
	randomLoss      bool // whether losses are probably not caused by a full queue
	inPieces        bool // whether retransmissions are split for a small MTU, which doubles their bytes
}

// A decision says that a missing datagram is to be requested now, or why not.
type decision uint8

const (
	requestNow   decision = iota
	mayBeLate             // Its grace period lasts, because it may only have been reordered.
	awaitsAnswer          // It was requested, and the answer may be on its way.
	beyondWindow          // Older datagrams must arrive first.
	awaitsProbe           // The first answers of a recovery may be slow and not lost, so only the oldest requests are repeated.
)

const (
	// initialRequests is the window of all streams together if nothing arrives.
	initialRequests = 16
	// minRequests is the least window of a stream, however many others have gaps.
	minRequests = 2
	// promptQueue is how long, in ns, answers may wait in queues and still count as prompt.
	promptQueue = 2_000_000
	// initialSpacing enlarges the initial window on a long path, where each doubling costs a round trip. It allows a
	// datagram for so many ns of the round trip, which is about 500 Mbit/s.
	initialSpacing = 24_000
	// maxAnswerMargin is the longest time, in ns, that an answer may be overdue. Behind a deep queue, waiting for twice the
	// answer time would let a member lag by the whole history.
	maxAnswerMargin = 16_000_000
	// maxRefill is the most arrivals for which the next round of requests waits.
	maxRefill = 32
)

// resize computes the window. tries counts the requests for the oldest missing datagram.
func (s *schedule) resize(now int64, c *conditions, tries int32) {
	least := min(c.least, c.smoothed)
	prompt := least + promptQueue
	actual := max(prompt, c.smoothed, s.answerTime)

	// The window covers the arrivals of this span. Random loss keeps a request open for about one more promptQueue.
	// Behind a queue that TCP fills, the last term leaves retransmissions half of the stream's arrivals.
	span := prompt + promptQueue + c.smoothed/2
	s.recent = (s.recent + float32(s.arrivals)) * float32(span) / float32(span+max(now-s.resizedAt, 0))
	s.arrivals = 0
	s.resizedAt = now

	// On a slow link, even the initial window makes a long queue or is dropped. So it shrinks as answers get slower,
	// and each repeated request divides the large window of a long path by four.
	initial := initialRequests * prompt / actual
	forDistance := (least / initialSpacing * promptQueue / (actual - least)) >> (2 * max(tries-1, 0))
	growth := max(int(max(initial, forDistance))/c.streams, minRequests)
	s.window = int32(min(int(s.recent)+growth, c.maxWindow))
}

// decide judges a missing datagram, before which so many older ones are missing.
func (s *schedule) decide(now int64, c *conditions, sl *slot, older int) decision {
	due := s.dueAt(c, sl, older) <= now
	switch {
	case older >= int(s.window):
		return beyondWindow
	case !due && sl.tries == 0:
		return mayBeLate
	case !due:
		return awaitsAnswer
	case c.recovering && s.answerTime == 0 && sl.tries > 0 && older >= minRequests:
		return awaitsProbe
	}
	return requestNow
}

// dueAt returns when the grace period of a missing datagram ends, or its last request times out. older is the number
// of missing datagrams before it.
func (s *schedule) dueAt(c *conditions, sl *slot, older int) int64 {
	if sl.tries == 0 {
		return sl.requestAt
	}
	timeout := c.timing.retryAfter(sl.tries - 1)
	longest := c.timing.timers.RetryMax

	// While other answers arrive, a lost one is no reason to back off far.
	silence := sl.requestAt - s.answeredAt
	pinsHistory := s.behind && older < minRequests && !c.inPieces
	if c.recovering || pinsHistory {
		// All members wait for a recovery. A lagging member's oldest gaps keep the senders from freeing their history.
		timeout = min(timeout, max(c.timing.retryAfter(0), silence))
	}
	if !c.recovering && !c.inPieces && c.randomLoss && silence < longest {
		// With full backoff, a member with random loss would lag by the whole history.
		timeout = min(timeout, c.timing.retryAfter(2))
	}

	// Many answers wait behind each other, so they take longer than Acks. A few scattered ones do not.
	if c.recovering || s.behind {
		expected := min(s.answerTime, max(longest, c.smoothed))
		timeout = max(timeout, expected+min(expected, maxAnswerMargin))
	}
	return sl.requestAt + max(timeout, c.minTimeout)
}

// hasRoom reports whether enough has arrived for another round of requests. With a request for each arrival, the
// answers would form no GSO batches.
func (s *schedule) hasRoom() bool { return s.arrivals >= uint32(min(s.window/4, maxRefill)) }

// noteFirstGap notes a gap in a stream that had none. The queue that earlier answers met may be gone.
func (s *schedule) noteFirstGap() {
	s.answerTime = 0
	s.behind = false
}

// noteHeldBack notes that a datagram was not requested because so many older ones must arrive first.
func (s *schedule) noteHeldBack(older int) {
	s.behind = true
	s.window = int32(older) // hasRoom must not wait for more answers than were requested.
}

// noteArrival notes a new datagram.
func (s *schedule) noteArrival() { s.arrivals++ }

// noteAnswer notes that the new datagram was requested. A longer answer time counts at once, because the answers to
// the other requests wait in the same queue.
func (s *schedule) noteAnswer(now, requestedAt int64) {
	sample := max(now-requestedAt, 1)
	s.answerTime = max(sample, s.answerTime-(s.answerTime-sample)/4)
	s.answeredAt = now
}

// noteDuplicate notes a second copy of a datagram that was requested more than once. The first copy has then answered an
// earlier request, and only this one shows the answer time. It may also be a stray copy, so it can at most double the estimate.
func (s *schedule) noteDuplicate(now, requestedAt int64) {
	s.answerTime = min(max(now-requestedAt, s.answerTime), 2*s.answerTime)
}
