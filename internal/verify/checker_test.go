package verify

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"stampede/internal/testkit/doctest"
	"stampede/internal/testkit/testenv"
	"stampede/internal/verify/trace"
)

// The order in which lives are added, and how they are interleaved, must not matter.
func TestLivesMayBeInterleavedInAnyWay(t *testing.T) {
	seed, worlds := seeds(t, 100)
	for i := range uint64(min(worlds, 300)) {
		w := newWorld(seed+i, "")
		w.run(20 + w.rng.IntN(300))
		s := w.script()
		if i%2 == 0 {
			s.mutate(w.rng)
		}
		want := len(s.judge(t, New(Options{Exact: w.exact}))) == 0
		c := New(Options{Exact: w.exact})
		next := make([]int, len(s.events))
		for left := len(s.events); left > 0; {
			i := w.rng.IntN(len(s.events))
			if next[i] == len(s.events[i]) {
				continue
			}
			if err := c.Add(&s.events[i][next[i]]); err != nil {
				t.Fatal(err)
			}
			if next[i]++; next[i] == len(s.events[i]) {
				left--
			}
		}
		for i, l := range s.lives {
			if s.running[i] {
				c.SetRunning(l)
			}
		}
		if got := len(c.Finish()) == 0; got != want {
			t.Fatalf("seed %d: accepted life by life: %v, interleaved: %v", seed+i, want, got)
		}
	}
}

func TestEventsThatMakeNoSenseAreErrors(t *testing.T) {
	one, other := trace.Processor{ID: 1, Incarnation: 1}, trace.Processor{ID: 2, Incarnation: 1}
	start := trace.Event{Who: one, Kind: trace.Start, File: "x", Line: 1}
	for _, c := range []struct {
		events []trace.Event
		want   string
	}{
		{[]trace.Event{{Who: one, Kind: trace.Leave}}, "verify: processor 1.1: has no start"},
		{[]trace.Event{start, start}, "x:1: processor 1.1: starts again"},
		{[]trace.Event{start, {Who: one, Kind: trace.Leave, File: "y", Line: 7}}, "y:7: processor 1.1: has events in two files"},
		{[]trace.Event{start, {Who: one, Kind: trace.Leave, File: "x", Line: 2}, {Who: one, Kind: trace.Leave, File: "x", Line: 3}}, "x:3: processor 1.1: has an event after its leave"},
		{[]trace.Event{start, {Who: one, Kind: 77, File: "x", Line: 2}}, "unknown kind of event"},
		{[]trace.Event{{Kind: trace.Start}}, "processor 0"},
		{[]trace.Event{start, {Who: one, Kind: trace.Send, Message: trace.Message{Sender: other, Number: 1}}}, "names another sender"},
	} {
		checker := New(Options{})
		var err error
		for i := range c.events {
			err = checker.Add(&c.events[i])
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v gave %v, want %q", c.events, err, c.want)
		}
	}
}

func TestOnlyAStartedLifeCanBeRunning(t *testing.T) {
	c := New(Options{})
	one := trace.Processor{ID: 1, Incarnation: 1}
	if err := c.SetRunning(one); err == nil {
		t.Error("one that never started has running")
	}
	c.Add(&trace.Event{Who: one, Kind: trace.Start})
	if err := c.SetRunning(one); err != nil {
		t.Error(err)
	}
	c.Add(&trace.Event{Who: one, Kind: trace.Leave})
	if err := c.SetRunning(one); err == nil {
		t.Error("one that left has running")
	}
}

func TestViolationsBeyondTheLimitAreCounted(t *testing.T) {
	s := parseScript(t, `1: +5.1{1} !1A 1.1A `+strings.Repeat("1.1A ", 10))
	c := New(Options{MaxViolations: 3})
	if v := s.judge(t, c); len(v) != 3 || c.More() != 7 {
		t.Errorf("%d violations and %d more", len(v), c.More())
	}
	if v := parseScript(t, `1: +5.1{1}`).judge(t, c); len(v) != 0 || c.More() != 0 {
		t.Errorf("a checker for the next trace has %d violations and %d more", len(v), c.More())
	}
}

