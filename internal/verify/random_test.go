package verify

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/internal/verify/trace"
)

var (
	firstSeed = flag.Uint64("seed", 0, "first seed of the random worlds; 0 means a random one")
	worlds    = flag.Int("worlds", 0, "number of random worlds; 0 means few, and 1000 with "+testenv.LongTests+"=1")
)

// seeds returns the first seed and the number of worlds of a test, and prints the
// seed.
func seeds(t *testing.T, few int) (first uint64, n int) {
	if first = *firstSeed; first == 0 {
		first = rand.Uint64() >> 32
	}
	t.Logf("-seed %d", first)
	switch {
	case *worlds > 0:
		return first, *worlds
	case os.Getenv(testenv.LongTests) == "1":
		return first, 1000
	}
	return first, few
}

func TestRandomWorldsAreAccepted(t *testing.T) {
	seed, worlds := seeds(t, 150)
	checkers := map[bool]*Checker{true: New(Options{Exact: true}), false: New(Options{})}
	var all Summary
	for i := range uint64(worlds) {
		w := newWorld(seed+i, "")
		w.run(50 + w.rng.IntN(1000))
		c := checkers[w.exact]
		if violations := w.script().judge(t, c); len(violations) > 0 {
			t.Fatalf("-seed %d -worlds 1: rejected:\n%s", seed+i, describe(violations))
		}
		s := c.Summary()
		all.Events += s.Events
		all.Lives += s.Lives
		all.Configurations += s.Configurations
		all.Deliveries += s.Deliveries
	}
	t.Logf("%d worlds: %+v", worlds, all)
}

// mutations change one thing in the events of a life. Some results are still correct.
var mutations = []struct {
	name  string
	kinds []trace.Kind // of the event that is changed
	do    func(rng *rand.Rand, events []trace.Event, at int) []trace.Event
}{
	{"drop", []trace.Kind{trace.Deliver, trace.Send, trace.Change}, func(_ *rand.Rand, events []trace.Event, at int) []trace.Event {
		return slices.Delete(events, at, at+1)
	}},
	{"swap", []trace.Kind{trace.Deliver, trace.Send, trace.Change}, func(_ *rand.Rand, events []trace.Event, at int) []trace.Event {
		if at+1 < len(events) && events[at+1].Kind != trace.Leave {
			events[at], events[at+1] = events[at+1], events[at]
		}
		return events
	}},
	{"swap messages", []trace.Kind{trace.Deliver}, func(rng *rand.Rand, events []trace.Event, at int) []trace.Event {
		if i := 1 + rng.IntN(len(events)-1); events[i].Kind == trace.Deliver {
			a, b := &events[at], &events[i]
			a.Message, a.Guarantee, b.Message, b.Guarantee = b.Message, b.Guarantee, a.Message, a.Guarantee
		}
		return events
	}},
	{"move", []trace.Kind{trace.Deliver, trace.Deliver, trace.Send, trace.Change}, func(rng *rand.Rand, events []trace.Event, at int) []trace.Event {
		e := events[at]
		events = slices.Delete(events, at, at+1)
		to := 1 + rng.IntN(len(events))
		if events[to-1].Kind == trace.Leave {
			to--
		}
		if e.Kind == trace.Deliver { // it names the configuration at its new place
			for _, before := range events[:to] {
				if before.Kind == trace.Change && before.View == trace.Regular {
					e.Config = before.Config
				}
			}
		}
		return slices.Insert(events, to, e)
	}},
	{"repeat", []trace.Kind{trace.Deliver, trace.Send, trace.Change}, func(_ *rand.Rand, events []trace.Event, at int) []trace.Event {
		return slices.Insert(events, at, events[at])
	}},
	{"truncate", []trace.Kind{trace.Deliver, trace.Send, trace.Change}, func(_ *rand.Rand, events []trace.Event, at int) []trace.Event {
		return events[:at]
	}},
	{"another guarantee", []trace.Kind{trace.Deliver, trace.Send}, func(rng *rand.Rand, events []trace.Event, at int) []trace.Event {
		events[at].Guarantee = trace.Guarantee(rng.IntN(4))
		return events
	}},
	{"another message", []trace.Kind{trace.Deliver}, func(rng *rand.Rand, events []trace.Event, at int) []trace.Event {
		e := &events[at]
		if rng.IntN(2) == 0 {
			e.Message.Number += uint64(rng.IntN(3)) - 1
		} else {
			e.Message.Sender.ID = 1 + uint32(rng.IntN(4))
		}
		return events
	}},
	{"another configuration", []trace.Kind{trace.Deliver, trace.Change, trace.Change}, func(rng *rand.Rand, events []trace.Event, at int) []trace.Event {
		c := &events[at].Config
		if rng.IntN(3) == 0 && events[at].From.Rep != 0 {
			c = &events[at].From
		}
		c.Epoch += uint64(rng.IntN(3)) - 1
		c.Rep = max(1, c.Rep+uint32(rng.IntN(3))-1)
		return events
	}},
	{"another list", []trace.Kind{trace.Change}, func(rng *rand.Rand, events []trace.Event, at int) []trace.Event {
		e := &events[at]
		list := []*[]uint32{&e.Members, &e.Left, &e.Joined}[rng.IntN(3)]
		id := 1 + uint32(rng.IntN(5))
		if changed := minus(*list, []uint32{id}); len(changed) == len(*list) {
			*list = append(changed, id)
			slices.Sort(*list)
		} else {
			*list = changed
		}
		if len(e.Members) == 0 {
			e.Members = []uint32{id}
		}
		return events
	}},
}

