package verify

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"stampede/internal/verify/trace"
)

// script is a trace in the notation that the documentation of Rule explains. Tests
// also use these words:
//
//	+5.1{1,2}-2   the event lists 2 as left although it is a member: it was restarted
//	leave         the life leaves as planned
//	truncated     the life crashed, and its trace can lack the last events
//
// The lists of processors that left and joined are correct unless a test changes
// them.
type script struct {
	lives     []trace.Processor
	events    [][]trace.Event // by life
	running   []bool
	truncated []trace.Processor
}

func parseScript(t *testing.T, text string) *script {
	t.Helper()
	s := &script{}
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		name, rest, ok := strings.Cut(line, ":")
		if !ok {
			t.Fatalf("no life is named in %q", line)
		}
		w := scriptLife{who: parseLife(t, strings.TrimSpace(name))}
		w.add(trace.Event{Kind: trace.Start})
		running := false
		for word := range strings.FieldsSeq(rest) {
			switch word {
			case "running":
				running = true
			case "truncated":
				s.truncated = append(s.truncated, w.who)
			default:
				w.word(t, word)
			}
		}
		s.lives = append(s.lives, w.who)
		s.events = append(s.events, w.events)
		s.running = append(s.running, running)
	}
	return s
}

type scriptLife struct {
	who     trace.Processor
	events  []trace.Event
	here    trace.Config
	members []uint32
	along   []uint32
}

func (w *scriptLife) add(e trace.Event) {
	e.Who, e.Time = w.who, int64(len(w.events)+1)
	w.events = append(w.events, e)
}

func (w *scriptLife) word(t *testing.T, word string) {
	switch {
	case word == "leave":
		w.add(trace.Event{Kind: trace.Leave})
	case word[0] == '!':
		number, g := parseMessage(t, word[1:])
		w.add(trace.Event{Kind: trace.Send, Message: trace.Message{Sender: w.who, Number: number}, Guarantee: g, Groups: []string{"g"}})
	case word[0] == '+':
		id, members, more := parseView(t, word[1:])
		w.add(trace.Event{
			Kind: trace.Change, View: trace.Regular, Config: id, From: w.here, Members: members,
			Left: slices.Sorted(slices.Values(append(minus(w.members, members), more...))), Joined: minus(members, w.along),
		})
		w.here, w.members, w.along = id, members, nil
	case word[0] == '?':
		w.add(trace.Event{Kind: trace.Members, Group: "g", Programs: strings.Split(word[1:], ",")})
	case word[0] == '~':
		id, members, _ := parseView(t, word[1:])
		w.add(trace.Event{Kind: trace.Change, View: trace.Transitional, Config: id, From: w.here, Members: members, Left: minus(w.members, members)})
		w.along = members
	default:
		config := w.here
		word, name, ok := strings.Cut(word, "@")
		if ok {
			config = parseConfig(t, name)
		}
		sender, rest, _ := strings.Cut(word, ".")
		number, g := parseMessage(t, rest)
		w.add(trace.Event{Kind: trace.Deliver, Message: trace.Message{Sender: parseLife(t, sender), Number: number}, Guarantee: g, Groups: []string{"g"}, Config: config})
	}
}

func parseLife(t *testing.T, s string) trace.Processor {
	t.Helper()
	id, inc, ok := strings.Cut(s, "/")
	if !ok {
		inc = "1"
	}
	return trace.Processor{ID: uint32(atoi(t, id)), Incarnation: atoi(t, inc)}
}

func parseMessage(t *testing.T, s string) (uint64, trace.Guarantee) {
	t.Helper()
	g := strings.IndexByte("UFAS", s[len(s)-1])
	if g < 0 {
		t.Fatalf("no guarantee in %q", s)
	}
	return atoi(t, s[:len(s)-1]), trace.Guarantee(g)
}

// parseView reads 5.1{1,2} and 5.1{1,2}-2.
func parseView(t *testing.T, s string) (id trace.Config, members, more []uint32) {
	t.Helper()
	name, rest, _ := strings.Cut(s, "{")
	id = parseConfig(t, name)
	list, extra, _ := strings.Cut(rest, "}")
	for m := range strings.SplitSeq(list, ",") {
		members = append(members, uint32(atoi(t, m)))
	}
	for m := range strings.SplitSeq(strings.TrimPrefix(extra, "-"), "-") {
		if m != "" {
			more = append(more, uint32(atoi(t, m)))
		}
	}
	return id, members, more
}

func parseConfig(t *testing.T, s string) trace.Config {
	t.Helper()
	epoch, rep, _ := strings.Cut(s, ".")
	return trace.Config{Epoch: atoi(t, epoch), Rep: uint32(atoi(t, rep))}
}

