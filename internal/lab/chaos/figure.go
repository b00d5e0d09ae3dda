package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"stampede/internal/text/table"
)

// Figure is a run that measures what a change of the configuration costs.
type Figure struct {
	name    string
	measure func(*measurement, context.Context) error
	// Defaults of the options:
	hosts  []int // default cluster sizes; the measurement is run once for each
	times  int
	rate   float64
	detect time.Duration
}

var figures = []Figure{
	// Kill the sequencer and others in turn. How long is nothing delivered at the survivors?
	{"failover", (*measurement).failover, []int{5}, 20, 200, 0},
	// Start all processors at once. How long does it take until they are in one configuration?
	{"coldstart", (*measurement).coldStart, []int{3, 8}, 10, 200, 0},
	// Kill a processor under full load and start it again. How long does each change keep the
	// others from delivering anything, and how many messages are outstanding then? Some 10,000
	// are sent between a processor's death and its detection, and the window does not fill.
	{"change", (*measurement).change, []int{4}, 10, 25_000, 200 * time.Millisecond},
	// Change the key of daemons under load. How long is nothing delivered meanwhile?
	{"keys", (*measurement).keys, []int{3}, 20, 25_000, 0},
}

func (f Figure) String() string { return f.name }

// FigureWords returns the words of all figures, as a flag's description has them.
func FigureWords() string { return words(figures) }

// ParseFigure returns the figure with that word.
func ParseFigure(word string) (Figure, error) { return parse(figures, word) }

// Runs returns the options of the runs that make up a figure: o, with the figure's defaults
// for Hosts, Rate, Detect and Times where these are 0.
func (f Figure) Runs(o Options) (runs []Options) {
	if o.Hosts != 0 {
		f.hosts = []int{o.Hosts}
	}
	for _, o.Hosts = range f.hosts {
		o.Rate, o.Detect, o.Times = cmp.Or(o.Rate, f.rate), cmp.Or(o.Detect, f.detect), cmp.Or(o.Times, f.times)
		runs = append(runs, o)
	}
	return runs
}

// measurement is a run of a figure.
type measurement struct {
	o     Options
	dir   string
	runs  int
	table table.Table
}

// Measure measures a figure and writes a table for each of its Runs, which Validate must
// have accepted. Faults, Duration and Rest are not used. The traces are judged as those of
// Run are.
func Measure(ctx context.Context, f Figure, runs []Options, w io.Writer) error {
	return inDirectory(&runs[0], func(dir string) error {
		m := &measurement{dir: dir}
		for _, m.o = range runs {
			m.table = table.Table{}
			wrong := f.measure(m, ctx)
			if _, err := fmt.Fprint(w, &m.table); wrong != nil || err != nil {
				return errors.Join(wrong, err)
			}
		}
		return nil
	})
}

// on runs f with a cluster, makes it leave, and reads and judges the traces. It returns
// what was read even if promises were not kept.
func (m *measurement) on(ctx context.Context, o Options, f func(*cluster) error) (all []history, err error) {
	m.runs++
	dir := filepath.Join(m.dir, fmt.Sprint("run", m.runs))
	if err := os.Mkdir(dir, 0o777); err != nil {
		return nil, err
	}
	err = onCluster(ctx, &o, dir, func(c *cluster) (err error) {
		if err = f(c); ctx.Err() != nil {
			return err
		}
		if err = errors.Join(err, c.stop()); err == nil {
			all, _, err = c.judge(ctx)
		}
		return err
	})
	return all, err
}

// settle waits until the cluster is together, and a little longer.
func (c *cluster) settle(ctx context.Context) error {
	if err := c.awaitOneConfiguration(ctx); err != nil {
		return err
	}
	return c.wait(ctx, time.Now().Add(300*time.Millisecond))
}

// startAndSettle starts the processors that do not run.
func (c *cluster) startAndSettle(ctx context.Context) error {
	if err := c.startAll(); err != nil {
		return err
	}
	return c.settle(ctx)
}

// during runs f and returns the time from its beginning until the cluster has settled.
func (c *cluster) during(ctx context.Context, f func() error) (w window, err error) {
	w.from = wallClock()
	if err = f(); err == nil {
		err = c.settle(ctx)
	}
	w.to = wallClock()
	return w, err
}

func (m *measurement) failover(ctx context.Context) error {
	detects := []time.Duration{m.o.Detect}
	if m.o.Detect == 0 {
		detects = append(detects, 50*time.Millisecond) // for a network that loses next to nothing
	}
	m.table.Row("detect", "killed", "times", "changes", "longest silence")
	var wrong error
	for _, detect := range detects {
		o := m.o
		o.Detect = detect
		var kills [2][]window // time windows around the kills: index 0 for kills of the sequencer, 1 for kills of other processors
		all, err := m.on(ctx, o, func(c *cluster) error {
			chance := rand.New(rand.NewPCG(o.Seed, 1))
			for n := range 2 * m.o.Times {
				if err := c.startAndSettle(ctx); err != nil {
					return err
				}
				id, err := c.sequencer(ctx)
				if err != nil {
					return err
				}
				if n%2 == 1 {
					id = 1 + (id+chance.IntN(o.Hosts-1))%o.Hosts // any other
				}
				fmt.Fprintf(o.Out, "%d of %d: kill host %d\n", n+1, 2*m.o.Times, id)
				w, err := c.during(ctx, func() error { return c.kill(c.hosts[id]) })
				if err != nil {
					return err
				}
				kills[n%2] = append(kills[n%2], w)
			}
			return nil
		})
		if all == nil {
			return err
		}
		wrong = errors.Join(wrong, err)
		text := "default"
		if detect > 0 {
			text = detect.String()
		}
		for i, who := range []string{"the sequencer", "another"} {
			var s durations
			changes := 0
			for _, w := range kills[i] {
				s.add(silences(all, w))
				changes += changesDuring(all, w)
			}
			m.table.Row(text, who, len(s), changes, s)
		}
	}
	return wrong
}