// reorder exchanges two messages in all deliveries after one transitional event, or in
// all others, so that those who made the transition still agree.
func (s *script) reorder(rng *rand.Rand) string {
	type tail struct {
		transition [2]trace.Config
		list       []trace.Event
	}
	var tails []tail
	for i := range s.events {
		var transition *tail
		for _, e := range s.events[i] {
			switch {
			case e.Kind == trace.Change:
				transition = nil
				if e.View == trace.Transitional {
					tails = append(tails, tail{transition: [2]trace.Config{e.From, e.Config}})
					transition = &tails[len(tails)-1]
				}
			case e.Kind == trace.Deliver && e.Guarantee >= trace.Agreed && transition != nil:
				transition.list = append(transition.list, e)
			}
		}
	}
	tails = slices.DeleteFunc(tails, func(t tail) bool { return len(t.list) < 2 })
	if len(tails) == 0 {
		return "nothing"
	}
	t := tails[rng.IntN(len(tails))]
	a := rng.IntN(len(t.list) - 1)
	b := a + 1 + rng.IntN(min(2, len(t.list)-1-a))
	elsewhere := rng.IntN(3) == 0
	for i := range s.events {
		s.events[i] = slices.Clone(s.events[i])
		var transition [2]trace.Config
		for j := range s.events[i] {
			e := &s.events[i][j]
			switch {
			case e.Kind == trace.Change:
				transition = [2]trace.Config{e.From, e.Config}
			case e.Kind == trace.Deliver && (transition == t.transition) != elsewhere && e.Message == t.list[a].Message:
				e.Message, e.Guarantee = t.list[b].Message, t.list[b].Guarantee
			case e.Kind == trace.Deliver && (transition == t.transition) != elsewhere && e.Message == t.list[b].Message:
				e.Message, e.Guarantee = t.list[a].Message, t.list[a].Guarantee
			}
		}
	}
	return fmt.Sprintf("reorder: %v and %v, elsewhere: %v", t.list[a].Message, t.list[b].Message, elsewhere)
}

// mutate changes one thing and returns its description.
func (s *script) mutate(rng *rand.Rand) string {
	if rng.IntN(3) == 0 {
		return s.reorder(rng)
	}
	for {
		m := &mutations[rng.IntN(len(mutations))]
		i := rng.IntN(len(s.lives))
		at := rng.IntN(len(s.events[i]))
		if !slices.Contains(m.kinds, s.events[i][at].Kind) {
			if rng.IntN(100) == 0 {
				return "nothing"
			}
			continue
		}
		text := fmt.Sprintf("%s: event %d of %v", m.name, at+1, s.lives[i])
		s.events[i] = m.do(rng, slices.Clone(s.events[i]), at)
		return text
	}
}

// A Checker accepts a changed trace if and only if the reference accepts it.
func TestMutatedTracesAreJudgedAsTheReferenceDoes(t *testing.T) {
	seed, worlds := seeds(t, 30)
	c := map[bool]*Checker{true: New(Options{Exact: true}), false: New(Options{})}
	verdicts := map[string][2]int{}
	for i := range uint64(worlds) {
		w := newWorld(seed+i, "")
		w.run(20 + w.rng.IntN(200))
		s := w.script()
		if !s.accepts(w.exact) {
			t.Fatalf("-seed %d -worlds 1: the reference rejects a good trace", seed+i)
		}
		for range 10 {
			mutant := w.script()
			text := mutant.mutate(w.rng)
			violations := mutant.judge(t, c[w.exact])
			good := mutant.accepts(w.exact)
			if (len(violations) == 0) != good {
				t.Fatalf("-seed %d -worlds 1: %s: accepted by the reference: %v, exact: %v, and the checker says\n%s%s",
					seed+i, text, good, w.exact, describe(violations), mutant.show())
			}
			name, _, _ := strings.Cut(text, ":")
			v := verdicts[name]
			v[min(1, len(violations))]++
			verdicts[name] = v
		}
	}
	for name, v := range verdicts {
		t.Logf("%s: %d still good, %d rejected", name, v[0], v[1])
		if v[1] == 0 && name != "nothing" && worlds >= 1000 {
			t.Errorf("%s: nothing was ever rejected", name)
		}
	}
}

