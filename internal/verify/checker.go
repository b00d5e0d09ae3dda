package verify

import (
	"errors"
	"fmt"

	"stampede/internal/verify/trace"
)

// Options configures a Checker.
type Options struct {
	// Exact states that the trace of a crashed life is complete. The trace of a
	// real process can lack its last events, which were still in a buffer when
	// it was killed; by default the Checker therefore assumes that a crashed life
	// can have entered one more configuration than its trace shows.
	Exact bool
	// MaxViolations limits the violations that are kept; the others are only
	// counted. 0 means 100.
	MaxViolations int
	// Observe, if set, gets every event that Files reads, with the path of its file. The
	// event is valid until Observe returns.
	Observe func(path string, e *trace.Event)
}

// Checker checks the events of any number of processors. Add takes the events of
// one life in their order; lives can be interleaved in any way. A Checker is not
// safe for concurrent use.
type Checker struct {
	options Options
	records
	found []Violation
	more  int
	sets  int32 // number of temporary sets (of messages, processors or configurations) so far, and so the newest one's id; see newSet
	order configOrder
}

// New returns a Checker without events.
func New(o Options) *Checker {
	if o.MaxViolations <= 0 {
		o.MaxViolations = 100
	}
	return &Checker{options: o,
		lifeOf: map[trace.Processor]*life{}, processorOf: map[uint32]*processor{}, configOf: map[trace.Config]*config{},
		transitionOf: map[[2]*config]*transition{}, stayOf: map[stayKey]*stay{}, groupsOf: map[string]int32{}}
}

// Add adds the next event of a life and does not keep e. An error means that the
// trace contradicts itself and cannot be checked.
func (c *Checker) Add(e *trace.Event) error {
	if err := e.Check(); err != nil {
		return invalid(e, err)
	}
	l := c.life(e.Who)
	switch {
	case e.Kind == trace.Start && l.phase != untraced:
		return invalid(e, errors.New("starts again; a restart needs another incarnation, and each trace must be given once"))
	case e.Kind == trace.Start:
		l.phase, l.file = starting, e.File
		l.processor.traced++
	case l.phase == untraced:
		return invalid(e, errNoStart)
	case l.phase == gone:
		return invalid(e, errors.New("has an event after its leave"))
	case l.file != e.File:
		return invalid(e, fmt.Errorf("has events in two files, the others are in %s", l.file))
	}
	if len(l.events) >= maxIndex || len(c.messages) >= maxIndex {
		return invalid(e, fmt.Errorf("exceeds the limit of %d messages, and events of one life", maxIndex))
	}
	switch e.Kind {
	case trace.Start:
		l.add(startEvent, 0, e)
	case trace.Send:
		c.send(l, e)
	case trace.Deliver:
		c.deliver(l, e)
	case trace.Change:
		if e.View == trace.Transitional {
			c.enterTransitional(l, e)
		} else {
			c.enterRegular(l, e)
		}
	case trace.Members:
		c.changeGroup(l, e)
	case trace.Leave:
		l.add(leaveEvent, 0, e)
		l.phase = gone
	}
	return nil
}

var errNoStart = errors.New("has no start event before this one")

// invalid returns an error that names the event.
func invalid(e *trace.Event, err error) error {
	if e.File == "" {
		return fmt.Errorf("verify: processor %v: %w", e.Who, err)
	}
	return &trace.Error{File: e.File, Line: e.Line, Reason: fmt.Sprintf("processor %v: %v", e.Who, err)}
}

// add appends an event to the life and returns its index.
func (l *life) add(k kind, index int32, e *trace.Event) int32 {
	line := e.Line
	if line == 0 {
		line = len(l.events) + 1
	}
	l.events = append(l.events, event{uint32(k)<<indexBits | uint32(index), uint32(line)})
	return int32(len(l.events)) - 1
}

func (c *Checker) send(l *life, e *trace.Event) {
	i := c.message(l, e.Message.Number)
	at := l.add(sendEvent, i, e)
	m := &c.messages[i]
	if m.sentAt == none {
		m.sentAt = at
	}
	if last := l.lastSent; last != none && m.number <= c.messages[last].number {
		c.violate(SentOnce, "%v sends %v after %v", l.who, e.Message, c.name(last)).at(l, at)
		return
	}
	l.lastSent = i
	if m.own {
		c.violate(Sent, "%v delivers its own %v before it sends it", l.who, e.Message).at(l, at)
	}
	c.checkUnchanged(i, l, at, e)
	if e.Guarantee >= trace.FIFO {
		m.before, l.lastFIFO = l.lastFIFO, i
	}
}

