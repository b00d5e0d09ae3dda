package verify

import "slices"

// checkPrecedence replays the events of all lives in one order. A life stops
// before a delivery until the message is sent, and before a configuration event
// until all who enter that configuration have come to it. If some lives are left
// and none can go on, they wait for each other in a cycle.
func (c *Checker) checkPrecedence() {
	waiting := slices.Clone(c.lives)
	for progress := true; progress; {
		progress = false
		waiting = slices.DeleteFunc(waiting, func(l *life) bool {
			for int(l.replayed) < len(l.events) && c.waitsFor(l) == nil {
				l.replayed++
				progress = true
			}
			return int(l.replayed) == len(l.events)
		})
	}
	if len(waiting) == 0 {
		return
	}
	last := waiting[0]
	for range waiting { // now last is surely in the cycle
		last = c.waitsFor(last)
	}
	f := c.violate(Precedence, "no order of all events exists: each of these must happen after the next one, and the last after the first")
	for l := c.waitsFor(last); ; l = c.waitsFor(l) {
		f = f.at(l, l.replayed)
		if l == last {
			return
		}
	}
}

// waitsFor returns a life whose next events must happen before the next event of
// l, or nil if there is none.
func (c *Checker) waitsFor(l *life) *life {
	switch e := l.events[l.replayed]; e.kind() {
	case deliverEvent:
		if sender := c.sender(e.index()); sender != l && sender.replayed <= c.messages[e.index()].sentAt {
			return sender
		}
	case enterEvent:
		for _, s := range c.stays[e.index()].config.stays {
			if s.life.replayed < s.begin {
				return s.life
			}
		}
	case transitEvent:
		for _, s := range c.stays[e.index()].transition.stays {
			if s.life.replayed < s.transitAt {
				return s.life
			}
		}
	}
	return nil
}