// show returns the traces in a notation similar to that of parseScript.
func (s *script) show() string {
	var b strings.Builder
	for i, l := range s.lives {
		fmt.Fprintf(&b, "%v:", l)
		for _, e := range s.events[i] {
			switch e.Kind {
			case trace.Send:
				fmt.Fprintf(&b, " !%d%c", e.Message.Number, "UFAS"[e.Guarantee])
			case trace.Deliver:
				fmt.Fprintf(&b, " %v.%d%c", e.Message.Sender, e.Message.Number, "UFAS"[e.Guarantee])
			case trace.Change:
				fmt.Fprintf(&b, " %c%v%v-%v+%v", " +~"[e.View], e.Config, e.Members, e.Left, e.Joined)
			case trace.Leave:
				b.WriteString(" leave")
			}
		}
		fmt.Fprintln(&b, map[bool]string{true: " running", false: " end"}[s.running[i]])
	}
	return b.String()
}

// mutants are the names of rules that a world can break, with the promises of which at
// least one is then broken.
var mutants = []struct {
	name, rules string
	tune        func(w *world) // makes the broken rule matter more often
}{
	{name: "deliver past a hole", rules: "no-gap agreed fifo causal"},
	{name: "skip the transitional event", rules: "change-order"},
	{name: "safe is delivered as agreed", rules: "safe safe-entered"},
	{name: "a member that was not heard does not count", rules: "safe-entered"},
	{name: "all is stable at a transition", rules: "safe safe-entered"},
	{name: "lose a recovered message", rules: "atomicity self-delivery fifo no-gap agreed safe causal"},
	{name: "lose a delivery", rules: "atomicity self-delivery fifo no-gap agreed safe causal"},
	{name: "reuse a configuration id", rules: "same-view entered-once one-configuration exact-change sent"},
	{name: "deliver twice", rules: "delivered-once"},
	{name: "FIFO as unordered", rules: "fifo"},
	{name: "early messages wait for the transition", rules: "atomicity"},
	{name: "send after the answer", rules: "self-delivery atomicity fifo sent safe no-gap agreed causal"},
	{name: "late datagrams count", rules: "atomicity agreed no-gap"},
	{name: "no obligations", rules: "safe"},
	{name: "obliged to those of the attempt only", rules: "safe", tune: func(w *world) { w.attempts = 60 }},
	{name: "an attempt that failed clears obligations", rules: "safe"},
	{name: "past a hole anything goes", rules: "no-gap fifo causal", tune: func(w *world) {
		w.unheard, w.deaf, w.arrivals, w.attempts = 2+uint32(w.rng.IntN(4)), 0, 99, 4
	}},
	{name: "walk past the end", rules: "no-gap agreed fifo causal atomicity"},
	{name: "the rest in any order", rules: "agreed"},
	{name: "the rest of everybody", rules: "fifo causal no-gap"},
	{name: "a restart is not noticed", rules: "exact-change"},
	{name: "joined is told from the old members", rules: "exact-change"},
}

func TestMutantWorldsAreCaught(t *testing.T) {
	testenv.NotShort(t)
	seed, _ := seeds(t, 0)
	for _, m := range mutants {
		caught := map[string]int{}
		tried := uint64(0)
		for ; len(caught) == 0 && tried < 100000; tried++ {
			w := newWorld(seed+tried, m.name)
			if m.tune != nil {
				m.tune(w)
			}
			w.run(50 + w.rng.IntN(1000))
			for _, v := range w.script().judge(t, New(Options{Exact: w.exact})) {
				if strings.Contains(" "+m.rules+" ", " "+v.Rule.String()+" ") {
					caught[v.Rule.String()]++
				}
			}
		}
		if len(caught) == 0 {
			t.Errorf("%s: not caught in %d worlds", m.name, tried)
		}
		t.Logf("%s: caught after %d worlds by %v", m.name, tried, caught)
	}
}