func TestSummaryCounts(t *testing.T) {
	c := New(Options{})
	parseScript(t, `
		1:   +5.1{1,2,9} !1A 1.1A leave
		2:   +5.1{1,2,9} 1.1A
		2/2: +7.2{2} !1U`).judge(t, c)
	if got, want := c.Summary(), (Summary{Events: 11, Processors: 2, Lives: 3, Configurations: 2, Messages: 2, Deliveries: 2}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := c.Untraced(); len(got) != 1 || got[0] != 9 {
		t.Errorf("untraced: %v", got)
	}
}

func TestFilesStopsWithItsContext(t *testing.T) {
	path := testenv.TempFile(t, "x", text(parseScript(t, `1: +5.1{1}`)))
	ctx, cancel := context.WithCancel(t.Context())
	if r, err := Files(ctx, []string{path}, Options{}); err != nil || r.Events != 2 {
		t.Errorf("%+v, %v", r, err)
	}
	cancel()
	if _, err := Files(ctx, []string{path}, Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("after cancel: %v", err)
	}
}

// text returns the script as a trace file.
func text(s *script) (b []byte) {
	for i := range s.events {
		for j := range s.events[i] {
			b = s.events[i][j].AppendTo(b)
		}
	}
	return b
}

// A Checker can check everything that a Reader returns.
func FuzzChecker(f *testing.F) {
	for i, g := range good {
		f.Add(text(parseScript(&testing.T{}, g.text)), i%2 == 0)
	}
	for i, b := range bad {
		f.Add(text(parseScript(&testing.T{}, b.text)), i%2 == 0)
	}
	f.Fuzz(func(t *testing.T, lines []byte, settle bool) {
		c := New(Options{Exact: settle})
		r := trace.NewReader(bytes.NewReader(lines), "x")
		var e trace.Event
		for {
			err := r.Next(&e)
			if err != nil {
				if damage := (*trace.Error)(nil); err != io.EOF && !errors.As(err, &damage) {
					t.Fatal(err)
				}
				break
			}
			if c.Add(&e) != nil {
				break
			}
		}
		for i := range c.lives {
			if settle && i%2 == 0 {
				c.SetRunning(c.lives[i].who)
			}
		}
		for _, v := range c.Finish() {
			if v.Rule == 0 || v.Text == "" || strings.Contains(v.String(), "%!") {
				t.Errorf("%+v", v)
			}
		}
	})
}

var update = flag.Bool("update", false, "write the rules into docs/promises.md")

func TestRulesAreDocumented(t *testing.T) {
	table := "\n| property | rule | promise |\n|---|---|---|\n"
	names := map[string]bool{}
	for _, r := range Rules() {
		table += fmt.Sprintf("| %s | `%v` | %s |\n", r.Property(), r, r.Promise())
		if names[r.String()] {
			t.Errorf("two rules are called %v", r)
		}
		names[r.String()] = true
	}
	const command = "go test ./internal/verify -run TestRulesAreDocumented -update"
	doctest.Generated(t, "../../docs/promises.md", command, table+"\n", *update)
}

// BenchmarkChecker checks a run in which five processors deliver messages of all of
// them. After every 100,000 messages the configuration changes, and 1,000 are delivered
// in the transitional one. An operation is one event.
func BenchmarkChecker(b *testing.B) {
	const processors = 5
	b.ReportAllocs()
	for done := 0; done < b.N; {
		c := New(Options{})
		flood(b, c, processors, min(max(b.N-done, 1000), 10_000_000)/(processors+1))
		done += c.Summary().Events
		if v := c.Finish(); len(v) > 0 {
			b.Fatal(describe(v[:1]))
		}
	}
}

func flood(tb testing.TB, c *Checker, processors, messages int) {
	add := func(e trace.Event) {
		if err := c.Add(&e); err != nil {
			tb.Fatal(err)
		}
	}
	who := func(i int) trace.Processor { return trace.Processor{ID: uint32(i + 1), Incarnation: 1} }
	var members []uint32
	for i := range processors {
		members = append(members, uint32(i+1))
	}
	config := trace.Config{Epoch: 1, Rep: 1}
	for i := range processors {
		add(trace.Event{Who: who(i), Kind: trace.Start})
		add(trace.Event{Who: who(i), Kind: trace.Change, View: trace.Regular, Config: config, Members: members, Joined: members})
	}
	message := func(n int) trace.Message {
		return trace.Message{Sender: who(n % processors), Number: uint64(n/processors) + 1}
	}
	sent := 0
	for n := range messages {
		ahead := n // messages that are sent so far
		if n%100_000 == 99_000 {
			ahead += 1000
		}
		for ; sent <= ahead; sent++ {
			add(trace.Event{Who: message(sent).Sender, Kind: trace.Send, Message: message(sent), Guarantee: trace.Agreed})
		}
		next := trace.Config{Epoch: config.Epoch + 1, Rep: 1}
		for i := range processors {
			if n%100_000 == 99_001 {
				add(trace.Event{Who: who(i), Kind: trace.Change, View: trace.Transitional, Config: next, From: config, Members: members})
			}
			add(trace.Event{Who: who(i), Kind: trace.Deliver, Message: message(n), Guarantee: trace.Agreed, Config: config})
			if n%100_000 == 99_999 {
				add(trace.Event{Who: who(i), Kind: trace.Change, View: trace.Regular, Config: next, From: config, Members: members})
			}
		}
		if n%100_000 == 99_999 {
			config = next
		}
	}
}

// BenchmarkWorld checks one small random world.
func BenchmarkWorld(b *testing.B) {
	var scripts []*script
	for i := range uint64(200) {
		w := newWorld(i, "")
		w.run(50 + w.rng.IntN(1000))
		scripts = append(scripts, w.script())
	}
	rng := rand.New(rand.NewPCG(1, 1))
	b.ReportAllocs()
	for b.Loop() {
		s := scripts[rng.IntN(len(scripts))]
		c := New(Options{})
		for i := range s.events {
			for j := range s.events[i] {
				if err := c.Add(&s.events[i][j]); err != nil {
					b.Fatal(err)
				}
			}
		}
		c.Finish()
	}
}
