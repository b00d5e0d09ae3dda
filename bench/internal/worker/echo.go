package worker

import "stampede/evs"

// In an echo run, host 1 sends a request in every slot, and host 2 answers each request with a message that carries
// the request's slot. Both hosts deliver requests and answers, so the check compares the order of all of them.
//
//	host 1                          host 2
//	request, due at slot ─────────▶ delivers it
//	delivers it: now - slot ◀────── answer
const (
	asker    = 1
	answerer = 2
)

// answers reports whether the host sends only in answer to requests.
func (a *Assignment) answers() bool { return a.Plan.Echo && a.Host == answerer }

// answer sends an answer to each request that has been delivered, and the marker after the last. What the processor
// does not accept now is sent after the next delivery, which comes because earlier answers are still queued.
func (l *Load) answer() error {
	for i, slot := range l.unanswered {
		if accepted, err := l.trySend(slot); !accepted {
			l.unanswered = l.unanswered[i:]
			return err
		}
	}
	l.unanswered = l.unanswered[:0]
	if l.check.ledgers[asker-1].whole {
		return l.tryMarkers()
	}
	return nil
}

// takeEcho notes a message of an echo run, and reports whether it ends a round trip.
func (l *Load) takeEcho(e *evs.Event) bool {
	if l.a.Host == answerer && e.Sender == asker {
		l.unanswered = append(l.unanswered, SlotOf(e.Payload))
	}
	return l.a.Host == asker && e.Sender == answerer
}