func (c *Checker) deliver(l *life, e *trace.Event) {
	i := c.message(c.life(e.Message.Sender), e.Message.Number)
	at := l.add(deliverEvent, i, e)
	m := &c.messages[i]
	c.checkUnchanged(i, l, at, e)
	if !c.checkPlace(l, at, m, e) {
		l.events[at].setKind(invalidDelivery)
		return
	}
	if m.first == nowhere {
		m.first, m.config = place{l.index, at}, l.stay.config.index
	}
	m.own = m.own || m.life == l.index
	if m.ordered() {
		l.lastOrdered = i
	}
}

// checkPlace reports whether a delivery is in the right configuration.
func (c *Checker) checkPlace(l *life, at int32, m *message, e *trace.Event) bool {
	if l.phase == starting {
		c.violate(InConfiguration, "%v delivers %v before it has entered a configuration", l.who, e.Message).at(l, at)
		return false
	}
	here := l.stay.config
	if here.id != e.Config {
		c.violate(InConfiguration, "%v delivers %v of configuration %v in configuration %v", l.who, e.Message, e.Config, here.id).
			at(l, at).enters(l.stay)
		return false
	}
	if m.config != none && m.config != here.index {
		first := c.lives[m.first.life]
		c.violate(OneConfiguration, "%v delivers %v in configuration %v, and %v delivers it in %v",
			l.who, e.Message, e.Config, first.who, c.configs[m.config].id).at(l, at).at(first, m.first.at)
		return false
	}
	return true
}

// checkUnchanged compares the guarantee and the groups of a message with those
// of the first event that stated them.
func (c *Checker) checkUnchanged(i int32, l *life, at int32, e *trace.Event) {
	m, groups := &c.messages[i], c.groups(e.Groups)
	if m.declared == nowhere {
		m.declared, m.guarantee, m.groups = place{l.index, at}, e.Guarantee, groups
		return
	}
	declarer := c.lives[m.declared.life]
	if m.guarantee != e.Guarantee {
		c.violate(Unchanged, "%v is %v at %v and %v at %v", e.Message, m.guarantee, declarer.who, e.Guarantee, l.who).at(declarer, m.declared.at).at(l, at)
	} else if groups != 0 && m.groups != 0 && groups != m.groups {
		c.violate(Unchanged, "%v has different groups at %v and %v", e.Message, declarer.who, l.who).at(declarer, m.declared.at).at(l, at)
	}
}

// SetRunning states that a life is still running after its last event, and that
// it has received everything that was on its way. Nothing is then excused by the
// end of the trace. A simulator knows this; traces from files do not tell it.
func (c *Checker) SetRunning(p trace.Processor) error {
	l := c.life(p)
	switch l.phase {
	case untraced:
		return fmt.Errorf("verify: processor %v: %w", p, errNoStart)
	case gone:
		return fmt.Errorf("verify: processor %v has left and cannot be running", p)
	}
	l.running = true
	return nil
}

// SetTruncated states that the trace of a crashed life can lack its last events.
// It is the exception to Options.Exact for one life.
func (c *Checker) SetTruncated(p trace.Processor) { c.life(p).truncated = true }

// Finish checks everything that was added, and returns the violations. Call it
// once, after all events were added.
func (c *Checker) Finish() []Violation {
	for _, s := range c.stays {
		if s.next == nil {
			s.end = int32(len(s.life.events))
		}
		if s.transition == nil {
			s.transitAt = s.end
		}
	}
	for _, cfg := range c.configs {
		c.checkMembership(cfg)
		c.checkDeliveries(cfg)
		c.checkGroupChanges(cfg)
	}
	for _, l := range c.lives {
		c.checkSends(l)
		c.checkEnd(l)
	}
	c.checkUnsent()
	if len(c.found) == 0 {
		c.checkPrecedence() // after another violation it would only repeat it
	}
	return c.found
}

// More returns the number of violations beyond Options.MaxViolations.
func (c *Checker) More() int { return c.more }

// newSet returns the number of a new, empty set of messages, processors or
// configurations. To add an element, set its mark to the number; an element is in
// one set at a time. This needs neither memory nor time to clear it.
func (c *Checker) newSet() int32 {
	c.sets++
	return c.sets
}