func atoi(t *testing.T, s string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// judge judges with a checker, from which it removes all earlier events.
func (s *script) judge(t *testing.T, c *Checker) []Violation {
	t.Helper()
	*c = *New(c.options)
	for i := range s.events {
		for j := range s.events[i] {
			if err := c.Add(&s.events[i][j]); err != nil {
				t.Fatal(err)
			}
		}
		if s.running[i] {
			if err := c.SetRunning(s.lives[i]); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, p := range s.truncated {
		c.SetTruncated(p)
	}
	return c.Finish()
}

// event returns the nth event of a kind in the life that is named, to change it.
func (s *script) event(t *testing.T, life string, k trace.Kind, n int) *trace.Event {
	t.Helper()
	for i := range s.lives {
		if s.lives[i] != parseLife(t, life) {
			continue
		}
		for j := range s.events[i] {
			if s.events[i][j].Kind != k {
				continue
			}
			if n--; n == 0 {
				return &s.events[i][j]
			}
		}
	}
	t.Fatalf("life %s has no such event", life)
	return nil
}

// broken are the names of the rules that were broken, each once, sorted.
func broken(violations []Violation) string {
	var names []string
	for _, v := range violations {
		names = append(names, v.Rule.String())
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " ")
}

func describe(violations []Violation) string {
	var b strings.Builder
	for i := range violations {
		fmt.Fprintln(&b, violations[i].String())
	}
	return b.String()
}

// bad are traces that break the rules that are named, and no others.
var bad = []struct {
	name, rules, text string
	exact             bool
	change            func(t *testing.T, s *script)
}{
	// Basic delivery.
	{name: "delivered and never sent", rules: "sent", text: `
		1: +5.1{1,2} 2.1A running
		2: +5.1{1,2} 2.1A running`},
	{name: "no trace of the sender", rules: "sent", text: `
		1: +5.1{1,2} 2.1A`},
	{name: "sent by another life", rules: "sent", text: `
		1:   +5.1{1,2} ~6.1{1} +6.1{1} ~7.1{1} +7.1{1,2} 2.1A
		2:   +5.1{1,2} !1A
		2/2: +7.1{1,2}`},
	{name: "sent by one who is no member", rules: "sent", text: `
		1: +5.1{1} 2.1U
		2: +5.2{2} !1U`},
	{name: "sent by one who had been elsewhere all the time", rules: "sent", text: `
		1: +5.1{1,2} 2.1U ~9.1{1} +9.1{1,2}
		2: +5.2{2} !1U ~9.1{2} +9.1{1,2}`},
	{name: "delivered by its sender before it was sent", rules: "sent", text: `
		1: +5.1{1} 1.1A !1A`},
	{name: "sent after the configuration was left", rules: "sent", text: `
		1: +5.1{1,2} ~6.1{1} !1U +6.1{1}
		2: +5.1{1,2} 1.1U`},
	{name: "sent in a later configuration", rules: "sent", text: `
		1: +5.1{1,2} ~6.1{1} +6.1{1} !1U
		2: +5.1{1,2} 1.1U`},
	{name: "sent twice", rules: "sent-once", text: `
		1: +5.1{1} !1A !1A 1.1A`},
	{name: "numbers descend", rules: "sent-once", text: `
		1: +5.1{1} !2A !1A`},
	{name: "another guarantee", rules: "unchanged", text: `
		1: +5.1{1,2} !1A 1.1A
		2: +5.1{1,2} 1.1S`},
	{name: "other groups", rules: "unchanged", text: `
		1: +5.1{1} !1A 1.1A`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Deliver, 1).Groups = []string{"g", "h"}
	}},
	{name: "delivered twice", rules: "delivered-once", text: `
		1: +5.1{1} !1A 1.1A 1.1A running`},
	{name: "unordered and delivered twice", rules: "delivered-once", text: `
		1: +5.1{1} !1U !2U 1.1U 1.2U 1.1U running`},
	{name: "delivered again in the transitional configuration", rules: "delivered-once", text: `
		1: +5.1{1} !1A 1.1A ~6.1{1} 1.1A +6.1{1} running`},
	{name: "delivered again in the next configuration", rules: "one-configuration", text: `
		1: +5.1{1} !1A 1.1A ~6.1{1} +6.1{1} 1.1A running`},
	{name: "one message in two configurations", rules: "one-configuration", text: `
		1: +5.1{1,2} !1U 1.1U ~6.1{1,2} +6.1{1,2}
		2: +5.1{1,2}
		3: +5.3{3} ~6.3{3} +6.3{3} 1.1U`},
	{name: "everybody delivers before anybody sends", rules: "precedence", text: `
		1: +5.1{1,2} 2.1U !1U
		2: +5.1{1,2} 1.1U !1U`},
	{name: "two configurations, each before the other", rules: "precedence", text: `
		1: +5.1{1,2} ~6.1{1} +6.1{1,2}
		2: +6.1{1,2} ~5.1{2} +5.1{1,2}`},

	// Delivery of configuration changes.
	{name: "delivered in no configuration", rules: "in-configuration", text: `
		1: !1U 1.1U@5.1 +5.1{1,2}
		2: +5.1{1,2}`},
	{name: "delivered in another configuration than it says", rules: "in-configuration", text: `
		1: +5.1{1} !1U 1.1U@4.1`},
	{name: "a transitional delivery that names the next configuration", rules: "in-configuration", text: `
		1: +5.1{1} !1U ~6.1{1} 1.1U@6.1 +6.1{1}`},
	{name: "no transitional event", rules: "change-order", text: `
		1: +5.1{1} +6.1{1}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 2).Joined = nil
	}},
	{name: "two transitional events", rules: "change-order", text: `
		1: +5.1{1} ~6.1{1} ~7.1{1} +6.1{1}`},
	{name: "a transitional event first", rules: "change-order", text: `
		1: ~6.1{1} +6.1{1}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 1).From = trace.Config{Epoch: 5, Rep: 1}
		s.event(t, "1", trace.Change, 2).Joined = []uint32{1}
	}},
	{name: "a transitional event that leads elsewhere", rules: "change-order", text: `
		1: +5.1{1} ~6.1{1} +7.1{1}`},
	{name: "a transitional event from elsewhere", rules: "change-order", text: `
		1: +5.1{1} ~6.1{1} +6.1{1}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 2).From = trace.Config{Epoch: 4, Rep: 1}
	}},
	{name: "a regular configuration from elsewhere", rules: "change-order", text: `
		1: +5.1{1} ~6.1{1} +6.1{1}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 3).From = trace.Config{Epoch: 4, Rep: 1}
	}},
	{name: "a first configuration from somewhere", rules: "change-order", text: `
		1: +5.1{1}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 1).From = trace.Config{Epoch: 4, Rep: 1}
	}},
	{name: "different members", rules: "same-view", text: `
		1: +5.1{1,2}
		2: +5.1{1,2,3}`},
	{name: "different transitional members", rules: "exact-change same-view", text: `
		1: +5.1{1,2,3} ~6.1{1,2} +6.1{1,2,3}
		2: +5.1{1,2,3} ~6.1{1,2,3} +6.1{1,2,3}
		3: +5.1{1,2,3}`},
	{name: "different ideas of who left", rules: "same-view", text: `
		1: +5.1{1,2,3} ~6.1{1,2} +6.1{1,2,3}
		2: +5.1{1,2,3} ~6.1{1,2} +6.1{1,2,3}-3`},
	{name: "no member of its own configuration", rules: "own-view", text: `
		1: +5.1{2,3}`},
	{name: "no member of its own transitional configuration", rules: "own-view", text: `
		1: +5.1{1,2} ~6.2{2} +6.2{1,2}`},
	{name: "a configuration comes back", rules: "entered-once exact-change", text: `
		1: +5.1{1} ~6.1{1} +6.1{1} ~5.1{1} +5.1{1}`},
	{name: "a configuration comes back after a restart", rules: "entered-once", text: `
		1:   +5.1{1}
		1/2: +5.1{1}`},
	{name: "members that do not ascend", rules: "exact-change", text: `
		1: +5.1{2,1}`},
	{name: "one comes along who was not there", rules: "exact-change", text: `
		1: +5.1{1} ~6.1{1,2} +6.1{1,2}`},
	{name: "one comes along who never was in the old configuration", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1,2} +6.1{1,2}
		2: +6.1{1,2}`},
	{name: "one comes along who was elsewhere", rules: "exact-change", exact: true, text: `
		1: +5.1{1,2} ~6.1{1,2} +6.1{1,2}
		2: +5.2{2}`},
	{name: "one comes along and came from elsewhere", rules: "exact-change", text: `
		1: +5.1{1,2} ~7.1{1,2} +7.1{1,2}
		2: +5.1{1,2} ~6.2{2} +6.2{2} ~7.1{2} +7.1{1,2}`},
	{name: "one comes along and is no member", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1,2} +6.1{1}
		2: +5.1{1,2}`},
	{name: "one came along as others see it who installed the next configuration", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1,2}
		2: +5.1{1,2}
		3: +6.1{1,3}`},
	{name: "one left without a word", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1} +6.1{1}
		2: +5.1{1,2}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 3).Left = nil
	}},
	{name: "one left the transitional configuration without a word", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1} +6.1{1}
		2: +5.1{1,2}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 2).Left = nil
	}},
	{name: "one left who never was there", rules: "exact-change", text: `
		1: +5.1{1} ~6.1{1} +6.1{1}-2`},
	{name: "one left who came along", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1,2} +6.1{1,2}-2
		2: +5.1{1,2}`},
	{name: "one joined without a word", rules: "exact-change", text: `
		1: +5.1{1} ~6.1{1} +6.1{1,2}
		2: +6.1{1,2}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 3).Joined = nil
	}},
	{name: "one joined who came along", rules: "exact-change", text: `
		1: +5.1{1,2} ~6.1{1,2} +6.1{1,2}
		2: +5.1{1,2}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 3).Joined = []uint32{2}
	}},
	{name: "one joined a transitional configuration", rules: "exact-change", text: `
		1: +5.1{1} ~6.1{1}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 2).Joined = []uint32{2}
	}},
	{name: "a first configuration that not all joined", rules: "exact-change", text: `
		1: +5.1{1,2}`, change: func(t *testing.T, s *script) {
		s.event(t, "1", trace.Change, 1).Joined = []uint32{2}
	}},
	{name: "a restart that is not told", rules: "exact-change", text: `
		1:   +5.1{1,2} ~7.1{1} +7.1{1,2}
		2:   +5.1{1,2}
		2/2: +7.1{1,2}`},
	{name: "a restart that never was", rules: "exact-change", text: `
		1: +5.1{1,2} ~7.1{1} +7.1{1,2}-2
		2: +5.1{1,2} ~6.2{2} +6.2{2} ~7.1{2} +7.1{1,2}`},
	{name: "one stays behind", rules: "same-end", text: `
		1: +5.1{1,2} running
		2: +5.1{1,2} ~6.2{2} +6.2{2} running`},
	{name: "one is dead and nobody notices", rules: "same-end", text: `
		1: +5.1{1,2} running
		2: +5.1{1,2}`},
	{name: "one never got anywhere", rules: "same-end", text: `
		1: running`},

	// Self-delivery.
	{name: "a message of one's own is lost", rules: "self-delivery", text: `
		1: +5.1{1,2} !1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2} 1.1A`},
	{name: "a message of one's own is lost that nobody else has", rules: "self-delivery", text: `
		1: +5.1{1} !1U running`},
	{name: "a message is lost and one sent after it is not", rules: "self-delivery", text: `
		1: +5.1{1} !1A !2A 1.2A`},
	{name: "a message is lost, one sent after it is delivered in the next configuration", rules: "self-delivery", text: `
		1: +5.1{1} !1F ~6.1{1} !2F +6.1{1} 1.2F`},

	// Failure atomicity.
	{name: "not the same before the transitional event", rules: "atomicity", text: `
		1: +5.1{1,2} 3.1U ~6.1{1,2} +6.1{1,2} running
		2: +5.1{1,2} ~6.1{1,2} +6.1{1,2} running
		3:`, change: func(t *testing.T, s *script) {
		third(t, s, trace.Unordered)
	}},
	{name: "before it at one, after it at the other", rules: "atomicity", text: `
		1: +5.1{1,2} !1A 1.1A ~6.1{1,2} +6.1{1,2} running
		2: +5.1{1,2} ~6.1{1,2} 1.1A +6.1{1,2} running`},
	{name: "not the same after the transitional event", rules: "atomicity", text: `
		1: +5.1{1,2} !1F ~6.1{1,2} 1.1F +6.1{1,2} running
		2: +5.1{1,2} ~6.1{1,2} +6.1{1,2} running`},
	{name: "one ends after the transitional event, which it had earlier", rules: "atomicity", text: `
		1: +5.1{1,2} !1A 1.1A ~6.1{1,2} +6.1{1,2}
		2: +5.1{1,2} ~6.1{1,2}`},
	{name: "one ends after it and has more than those who go on", rules: "atomicity", text: `
		1: +5.1{1,2,3} ~6.1{1,2} +6.1{1,2}
		2: +5.1{1,2,3} ~6.1{1,2} 3.1A
		3: +5.1{1,2,3} !1A`},

	// FIFO.
	{name: "overtaken by the next message", rules: "fifo", text: `
		1: +5.1{1,2} !1F !2F 1.1F 1.2F running
		2: +5.1{1,2} 1.2F 1.1F running`},
	{name: "an agreed message is overtaken by FIFO", rules: "fifo", text: `
		1: +5.1{1,2} !1A !2F 1.1A 1.2F running
		2: +5.1{1,2} 1.2F 1.1A running`},
	{name: "a message is left out", rules: "fifo", text: `
		1: +5.1{1,2} !1F !2F 1.1F 1.2F
		2: +5.1{1,2} 1.2F`},
	{name: "z past a hole", rules: "fifo", text: `
		1: +5.1{1,2,3,4,5} 5.1A 5.2A
		2: +5.1{1,2,3,4,5} ~6.2{2,3,4} 5.2A +6.2{2,3,4}
		5: +5.1{1,2,3,4,5} !1A !2A`},
	{name: "the later message in the earlier configuration", rules: "fifo", text: `
		1: +5.1{1} !1F !2F 1.2F ~6.1{1} +6.1{1} 1.1F`},

	// Causal.
	{name: "an answer before the question", rules: "causal no-gap", text: `
		1: +5.1{1,2,3} !1A 1.1A
		2: +5.1{1,2,3} 1.1A !1A
		3: +5.1{1,2,3} ~6.3{3} 2.1A 1.1A +6.3{3}`},
	{name: "an answer without the question", rules: "causal", text: `
		1: +5.1{1,2,3} !1A 1.1A
		2: +5.1{1,2,3} 1.1A !1A
		3: +5.1{1,2,3} ~6.3{3} 2.1A +6.3{3}`},
	{name: "w past a hole: 1 had delivered x when it sent w", rules: "causal", text: `
		1: +5.1{1,2,5} 5.1A !1A 1.1A
		2: +5.1{1,2,5} ~6.2{2} 1.1A +6.2{2}
		5: +5.1{1,2,5} !1A`},

	// Agreed.
	{name: "two orders", rules: "agreed", text: `
		1: +5.1{1,2} !1A 1.1A 2.1A running
		2: +5.1{1,2} !1A 2.1A 1.1A running`},
	{name: "two orders, one is safe", rules: "agreed", text: `
		1: +5.1{1,2} !1A 1.1A 2.1S
		2: +5.1{1,2} !1S 2.1S 1.1A`},
	{name: "two orders in one transition", rules: "agreed", text: `
		1: +5.1{1,2,3} 3.1A 2.1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A ~6.2{2,3} 3.1A 2.1A +6.2{2,3} running`},
	{name: "two orders in one transition, one ends in it", rules: "agreed", text: `
		2: +5.1{2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3}
		3: +5.1{2,3} !1A ~6.2{2,3} 3.1A 2.1A`},
	{name: "the exception with one sender", rules: "agreed fifo", text: `
		1: +5.1{1,2,3} 3.2A 3.1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} ~6.2{2,3} 3.1A 3.2A +6.2{2,3} running
		3: +5.1{1,2,3} !1A !2A ~6.2{2,3} 3.1A 3.2A +6.2{2,3} running`},
	{name: "the exception with messages that were safe in the old configuration", rules: "agreed", text: `
		1: +5.1{1,2,3} 3.1S 2.1S ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1S ~6.2{2,3} 2.1S 3.1S +6.2{2,3} running
		3: +5.1{1,2,3} !1S ~6.2{2,3} 2.1S 3.1S +6.2{2,3} running`},
	{name: "the exception with one that was safe in the old configuration", rules: "agreed", text: `
		1: +5.1{1,2,3} 3.1S 2.1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1S +6.2{2,3} running
		3: +5.1{1,2,3} !1S ~6.2{2,3} 2.1A 3.1S +6.2{2,3} running`},
	{name: "the exception with the second one safe in the old configuration", rules: "agreed", text: `
		1: +5.1{1,2,3} 3.1A 2.1S ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1S ~6.2{2,3} 2.1S 3.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A ~6.2{2,3} 2.1S 3.1A +6.2{2,3} running`},
	{name: "the exception before a message that was safe in the old configuration", rules: "agreed safe", text: `
		1: +5.1{1,2,3} 3.1A 2.1A 1.1S
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running`, change: func(t *testing.T, s *script) {
		e := *s.event(t, "1", trace.Deliver, 3)
		e.Kind, e.Config = trace.Send, trace.Config{}
		s.events[0] = slices.Insert(s.events[0], 2, e)
	}},
	{name: "the exception with the first one reached before the transition", rules: "agreed", text: `
		1: +5.1{1,2,3} 3.1A 2.1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1A 2.1A ~6.2{2,3} 3.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A 2.1A ~6.2{2,3} 3.1A +6.2{2,3} running`},
	{name: "the exception with the first one reached: another stands behind it that does not ascend", rules: "agreed", text: `
		1: +5.1{1,2,3} !1A 3.1A 2.1A
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 1.1A 3.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 1.1A 3.1A +6.2{2,3} running`},
	{name: "the exception backwards: what was not reached does not descend", rules: "agreed", text: `
		1: +5.1{1,2,3} 2.1A 3.1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1A ~6.2{2,3} 3.1A 2.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A ~6.2{2,3} 3.1A 2.1A +6.2{2,3} running`},
	{name: "three transitions in a cycle", rules: "agreed", text: `
		1: +5.1{1,2,3,4,5,6,7,8,9} !1A
		2: +5.1{1,2,3,4,5,6,7,8,9} !1A
		3: +5.1{1,2,3,4,5,6,7,8,9} !1A
		4: +5.1{1,2,3,4,5,6,7,8,9} !1A
		5: +5.1{1,2,3,4,5,6,7,8,9} !1A
		6: +5.1{1,2,3,4,5,6,7,8,9} !1A
		7: +5.1{1,2,3,4,5,6,7,8,9} ~6.7{7} 4.1A 5.1A 1.1A +6.7{7}
		8: +5.1{1,2,3,4,5,6,7,8,9} ~6.8{8} 5.1A 6.1A 2.1A +6.8{8}
		9: +5.1{1,2,3,4,5,6,7,8,9} ~6.9{9} 6.1A 4.1A 3.1A +6.9{9}`},

	// No gap.
	{name: "past a hole of a sender who is in the configuration", rules: "no-gap", text: `
		1: +5.1{1,2,3} 3.1A 2.1A 1.1A !1A
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A +6.2{2,3}
		3: +5.1{1,2,3} !1A`, change: func(t *testing.T, s *script) {
		s.events[0] = slices.Delete(s.events[0], 4, 6)
	}},
	{name: "past a hole in the regular configuration", rules: "no-gap", text: `
		1: +5.1{1,2,3} 3.1A 2.1A
		2: +5.1{1,2,3} !1A 2.1A
		3: +5.1{1,2,3} !1A`},
	{name: "different messages in one place", rules: "no-gap", text: `
		1: +5.1{1,2,3} 3.1A
		2: +5.1{1,2,3} !1A 2.1A
		3: +5.1{1,2,3} !1A`},
	{name: "a message in between that was passed by", rules: "no-gap", text: `
		1: +5.1{1,2,3} !1A 3.1A 1.1A
		2: +5.1{1,2,3} !1A ~6.2{2,3} 3.1A 2.1A 1.1A +6.2{2,3}
		3: +5.1{1,2,3} !1A`},
	{name: "one transition leaves out what another has", rules: "no-gap", text: `
		1: +5.1{1,2,3,4} !1A
		2: +5.1{1,2,3,4} ~6.2{2} 4.1A 3.1A 1.1A +6.2{2}
		3: +5.1{1,2,3,4} !1A ~6.3{3,4} 3.1A 1.1A +6.3{3,4}
		4: +5.1{1,2,3,4} !1A`},

	// Safe.
	{name: "safe in the old configuration, and one who goes on does not have it", rules: "safe", text: `
		1: +5.1{1,2} !1S 1.1S
		2: +5.1{1,2} ~6.2{2} +6.2{2}`},
	{name: "safe, and one who stays does not have it", rules: "safe", text: `
		1: +5.1{1,2} !1S 1.1S running
		2: +5.1{1,2} running`},
	{name: "safe in a transitional configuration, and a member of it goes on without", rules: "safe", text: `
		1: +5.1{1,2,3} ~6.1{1,2} 3.1S +6.1{1,2}
		2: +5.1{1,2,3} ~7.2{2} +7.2{2}
		3: +5.1{1,2,3} !1S`},
	{name: "safe in a transitional configuration, and a member of it stays without", rules: "safe same-end", text: `
		1: +5.1{1,2,3} ~6.1{1,2} 3.1S +6.1{1,2}
		2: +5.1{1,2,3} running
		3: +5.1{1,2,3} !1S`},
	{name: "the obligation of 3 and 4 is forgotten", rules: "safe", text: `
		1: +5.1{1,2,3,4}
		2: +5.1{1,2,3,4} !1S ~6.2{2,3,4} 2.1S +6.2{2,3,4}
		3: +5.1{1,2,3,4} ~7.3{3,4} +7.3{3,4} running
		4: +5.1{1,2,3,4} ~7.3{3,4} +7.3{3,4} running`},
	{name: "q is safe in a configuration in which 3 never was", rules: "safe-entered", text: `
		1: +5.1{1,2,3} ~7.1{1,2,3} +7.1{1,2,3} !1S 1.1S ~9.1{1,2} +9.1{1,2,3}
		2: +5.1{1,2,3} ~7.1{1,2,3} +7.1{1,2,3} 1.1S ~9.1{1,2} +9.1{1,2,3}
		3: +5.1{1,2,3} ~9.1{3} +9.1{1,2,3}`},
	{name: "safe before one of the members got there, and its record is exact", rules: "safe-entered", exact: true, text: `
		1: +5.1{1,2} !1S 1.1S ~9.1{1} +9.1{1}
		2:`},
	{name: "safe before one got there whose record is truncated, but who was elsewhere", rules: "safe-entered", exact: true, text: `
		1: +5.1{1,2} !1S 1.1S ~9.1{1} +9.1{1,2}
		2: +4.2{2} ~9.1{2} +9.1{1,2} truncated`},

	// Members of groups.
	{name: "other members of a group", rules: "same-members", text: `
		1: +5.1{1,2} ?1 ?1,2 running
		2: +5.1{1,2} ?1 ?2 running`},
	{name: "members change at another place", rules: "same-members", text: `
		1: +5.1{1,2} !1A ?1 1.1A ~6.1{1} +6.1{1}
		2: +5.1{1,2} 1.1A ?1 ~7.2{2} +7.2{2}`},
	{name: "a change is missing at one of two who go together", rules: "same-members", text: `
		1: +5.1{1,2} ?1 ~6.1{1,2} +6.1{1,2}
		2: +5.1{1,2} ~6.1{1,2} +6.1{1,2}`},
	{name: "a change is missing in the transitional configuration", rules: "same-members", text: `
		1: +5.1{1,2} ~6.1{1,2} ?1 +6.1{1,2}
		2: +5.1{1,2} ~6.1{1,2} +6.1{1,2}`},
	{name: "other members when a configuration begins", rules: "same-members", text: `
		1: +5.1{1} ?1 ~6.1{1} +6.1{1,2}
		2: +5.2{2} ?2 ~6.1{2} +6.1{1,2}`},
}

