package verify

import (
	"iter"

	"stampede/internal/verify/trace"
)

// configOrder is the order of the agreed and safe messages of the configuration
// that is being checked. See the package documentation.
type configOrder struct {
	config  *config
	regular []int32 // indexes of the agreed and safe messages, in the order of their delivery in the regular configuration
	longest *stay   // stay of the processor that delivered the most agreed and safe messages in the regular configuration
	safe    int     // length of the prefix of the regular configuration's order that ends with its last safe message; 0 if none
	tails   []tail
	graph   graph
}

// checkDeliveries checks everything that was delivered in a regular configuration
// and in the transitional ones after it.
func (c *Checker) checkDeliveries(cfg *config) {
	o := &c.order
	*o = configOrder{config: cfg, regular: o.regular[:0], tails: o.tails[:0], graph: o.graph}
	for _, s := range cfg.stays {
		c.checkDuplicates(s)
	}
	hasOrder := c.findOrder()
	for _, s := range cfg.stays {
		c.checkBefore(s, hasOrder)
	}
	if c.findTails() && hasOrder {
		c.checkOrder()
		c.checkGaps()
		c.checkSafe()
	}
}

// messages returns the messages that the life delivers in events[from:to].
func (l *life) messages(from, to int32) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for _, e := range l.events[from:to] {
			if e.kind() == deliverEvent && !yield(e.index()) {
				return
			}
		}
	}
}

// delivered, regular and transitional return the messages that the life delivers
// during its stay, before the transitional event, and after it.
func (s *stay) delivered() iter.Seq[int32]    { return s.life.messages(s.begin, s.end) }
func (s *stay) regular() iter.Seq[int32]      { return s.life.messages(s.begin, s.transitAt) }
func (s *stay) transitional() iter.Seq[int32] { return s.life.messages(s.transitAt, s.end) }

// ordered returns the agreed and safe ones of messages.
func (c *Checker) ordered(messages iter.Seq[int32]) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for m := range messages {
			if c.messages[m].ordered() && !yield(m) {
				return
			}
		}
	}
}

// checkDuplicates finds what a stay delivers twice, and invalidates the second
// delivery.
func (c *Checker) checkDuplicates(s *stay) {
	set := c.newSet()
	for at := s.begin; at < s.end; at++ {
		e := &s.life.events[at]
		if e.kind() != deliverEvent {
			continue
		}
		m := &c.messages[e.index()]
		if m.mark == set {
			c.violate(DeliveredOnce, "%v delivers %v twice", s.life.who, c.name(e.index())).delivers(s, e.index()).at(s.life, at)
			e.setKind(invalidDelivery)
		}
		m.mark = set
	}
}

// findOrder finds the order of the regular configuration: the longest sequence of
// agreed and safe messages that a member delivered there. It reports whether the
// sequences of all others are prefixes of it.
func (c *Checker) findOrder() bool {
	o := &c.order
	for _, s := range o.config.stays {
		c.countOrdered(s)
		if o.longest == nil || s.ordered > o.longest.ordered {
			o.longest = s
		}
	}
	if o.longest == nil {
		return true
	}
	for m := range c.ordered(o.longest.regular()) {
		o.regular = append(o.regular, m)
		c.messages[m].rank = int32(len(o.regular))
		if c.messages[m].guarantee == trace.Safe {
			o.safe = len(o.regular)
		}
	}
	for _, s := range o.config.stays {
		i := 0
		for m := range c.ordered(s.regular()) {
			if m != o.regular[i] {
				c.reportDifference(s, m, o.longest, o.regular[i])
				return false
			}
			i++
		}
	}
	return true
}

// countOrdered counts the agreed and safe messages that a stay delivers in the
// regular configuration, and notes the count in what its life sends meanwhile.
func (c *Checker) countOrdered(s *stay) {
	for _, e := range s.life.events[s.begin:s.transitAt] {
		switch e.kind() {
		case deliverEvent:
			if c.messages[e.index()].ordered() {
				s.ordered++
			}
		case sendEvent:
			m := &c.messages[e.index()]
			m.during, m.known = s.config.index, s.ordered
		}
	}
}

// reportDifference reports that stay a delivers m where stay b delivers n.
func (c *Checker) reportDifference(a *stay, m int32, b *stay, n int32) {
	if !delivers(a, n) {
		a, m, b, n = b, n, a, m
	}
	// Now a delivers n, or each lacks what the other one has.
	if !delivers(b, m) {
		c.violate(NoGap, "%v delivers %v, but not %v, which %v delivers at the same place", b.life.who, c.name(n), c.name(m), a.life.who).
			delivers(b, n).delivers(a, m).delivers(a, n)
		return
	}
	c.violate(Agreed, "%v delivers %v before %v, but %v delivers them in the other order", a.life.who, c.name(m), c.name(n), b.life.who).
		delivers(a, m).delivers(a, n).delivers(b, n).delivers(b, m)
}