func (m *measurement) coldStart(ctx context.Context) error {
	var began []int64
	all, err := m.on(ctx, m.o, func(c *cluster) error {
		for n := range m.o.Times {
			fmt.Fprintf(c.o.Out, "%d of %d: start %d processors\n", n+1, m.o.Times, c.o.Hosts)
			began = append(began, wallClock())
			if err := c.startAll(); err != nil {
				return err
			}
			if err := errors.Join(c.awaitOneConfiguration(ctx), c.stop()); err != nil {
				return err
			}
		}
		return nil
	})
	if all == nil {
		return err
	}
	var took durations
	configurations := 0
	for n := range began {
		formed, most := commonAfter(all, n)
		took = append(took, time.Duration(formed-began[n]))
		configurations = max(configurations, most)
	}
	m.table.Row("processors", "times", "from the start of the first process", "configurations on the way")
	m.table.Row(m.o.Hosts, m.o.Times, took, fmt.Sprint("at most ", configurations))
	return err
}

// commonAfter returns, for one life of all hosts, when the last host entered a
// configuration of all, and the largest number of configurations that a host entered until
// then.
func commonAfter(all []history, life int) (formed int64, most int) {
	for i := range all {
		entered := 0
		for _, c := range all[i].lives[life].changes {
			if c.transitional {
				continue
			}
			entered++
			if len(c.members) == len(all) {
				formed = max(formed, c.at)
				break
			}
		}
		most = max(most, entered)
	}
	return formed, most
}

// change measures what it costs the others that the last host's processor is killed,
// and that it joins them.
//
// Safe messages are outstanding until every member is known to have them: while one
// member is silent, these are all that were sent. Unordered ones wait for nothing but the
// change itself: the time without any delivery is what it costs, without the time until
// the death was detected.
func (m *measurement) change(ctx context.Context) error {
	m.o.Guarantee = cmp.Or(m.o.Guarantee, "unordered,safe,safe,safe")
	var kills, joins []window
	all, err := m.on(ctx, m.o, func(c *cluster) error {
		h := c.hosts[c.o.Hosts]
		if err := c.startAndSettle(ctx); err != nil {
			return err
		}
		for n := range m.o.Times {
			fmt.Fprintf(c.o.Out, "%d of %d: kill host %d and start it again\n", n+1, m.o.Times, h.id)
			killed, err := c.during(ctx, func() error { return c.kill(h) })
			if err != nil {
				return err
			}
			joined, err := c.during(ctx, func() error { return c.start(h) })
			if err != nil {
				return err
			}
			kills, joins = append(kills, killed), append(joins, joined)
		}
		return nil
	})
	if all == nil {
		return err
	}
	m.table.Row("change", "others", "messages/s of each", "times", "no delivery at all", "outstanding when that began")
	for i, windows := range [][]window{kills, joins} {
		var silent durations
		var waiting []int
		for _, w := range windows {
			s, n := costliest(all, w)
			silent, waiting = append(silent, s), append(waiting, n)
		}
		slices.Sort(waiting)
		m.table.Row([]string{"a member is killed", "a processor joins"}[i],
			m.o.Hosts-1, m.o.Rate, m.o.Times, silent, fmt.Sprintf("p50 %d, max %d", waiting[(len(waiting)-1)/2], waiting[len(waiting)-1]))
	}
	return err
}

// costliest returns the longest time without any delivery around a change of the
// configuration in a window, at any host that took part. outstanding is the number of
// messages that such hosts had sent when it began and that were not delivered there.
func costliest(all []history, w window) (silent time.Duration, outstanding int) {
	const around = int64(150 * time.Millisecond)
	var members []uint32
	var lives []*life
	for i := range all {
		if l := all[i].lifeDuring(w); l != nil {
			members, lives = append(members, uint32(all[i].host)), append(lives, l)
		}
	}
	for _, l := range lives {
		var part window // time span from shortly before the first configuration change to shortly after the last
		for _, c := range l.changes {
			if c.at < w.from || c.at > w.to {
				continue
			}
			if part.from == 0 {
				part.from = max(w.from, c.at-around)
			}
			part.to = min(w.to, c.at+around)
		}
		last, began, _ := longest(l.all, part)
		if last <= silent {
			continue
		}
		silent, outstanding = last, 0
		for _, other := range lives {
			outstanding += countUntil(other.sent, began)
		}
		for _, sender := range l.senders[:countUntil(l.delivered, began)] {
			if slices.Contains(members, sender) {
				outstanding--
			}
		}
	}
	return silent, outstanding
}

// countUntil returns the number of times that are not after t.
func countUntil(times []int64, t int64) int {
	n, _ := slices.BinarySearch(times, t+1)
	return n
}