// third makes the third life a member of configuration 5.1 that sends a message.
func third(t *testing.T, s *script, g trace.Guarantee) {
	t.Helper()
	for _, life := range []string{"1", "2"} {
		e := s.event(t, life, trace.Change, 1)
		e.Members, e.Joined = []uint32{1, 2, 3}, []uint32{1, 2, 3}
		s.event(t, life, trace.Change, 2).Left = []uint32{3}
		s.event(t, life, trace.Change, 3).Left = []uint32{3}
	}
	e := *s.event(t, "1", trace.Change, 1)
	who := trace.Processor{ID: 3, Incarnation: 1}
	e.Who = who
	s.events[2] = append(s.events[2], e, trace.Event{Who: who, Kind: trace.Send, Message: trace.Message{Sender: who, Number: 1}, Guarantee: g})
}

// The comment of each rule has a trace that breaks this rule only.
func TestRuleExamplesBreakTheirRule(t *testing.T) {
	source, err := os.ReadFile("rules.go")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile(`((?:\t//\t.*\n)+)\t(\w+)`).FindAllStringSubmatch(string(source), -1)
	if len(examples) != len(Rules()) {
		t.Fatalf("%d examples, %d rules", len(examples), len(Rules()))
	}
	for i, r := range Rules() {
		text := strings.ReplaceAll(examples[i][1], "//", "")
		if got := broken(parseScript(t, text).judge(t, New(Options{}))); got != r.String() {
			t.Errorf("the example of %v breaks %q:\n%s", r, got, text)
		}
	}
}

