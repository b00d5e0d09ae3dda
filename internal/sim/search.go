package sim

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"stampede/perf"
)

// Search runs random worlds and looks for ones that fail.
type Search struct {
	First   uint64 // first random seed to simulate; the others follow consecutively
	Seeds   int
	Shape   Shape
	Workers int  // number of simulations that run in parallel
	All     bool // whether to try all seeds instead of stopping at the first failure
}

// Totals adds up what worlds did.
type Totals struct {
	Worlds    int
	Events    int // number of trace events that were checked
	Datagrams int
	Virtual   time.Duration
	Slowest   float64          // largest fraction of its time limit that any simulation needed to recover after its faults
	Coverage  map[string]Count // how often each situation occurred, by the snake_case name of its field in the type Coverage
}

// Count tells how often something happened.
type Count struct {
	Worlds int    // number of simulated runs in which the situation occurred
	Times  uint64 // number of times that the situation occurred, in all simulated runs together
}

// FailedWorld is a random world that failed.
type FailedWorld struct {
	Seed    uint64
	Script  *Script
	Failure *Failure
}

func (f *FailedWorld) Error() string { return fmt.Sprintf("seed %d: %v", f.Seed, f.Failure) }

func (t *Totals) add(r *Result) {
	t.Worlds++
	t.Events += r.Events
	t.Datagrams += r.Datagrams
	t.Virtual += r.Virtual
	if r.Bound > 0 {
		t.Slowest = max(t.Slowest, float64(r.Convergence)/float64(r.Bound))
	}
	perf.Each(r.Coverage, t.count)
	for reason, lives := range r.Coverage.Waits {
		t.count("waits_for_"+reason, lives)
	}
}

// count adds how often a situation has occurred in one world.
func (t *Totals) count(name string, times uint64) {
	c := t.Coverage[name]
	c.Times += times
	if times > 0 {
		c.Worlds++
	}
	t.Coverage[name] = c
}

// Run runs the worlds until all are done or ctx ends. It returns those that failed, sorted by seed.
// Unless All is set, the first of them is the failure with the lowest seed, whatever
// the number of workers.
func (s *Search) Run(ctx context.Context) (Totals, []*FailedWorld) {
	var (
		mu     sync.Mutex // guards the totals, the failures and the range of seeds, which the workers share
		wait   sync.WaitGroup
		totals = Totals{Coverage: map[string]Count{}}
		failed []*FailedWorld
		next   = s.First
		end    = s.First + uint64(s.Seeds)
	)
	for range max(s.Workers, 1) {
		wait.Go(func() {
			var r Runner
			mu.Lock()
			defer mu.Unlock()
			for next < end && ctx.Err() == nil {
				seed := next
				next++
				mu.Unlock()
				script, res := s.runSeed(ctx, &r, seed)
				mu.Lock()
				totals.add(&res)
				if res.Failure != nil && res.Failure.Class != interrupted {
					failed = append(failed, &FailedWorld{seed, script, res.Failure})
					if !s.All {
						end = min(end, seed)
					}
				}
			}
		})
	}
	wait.Wait()
	slices.SortFunc(failed, func(a, b *FailedWorld) int { return cmp.Compare(a.Seed, b.Seed) })
	return totals, failed
}

func (s *Search) runSeed(ctx context.Context, r *Runner, seed uint64) (*Script, Result) {
	script, err := Parse(fmt.Sprintf("seed-%d", seed), Generate(seed, s.Shape))
	if err != nil {
		return nil, Result{Failure: &Failure{Class: "script", Text: err.Error()}}
	}
	return script, r.Run(script, Options{Context: ctx})
}

// Shrink looks for a shorter script that fails in the same way: with fewer lines
// (delta debugging: Zeller, Hildebrandt, "Simplifying and Isolating
// Failure-Inducing Input", IEEE TSE 2002), fewer processors, and fewer and smaller
// messages. It runs at most runs worlds and returns the shortest script that it found.
func Shrink(r *Runner, s *Script, class string, runs int) *Script {
	k := shrinker{r: r, class: class, runs: runs, best: s}
	for before := ""; before != k.best.Text() && k.runs > 0; {
		before = k.best.Text()
		k.removeLines()
		k.removeProcessors()
		k.reduceTraffic()
	}
	return k.best
}

type shrinker struct {
	r     *Runner
	class string
	runs  int // number of simulations that may still be run to shorten the failing script
	best  *Script
}

// try keeps a script if it fails in the same way.
func (k *shrinker) try(lines []string) bool {
	if k.runs <= 0 {
		return false
	}
	s, err := Parse(k.best.Name, strings.Join(lines, "\n"))
	if err != nil {
		return false
	}
	k.runs--
	res := k.r.Run(s, Options{})
	if res.Failure == nil || res.Failure.Class != k.class {
		return false
	}
	k.best = s
	return true
}

// removeLines removes as many lines as possible: halves, quarters, …, single ones.
func (k *shrinker) removeLines() {
	for size := len(k.best.Lines) / 2; size >= 1 && k.runs > 0; size /= 2 {
		for at := 0; at < len(k.best.Lines); {
			lines := k.best.texts()
			if !k.try(slices.Delete(lines, at, min(at+size, len(lines)))) {
				at += size
			}
		}
	}
}

// removeProcessors removes one processor after the other, with the lines that name it.
func (k *shrinker) removeProcessors() {
	for _, id := range slices.Clone(k.best.Processors) {
		if k.runs <= 0 || len(k.best.Processors) == 1 {
			return
		}
		head := "processors"
		for _, other := range k.best.Processors {
			if other != id {
				head += fmt.Sprint(" ", other)
			}
		}
		lines := []string{head}
		for _, text := range k.best.texts() {
			text = withoutSide(text, fmt.Sprint(id))
			if _, err := Parse("", head+"\n"+text); err == nil && !strings.HasPrefix(text, "processors") {
				lines = append(lines, text)
			}
		}
		k.try(lines)
	}
}

// withoutSide removes a processor from the sides of a partition.
func withoutSide(text, id string) string {
	words := strings.Fields(text)
	if !slices.Contains(words, "partition") {
		return text
	}
	words = slices.DeleteFunc(words, func(w string) bool { return w == id })
	return strings.TrimSuffix(strings.ReplaceAll(strings.Join(words, " "), "| |", "|"), " |")
}

var (
	timesOption = regexp.MustCompile(`\btimes (\d+)`)
	sizeOption  = regexp.MustCompile(`\bsize \d+(\.\.\d+)?`)
)

// reduceTraffic halves the number of messages as often as possible, and makes them
// small.
func (k *shrinker) reduceTraffic() {
	for i := 0; i < len(k.best.Lines); i++ {
		for k.replace(i, timesOption, func(m []string) string {
			n, _ := strconv.Atoi(m[1])
			return fmt.Sprint("times ", max(n/2, 1))
		}) {
		}
		k.replace(i, sizeOption, func([]string) string { return "size 20" })
	}
}

// replace tries a script with a part of one line replaced.
func (k *shrinker) replace(i int, old *regexp.Regexp, by func([]string) string) bool {
	lines := k.best.texts()
	m := old.FindStringSubmatch(lines[i])
	if m == nil || m[0] == by(m) {
		return false
	}
	lines[i] = strings.Replace(lines[i], m[0], by(m), 1)
	return k.try(lines)
}
