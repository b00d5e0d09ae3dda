package verify

import (
	"slices"

	"stampede/internal/verify/trace"
)

// This file checks configuration events: Add checks each with what its own life
// tells, and checkMembership compares lives.

func (c *Checker) enterTransitional(l *life, e *trace.Event) {
	to := c.config(e.Config)
	if l.phase != regular {
		at := l.add(invalidTransit, to.index, e)
		c.violate(ChangeOrder, "%v enters a transitional configuration, but is not in a regular one", l.who).at(l, at)
		return
	}
	s, from := l.stay, l.stay.config
	at := l.add(transitEvent, s.index, e)
	l.phase = transitional
	t := c.transition(from, to)
	s.transitAt, s.transition = at, t
	if !s.repeated {
		t.stays = append(t.stays, s)
	}
	if e.From != from.id {
		c.violate(ChangeOrder, "%v comes from configuration %v, but the event says from %v", l.who, from.id, e.From).at(l, at)
	}
	c.checkLists(l, at, e)
	if t.members == nil {
		t.members = slices.Clone(e.Members)
	} else if !slices.Equal(t.members, e.Members) {
		c.violate(SameView, "the transitional configuration from %v to %v has other members at %v, %v, than elsewhere, %v",
			from.id, e.Config, l.who, e.Members, t.members).transition(t).at(l, at)
	}
	if !subset(e.Members, from.members) || !slices.Equal(e.Left, minus(from.members, e.Members)) || len(e.Joined) > 0 {
		c.violate(ExactChange, "%v leaves configuration %v of %v with %v, but lists %v as left and %v as joined",
			l.who, from.id, from.members, e.Members, e.Left, e.Joined).at(l, at)
	}
}

func (c *Checker) enterRegular(l *life, e *trace.Event) {
	cfg, before := c.config(e.Config), l.stay
	s := c.enter(l, cfg)
	s.left = slices.Clone(e.Left)
	at := l.add(enterEvent, s.index, e)
	if s.repeated {
		c.violate(EnteredOnce, "processor %d enters configuration %v again", l.who.ID, e.Config).
			enters(c.stayOf[stayKey{l.processor, cfg}]).at(l, at)
	}
	c.checkLists(l, at, e)
	if cfg.members == nil {
		cfg.members = slices.Clone(e.Members)
	} else if !slices.Equal(cfg.members, e.Members) {
		first := cfg.stays[0]
		c.violate(SameView, "configuration %v has members %v at %v and %v at %v",
			e.Config, cfg.members, first.life.who, e.Members, l.who).enters(first).at(l, at)
	}
	switch l.phase {
	case starting:
		c.checkFirstChange(l, at, e)
	case regular:
		c.violate(ChangeOrder, "%v goes from configuration %v to %v without a transitional event",
			l.who, before.config.id, e.Config).enters(before).at(l, at)
	case transitional:
		c.checkNextChange(before, at, e)
	}
	l.phase, l.lastOrdered = regular, none
	c.checkLatestMembers(l, cfg)
}

// checkLists checks what all configuration events have in common.
func (c *Checker) checkLists(l *life, at int32, e *trace.Event) {
	for _, list := range [...]struct {
		name string
		ids  []uint32
	}{{"members", e.Members}, {"left", e.Left}, {"joined", e.Joined}} {
		for i := 1; i < len(list.ids); i++ {
			if list.ids[i] <= list.ids[i-1] {
				c.violate(ExactChange, "%v lists %v as %v, which is not ascending", l.who, list.ids, list.name).at(l, at)
				break
			}
		}
	}
	if !slices.Contains(e.Members, l.who.ID) {
		c.violate(OwnView, "%v enters a configuration of %v", l.who, e.Members).at(l, at)
	}
}

// checkFirstChange checks the event of a life's first configuration.
func (c *Checker) checkFirstChange(l *life, at int32, e *trace.Event) {
	if e.From != (trace.Config{}) {
		c.violate(ChangeOrder, "%v enters its first configuration, but the event says from %v", l.who, e.From).at(l, at)
	}
	if len(e.Left) > 0 || !slices.Equal(e.Joined, e.Members) {
		c.violate(ExactChange, "%v enters its first configuration of %v, but lists %v as joined and %v as left", l.who, e.Members, e.Joined, e.Left).at(l, at)
	}
}

// checkNextChange checks the event of a regular configuration against the stay
// before it, which ended with a transitional event. It accepts a processor that
// left and joined; checkRestarts decides later whether it was restarted.
func (c *Checker) checkNextChange(before *stay, at int32, e *trace.Event) {
	l, from, t := before.life, before.config, before.transition
	if t.to.id != e.Config {
		c.violate(ChangeOrder, "%v enters configuration %v after a transitional event that names %v", l.who, e.Config, t.to.id).
			transits(before).at(l, at)
	}
	if e.From != (trace.Config{}) && e.From != from.id {
		c.violate(ChangeOrder, "%v comes from configuration %v, but the event says from %v", l.who, from.id, e.From).at(l, at)
	}
	if !subset(t.members, e.Members) || !slices.Equal(e.Joined, minus(e.Members, t.members)) ||
		!subset(minus(from.members, e.Members), e.Left) || !subset(e.Left, minus(from.members, t.members)) {
		c.violate(ExactChange, "%v enters configuration %v of %v from %v of %v, of whom %v came along, but lists %v as joined and %v as left",
			l.who, e.Config, e.Members, from.id, from.members, t.members, e.Joined, e.Left).enters(before).transits(before).at(l, at)
	}
}