func delivers(s *stay, m int32) bool {
	for n := range s.delivered() {
		if n == m {
			return true
		}
	}
	return false
}

// checkBefore checks what a stay has delivered before each message: everything
// that the same sender sent before, and, if the configuration has an order,
// everything that the sender had delivered when it sent the message.
func (c *Checker) checkBefore(s *stay, hasOrder bool) {
	order, set := c.order.regular, c.newSet()
	prefix := int32(0) // order[:prefix] is delivered
	for i := range s.delivered() {
		m := &c.messages[i]
		if b := m.before; b != none && c.messages[b].config == s.config.index && c.messages[b].mark != set {
			c.violate(FIFO, "%v delivers %v, but not %v before it, which was sent earlier in the same configuration", s.life.who, c.name(i), c.name(b)).
				sent(b).sent(i).delivers(s, i).delivers(s, b)
		}
		m.mark = set
		if !hasOrder || !m.ordered() {
			continue
		}
		if m.during == s.config.index && prefix < m.known && order[prefix] != i {
			b := order[prefix]
			c.violate(Causal, "%v delivers %v, but not %v before it, which the sender had delivered when it sent it", s.life.who, c.name(i), c.name(b)).
				delivered(b).sent(i).delivers(s, i).delivers(s, b)
		}
		for int(prefix) < len(order) && c.messages[order[prefix]].mark == set {
			prefix++
		}
	}
}

// checkSends checks what became of the messages of a life, in the order in which
// it sent them.
func (c *Checker) checkSends(l *life) {
	lost := none       // a FIFO, agreed or safe message that nobody delivered so far
	var furthest *stay // the sender's latest stay in a configuration in which one of its FIFO, agreed or safe messages was delivered
	for _, e := range l.events {
		if e.kind() != sendEvent {
			continue
		}
		i := e.index()
		m := &c.messages[i]
		fifo := m.guarantee >= trace.FIFO
		if m.config == none {
			if l.running {
				c.violate(SelfDelivery, "nobody delivers %v, though its sender is still running", c.name(i)).sent(i)
			} else if fifo {
				lost = i
			}
			continue
		}
		s := c.sentIn(l, i)
		if s == nil {
			continue
		}
		if !m.own && (s.next != nil || l.running) {
			c.violate(SelfDelivery, "%v does not deliver its own %v, though it did not fail in configuration %v", l.who, c.name(i), s.config.id).
				sent(i).delivered(i).enters(s)
		}
		if !fifo {
			continue
		}
		if lost != none {
			c.violate(SelfDelivery, "nobody delivers %v, though %v, which was sent later, is delivered", c.name(lost), c.name(i)).
				sent(lost).sent(i).delivered(i)
			lost = none
		}
		if furthest != nil && s.begin < furthest.begin {
			c.violate(FIFO, "%v is delivered in configuration %v, but an earlier message of its sender in %v, which came later",
				c.name(i), s.config.id, furthest.config.id).sent(i).delivered(i).enters(furthest)
		} else {
			furthest = s
		}
	}
}

// sentIn returns the stay of the sender in the configuration in which a message is
// delivered. It returns nil if there is none, which is a violation unless the
// trace of the sender can lack it.
func (c *Checker) sentIn(l *life, i int32) *stay {
	m := &c.messages[i]
	cfg := c.configs[m.config]
	s := c.stayOf[stayKey{l.processor, cfg}]
	switch {
	case s != nil && s.life != l:
		c.violate(Sent, "%v is delivered in configuration %v, which another life of its sender was in", c.name(i), cfg.id).
			sent(i).delivered(i).enters(s)
	case !contains(cfg.members, l.who.ID):
		c.violate(Sent, "%v is delivered in configuration %v of %v, which its sender is not a member of", c.name(i), cfg.id, cfg.members).
			sent(i).delivered(i)
	case s == nil && !c.lifeCanHaveEntered(l, cfg):
		c.violate(Sent, "%v is delivered in configuration %v, which its sender never entered", c.name(i), cfg.id).sent(i).delivered(i)
	case s != nil && m.sentAt >= s.transitAt:
		c.violate(Sent, "%v is delivered in configuration %v, which its sender had left when it sent it", c.name(i), cfg.id).
			sent(i).at(l, s.transitAt).delivered(i)
	default:
		return s
	}
	return nil
}

// checkUnsent finds messages that were delivered and not sent.
func (c *Checker) checkUnsent() {
	for i := range c.messages {
		if m := &c.messages[i]; m.sentAt != none || m.first == nowhere {
			continue
		}
		reason := "but its sender did not send it"
		if c.sender(int32(i)).phase == untraced {
			reason = "but its sender has no trace"
		}
		c.violate(Sent, "%v is delivered, %s", c.name(int32(i)), reason).delivered(int32(i))
	}
}