func TestBadTracesAreRejectedByTheirRule(t *testing.T) {
	caught := map[Rule]bool{}
	for _, b := range bad {
		s := parseScript(t, b.text)
		if b.change != nil {
			b.change(t, s)
		}
		c := New(Options{Exact: b.exact})
		violations := s.judge(t, c)
		if got := broken(violations); got != b.rules {
			t.Errorf("%s: broke %q, want %q\n%s", b.name, got, b.rules, describe(violations))
		}
		for _, v := range violations {
			caught[v.Rule] = true
			if len(v.Places) == 0 || v.Text == "" || strings.Contains(v.String(), "%!") || v.Property != v.Rule.Property() {
				t.Errorf("%s: told as %+v", b.name, v)
			}
		}
	}
	for _, r := range Rules() {
		if !caught[r] {
			t.Errorf("no trace here breaks rule %v", r)
		}
	}
}

// good are traces that keep every promise.
var good = []struct{ name, text string }{
	{"alone", `
		1: +5.1{1} !1A 1.1A !2S 1.2S leave`},
	{"a life without anything", `
		1:
		2: +5.2{2} running`},
	{"three in peace", `
		1: +5.1{1,2,3} !1A 1.1A 2.1S 3.1F 3.2U running
		2: +5.1{1,2,3} !1S 3.2U 3.1F 1.1A 2.1S running
		3: +5.1{1,2,3} !1F !2U 3.1F 1.1A 3.2U 2.1S running`},
	{"unordered messages overtake", `
		1: +5.1{1,2} !1A !2U !3U !4F 1.3U 1.1A 1.4F 1.2U running
		2: +5.1{1,2} 1.2U 1.3U 1.1A 1.4F running`},
	{"numbers may be left out", `
		1: +5.1{1} !7A !9A !1000000000000A 1.7A 1.9A 1.1000000000000A running`},
	{"merge without loss: safe in the regular configuration", `
		1: +5.1{1,2} 2.1S 2.2A ~7.1{1,2} +7.1{1,2,3,4} 3.2A running
		2: +5.1{1,2} !1S !2A 2.1S 2.2A ~7.1{1,2} +7.1{1,2,3,4} 3.2A running
		3: +5.3{3,4} !1U !2A 3.1U ~7.1{3,4} +7.1{1,2,3,4} 3.2A running
		4: +5.3{3,4} 3.1U ~7.1{3,4} +7.1{1,2,3,4} 3.2A running`},
	{"crash in the middle of anything", `
		1: +5.1{1,2,3} !1A !2A !3A 1.1A 1.2A
		2: +5.1{1,2,3} 1.1A ~6.2{2,3} 1.2A +6.2{2,3} running
		3: +5.1{1,2,3} 1.1A ~6.2{2,3} 1.2A +6.2{2,3} running`},
	{"crash between transitional event and configuration", `
		1: +5.1{1,2} !1A !2A ~6.1{1,2} 1.1A
		2: +5.1{1,2} ~6.1{1,2} 1.1A 1.2A +6.1{1,2} ~7.2{2} +7.2{2} running`},
	{"a planned leave", `
		1: +5.1{1,2} !1A 1.1A !2A leave
		2: +5.1{1,2} 1.1A ~6.2{2} +6.2{2} running`},
	{"a restart that is noticed", `
		1:   +5.1{1,2} ~6.1{1} +6.1{1} ~7.1{1} +7.1{1,2} 2/2.1A running
		2:   +5.1{1,2}
		2/2: +7.1{1,2} !1A 2/2.1A running`},
	{"a restart between two configurations", `
		1:   +5.1{1,2,3} ~7.1{1,3} +7.1{1,2,3}-2 2/2.1A running
		2:   +5.1{1,2,3}
		2/2: +7.1{1,2,3} !1A 2/2.1A running
		3:   +5.1{1,2,3} ~7.1{1,3} +7.1{1,2,3}-2 2/2.1A running`},
	{"a hole: y is delivered past it, z and w are not", `
		1: +5.1{1,2,3,4,5} !1A 5.1A 2.1A 5.2A 1.1A
		2: +5.1{1,2,3,4,5} !1A 5.3U ~6.2{2,3,4} 2.1A +6.2{2,3,4} running
		3: +5.1{1,2,3,4,5} 5.3U ~6.2{2,3,4} 2.1A +6.2{2,3,4} running
		4: +5.1{1,2,3,4,5} 5.3U ~6.2{2,3,4} 2.1A +6.2{2,3,4} running
		5: +5.1{1,2,3,4,5} !1A !2A !3U`},
	{"obligation: 3 and 4 deliver what 2 delivered safe", `
		1: +5.1{1,2,3,4,5} !1A 5.1A
		2: +5.1{1,2,3,4,5} !1S 5.3U ~6.2{2,3,4} 2.1S +6.2{2,3,4}
		3: +5.1{1,2,3,4,5} 5.3U ~7.3{3,4} 2.1S +7.3{3,4} running
		4: +5.1{1,2,3,4,5} 5.3U ~7.3{3,4} 2.1S +7.3{3,4} running
		5: +5.1{1,2,3,4,5} !1A !2A !3U`},
	{"obligations of obligations", `
		1: +5.1{1,2,3,4,5}
		2: +5.1{1,2,3,4,5} !1S ~6.2{2,3,4} 2.1S +6.2{2,3,4}
		3: +5.1{1,2,3,4,5}
		4: +5.1{1,2,3,4,5} ~8.4{4} 2.1S +8.4{4} running
		5: +5.1{1,2,3,4,5}`},
	{"truncated install, then back: 3 was never in 7.1, q is not safe there", `
		1: +5.1{1,2,3,4} 4.1A ~7.1{1,2,3} +7.1{1,2,3} !1A 1.1A ~9.1{1,2} 2.1S +9.1{1,2,3} running
		2: +5.1{1,2,3,4} 4.1A ~7.1{1,2,3} +7.1{1,2,3} !1S 1.1A ~9.1{1,2} 2.1S +9.1{1,2,3} running
		3: +5.1{1,2,3,4} 4.1A ~9.1{3} +9.1{1,2,3} running
		4: +5.1{1,2,3,4} !1A 4.1A`},
	{"the exception", exception},
	{"the exception, 3 missed the install of 2 and meets 1", `
		1: +5.1{1,2,3} 3.1A 2.1A ~7.1{1,3} +7.1{1,3} running
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3}
		3: +5.1{1,2,3} !1A 3.1A 2.1A ~7.1{1,3} +7.1{1,3} running`},
	{"the exception, and 2 lives on", `
		1: +5.1{1,2,3} 3.1A 2.1A ~7.1{1,3} +7.1{1,3} running
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} ~8.2{2} +8.2{2} running
		3: +5.1{1,2,3} !1A 3.1A 2.1A ~7.1{1,3} +7.1{1,3} running`},
	{"the exception with two messages each", `
		1: +5.1{1,2,3} 3.1A 3.2A 2.1A 2.2A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1A !2A ~6.2{2,3} 2.1A 2.2A 3.1A 3.2A +6.2{2,3} running
		3: +5.1{1,2,3} !1A !2A ~6.2{2,3} 2.1A 2.2A 3.1A 3.2A +6.2{2,3} running`},
	{"the exception: the one first at 2 and 3 is missing at 1", `
		1: +5.1{1,2,3} 3.1A ~6.1{1} +6.1{1} running
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running
		3: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running`},
	{"the exception between two transitions, neither of which reached the messages", `
		1: +5.1{1,2,3} !1A
		2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3}
		3: +5.1{1,2,3} !1A ~7.3{3} 3.1A +7.3{3} running`},
	{"what a safe message in a transitional configuration is not", `
		1: +5.1{1,2,3} ~6.1{1,2} 3.1S +6.1{1,2} running
		2: +5.1{1,2,3} ~6.1{1,2} 3.1S +6.1{1,2} running
		3: +5.1{1,2,3} !1S ~6.3{3} 3.1S +6.3{3} running`},
	{"members of a group change while one crashes, and when others come", `
		1: +5.1{1,2} !1A ?1 1.1A ?1,2 ~7.1{1} ?1 ?1,3 +7.1{1,3} running
		2: +5.1{1,2} ?1
		3: +5.3{3} ?3 ~7.1{3} ?1,3 +7.1{1,3} running`},
	{"a message that was queued goes into the next configuration", `
		1: +5.1{1,2} !1A ~6.1{1,2} +6.1{1,2} 1.1A running
		2: +5.1{1,2} ~6.1{1,2} +6.1{1,2} 1.1A running`},
	{"messages sent before there is a configuration", `
		1: !1A +5.1{1,2} 1.1A running
		2: +5.1{1,2} 1.1A running`},
	{"the record of a killed life lacks its end", `
		1: +5.1{1,2} !1A
		2: +5.1{1,2} ~6.1{1,2} +6.1{1,2} 1.1A`},
	{"a member that no file is about", `
		1: +5.1{1,9} !1S 1.1S ~6.1{1} +6.1{1} leave`},
	{"late lines of a file are lost: FIFO messages of another configuration", `
		1: +5.1{1,2} ~6.1{1} +6.1{1} !1A !2A
		2: +5.1{1,2} ~6.2{2} +6.2{2} ~8.1{2} +8.1{1,2} 1.2A`},
}