// minus returns all without some. The lists ascend.
func minus(all, some []uint32) (rest []uint32) {
	for _, id := range all {
		if !contains(some, id) {
			rest = append(rest, id)
		}
	}
	return rest
}

func subset(some, all []uint32) bool { return len(minus(some, all)) == 0 }

// checkMembership compares what different lives tell of who entered and left cfg.
func (c *Checker) checkMembership(cfg *config) {
	c.checkOrigins(cfg)
	for _, t := range cfg.out {
		c.checkCompanions(t)
		c.checkLeft(t)
	}
}

// checkOrigins checks that each processor that is told to come along to cfg is in
// one of the transitional configurations before it, and came by that one.
func (c *Checker) checkOrigins(cfg *config) {
	set := c.newSet()
	for _, t := range cfg.in {
		for _, id := range t.members {
			p := c.processor(id)
			if p.mark == set && p.via != t {
				c.violate(ExactChange, "%d comes along to configuration %v both from %v and from %v",
					id, cfg.id, p.via.from.id, t.from.id).transition(p.via).transition(t)
			}
			p.mark, p.via = set, t
		}
	}
	for _, s := range cfg.stays {
		p := s.life.processor
		if p.mark == set && (s.prev == nil || s.prev.transition != p.via) {
			c.violate(ExactChange, "%d is listed as coming along to configuration %v from %v, but did not come from there",
				p.id, cfg.id, p.via.from.id).transition(p.via).enters(s)
		}
	}
}

// checkCompanions checks that all members of a transitional configuration were in
// the regular one before it, and are members of the next one.
func (c *Checker) checkCompanions(t *transition) {
	for _, id := range t.members {
		p := c.processor(id)
		if c.stayOf[stayKey{p, t.from}] == nil && !c.canHaveEntered(p, t.from) {
			c.violate(ExactChange, "%d is listed as coming along from configuration %v, but never entered it", id, t.from.id).transition(t)
		}
		if t.to.members != nil && !contains(t.to.members, id) {
			c.violate(ExactChange, "%d is listed as coming along to configuration %v, but is not a member of it", id, t.to.id).
				transition(t).enters(t.to.stays[0])
		}
	}
}

// checkLeft checks that all who made the transition were told the same of who
// left.
func (c *Checker) checkLeft(t *transition) {
	var first *stay
	for _, s := range t.stays {
		switch next := s.next; {
		case next == nil || next.config != t.to:
		case first == nil:
			first = next
			c.checkRestarts(t, next)
		case !slices.Equal(next.left, first.left):
			c.violate(SameView, "%v lists %v as left, and %v lists %v",
				first.life.who, first.left, next.life.who, next.left).enters(first).enters(next)
		}
	}
}

// checkRestarts checks the processors that are members before and after the
// transition without coming along: they left if they were restarted, and only
// then.
func (c *Checker) checkRestarts(t *transition, next *stay) {
	for _, id := range t.from.members {
		if !contains(t.to.members, id) || contains(t.members, id) {
			continue
		}
		p := c.processor(id)
		before, after := c.stayOf[stayKey{p, t.from}], c.stayOf[stayKey{p, t.to}]
		if p.traced != 1 && (before == nil || after == nil) {
			continue // its traces do not tell
		}
		restarted := p.traced != 1 && before.life != after.life
		switch {
		case restarted == contains(next.left, id):
		case restarted:
			c.violate(ExactChange, "%d was restarted between configurations %v and %v, but is not listed as left",
				id, t.from.id, t.to.id).enters(next).enters(before).enters(after)
		default:
			c.violate(ExactChange, "%d was not restarted between configurations %v and %v, but is listed as left",
				id, t.from.id, t.to.id).enters(next)
		}
	}
}

// canHaveEntered reports whether the processor can have entered a configuration
// although no trace shows it.
func (c *Checker) canHaveEntered(p *processor, cfg *config) bool {
	return p.traced == 0 || slices.ContainsFunc(c.lives, func(l *life) bool { return l.processor == p && c.lifeCanHaveEntered(l, cfg) })
}

// lifeCanHaveEntered reports the same of one life. Its trace can lack the end, but
// what it entered last does not come before what its trace shows.
func (c *Checker) lifeCanHaveEntered(l *life, cfg *config) bool {
	if l.phase == untraced || c.options.Exact && !l.truncated || l.running {
		return false
	}
	return l.stay == nil || l.stay.config != cfg && !c.follows(l.stay.config, cfg)
}

// follows reports whether somebody went from the configuration earlier to later,
// directly or by way of others.
func (c *Checker) follows(later, earlier *config) bool {
	set, todo := c.newSet(), []*config{earlier}
	for len(todo) > 0 {
		cfg := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, s := range cfg.stays {
			if s.next == nil || s.next.config.mark == set {
				continue
			}
			if s.next.config == later {
				return true
			}
			s.next.config.mark = set
			todo = append(todo, s.next.config)
		}
	}
	return false
}

// checkEnd checks that the members of the last configuration of a life that is
// still running are all in it.
func (c *Checker) checkEnd(l *life) {
	if !l.running {
		return
	}
	if l.stay == nil {
		c.violate(SameEnd, "%v is running and has never entered a configuration", l.who).at(l, 0)
		return
	}
	cfg := l.stay.config
	for _, id := range cfg.members {
		if s := c.stayOf[stayKey{c.processor(id), cfg}]; s == nil || s.next != nil || !s.life.running {
			c.violate(SameEnd, "%v is in configuration %v at the end, but its member %d is not", l.who, cfg.id, id).enters(l.stay)
		}
	}
}
