package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"stampede/internal/files/input"
	"stampede/internal/verify/trace"
)

// Violation is a promise that was broken.
type Violation struct {
	Rule Rule `json:"rule"`
	// Property is the number of the property in the paper, if it has one.
	Property string  `json:"property,omitempty"`
	Text     string  `json:"text"`             // description of the violation: which processor did what
	Places   []Place `json:"places,omitempty"` // trace events that show the violation
}

// Place is one event of a trace.
type Place struct {
	File string `json:"file,omitempty"`
	Line int    `json:"line"` // line number in the trace file, from 1; without a file, the event's position in its processor's trace
	Text string `json:"text"`
}

// String returns several lines without a newline at the end: the rule and what
// was done, the promise that it breaks, and the events that show it.
func (v *Violation) String() string {
	var b strings.Builder
	b.WriteString(v.Rule.String())
	if v.Property != "" {
		fmt.Fprintf(&b, " (%s)", v.Property)
	}
	fmt.Fprintf(&b, ": %s\n    promise: %s", v.Text, v.Rule.Promise())
	for _, p := range v.Places {
		file := p.File
		if file == "" {
			file = "event"
		}
		fmt.Fprintf(&b, "\n    %s:%d: %s", file, p.Line, p.Text)
	}
	return b.String()
}

// finding adds places to a new violation. Its violation is nil if the Checker
// has found enough.
type finding struct {
	c *Checker
	v *Violation
}

// violate adds a violation. The text names who did what.
func (c *Checker) violate(r Rule, format string, args ...any) finding {
	if len(c.found) >= c.options.MaxViolations {
		c.more++
		return finding{c, nil}
	}
	c.found = append(c.found, Violation{Rule: r, Property: r.Property(), Text: fmt.Sprintf(format, args...)})
	return finding{c, &c.found[len(c.found)-1]}
}

// at adds an event of a life.
func (f finding) at(l *life, at int32) finding {
	if f.v == nil {
		return f
	}
	e := l.events[at]
	text := l.who.String()
	switch i := e.index(); e.kind() {
	case startEvent:
		text += " starts"
	case sendEvent:
		text += fmt.Sprintf(" sends %v", f.c.name(i))
	case deliverEvent, invalidDelivery:
		text += fmt.Sprintf(" delivers %v, %v", f.c.name(i), f.c.messages[i].guarantee)
	case enterEvent:
		text += fmt.Sprintf(" enters configuration %v", f.c.stays[i].config.id)
	case transitEvent:
		t := f.c.stays[i].transition
		text += fmt.Sprintf(" enters the transitional configuration from %v to %v", t.from.id, t.to.id)
	case invalidTransit:
		text += fmt.Sprintf(" enters a transitional configuration to %v", f.c.configs[i].id)
	case leaveEvent:
		text += " leaves"
	case groupEvent:
		text += " is told of members of a group"
	}
	f.v.Places = append(f.v.Places, Place{l.file, int(e.line), text})
	return f
}

// enters adds the event that began a stay.
func (f finding) enters(s *stay) finding { return f.at(s.life, s.begin) }

// transits adds the transitional event of a stay, if there is one.
func (f finding) transits(s *stay) finding {
	if s.transition != nil {
		return f.at(s.life, s.transitAt)
	}
	return f
}

// transition adds the transitional event of one of those who made a transition.
func (f finding) transition(t *transition) finding {
	if len(t.stays) > 0 {
		return f.transits(t.stays[0])
	}
	return f
}

// delivers adds the delivery of a message in a stay, if there is one.
func (f finding) delivers(s *stay, m int32) finding {
	for at := s.begin; at < s.end && f.v != nil; at++ {
		if e := s.life.events[at]; e.kind() == deliverEvent && e.index() == m {
			return f.at(s.life, at)
		}
	}
	return f
}

// sent adds the send of a message.
func (f finding) sent(m int32) finding { return f.at(f.c.sender(m), f.c.messages[m].sentAt) }

// delivered adds the first delivery of a message, if there is one.
func (f finding) delivered(m int32) finding {
	if p := f.c.messages[m].first; p != nowhere {
		return f.at(f.c.lives[p.life], p.at)
	}
	return f
}

// Summary counts what was checked.
type Summary struct {
	Events         int `json:"events"`
	Processors     int `json:"processors"` // number of processors for which there is a trace
	Lives          int `json:"lives"`
	Configurations int `json:"configurations"` // number of regular configurations that at least one processor entered
	Messages       int `json:"messages"`
	Deliveries     int `json:"deliveries"`
}

// Summary returns the counts of everything that was added so far.
func (c *Checker) Summary() Summary {
	s := Summary{Messages: len(c.messages)}
	for _, l := range c.lives {
		s.Events += len(l.events)
		if l.phase != untraced {
			s.Lives++
		}
		for _, e := range l.events {
			if e.kind() == deliverEvent || e.kind() == invalidDelivery {
				s.Deliveries++
			}
		}
	}
	for _, p := range c.processorOf {
		if p.traced > 0 {
			s.Processors++
		}
	}
	for _, cfg := range c.configs {
		if cfg.members != nil {
			s.Configurations++
		}
	}
	return s
}

// Untraced returns the ids of members of configurations that have no trace.
func (c *Checker) Untraced() (ids []uint32) {
	for _, cfg := range c.configs {
		for _, id := range cfg.members {
			if c.processor(id).traced == 0 && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// Report is the result of Files.
type Report struct {
	Summary
	Violations []Violation `json:"violations"` // violations that were found; empty, but not nil, if there are none
	// More is the number of violations beyond Options.MaxViolations.
	More int `json:"more"`
	// Torn lists the files that end with an incomplete line, which was skipped.
	Torn []string `json:"torn,omitempty"`
	// Untraced lists members of configurations that have no trace. The Checker
	// assumes that they failed.
	Untraced []uint32 `json:"untraced,omitempty"`
}

// ErrEmpty is the error of Files if the files have no events.
var ErrEmpty = errors.New("verify: the files contain no events")

// Files checks the traces of one run, which can be in any number of files. It
// reads them one after the other. It returns a *trace.Error if a line is not
// valid or does not fit to the lines before it, and the error of ctx if ctx ends.
func Files(ctx context.Context, paths []string, o Options) (*Report, error) {
	c := New(o)
	r := &Report{}
	for _, path := range paths {
		torn, err := c.addFile(ctx, path)
		if err != nil {
			return nil, err
		}
		if torn {
			r.Torn = append(r.Torn, path)
		}
	}
	r.Violations, r.More = append([]Violation{}, c.Finish()...), c.More()
	r.Summary, r.Untraced = c.Summary(), c.Untraced()
	if r.Events == 0 {
		return nil, ErrEmpty
	}
	return r, nil
}

func (c *Checker) addFile(ctx context.Context, path string) (torn bool, err error) {
	f, err := input.Open(ctx, path)
	if err != nil {
		return false, fmt.Errorf("verify: %w", err)
	}
	defer f.Close()
	r := trace.NewReader(input.TextReader(f), path)
	var e trace.Event
	for n := 0; ; n++ {
		if n%(1<<12) == 0 && ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		err := r.Next(&e)
		if err == io.EOF {
			return r.Torn(), nil
		}
		if err == nil {
			if c.options.Observe != nil {
				c.options.Observe(path, &e)
			}
			err = c.Add(&e)
		}
		if err != nil {
			return false, err
		}
	}
}