// exception is scenario 10: 1 orders 3's message first and nobody hears of it.
const exception = `
	1: +5.1{1,2,3} 3.1A 2.1A ~6.1{1} +6.1{1} running
	2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running
	3: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3} running`

// TestPartialLives: with exact records, what a life may have been in whose
// its application did not see is allowed for.
func TestPartialLives(t *testing.T) {
	c := New(Options{Exact: true})
	for _, text := range []string{`
		1: +5.1{1,2} !1S 1.1S 2.1A ~9.1{1} +9.1{1}
		2: !1A truncated`, `
		1: +6.1{1,2} !1S 1.1S 2.1A ~9.1{1} +9.1{1}
		2: +4.2{2} !1A truncated`} {
		s := parseScript(t, text)
		if violations := s.judge(t, c); len(violations) > 0 {
			t.Errorf("%s:\n%s", text, describe(violations))
		}
		s.truncated = nil
		if got := broken(s.judge(t, c)); got != "sent safe-entered" && got != "safe-entered sent" {
			t.Errorf("%s: if it is not truncated it broke %q", text, got)
		}
	}
}

func TestGoodTracesAreAccepted(t *testing.T) {
	c := New(Options{})
	for _, g := range good {
		if violations := parseScript(t, g.text).judge(t, c); len(violations) > 0 {
			t.Errorf("%s:\n%s", g.name, describe(violations))
		}
	}
}
