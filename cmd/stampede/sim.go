package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/internal/files/input"
	"stampede/internal/files/outfile"
	"stampede/internal/sim"
	"stampede/internal/verify/trace"
	"stampede/wire"
)

// simFlags are the flags of sim.
type simFlags struct {
	search     sim.Search
	hosts      []int
	verbose    bool
	watch      bool
	print      bool
	rewrite    bool
	shrinkRuns int
	dir        string
	throughput throughputFlags
}

func simVerb() *cobra.Command {
	f := &simFlags{}
	c := &cobra.Command{
		Use:   "sim [flags] [FILE...]",
		Short: "Test the protocol in simulated worlds with faults",
		Long: `Without files, run random worlds: whole processors on a simulated network, with
crashes, partitions, pauses and lost datagrams. When the faults end, check every
promise. A seed always gives the same world. If a world fails, write its script, a
shorter script that fails in the same way, and its trace for stampede verify
--exact, and stop.

With files, run the scripts in them.

With --throughput, compute how many messages a cluster delivers.
Each simulated host is busy for the time that each step took when it was measured,
its link has a limited rate, and senders always have messages to send unless they
have a --rate.

The exit status is 1 if a world failed.`,
		Example: `  stampede sim --seeds 10000
  stampede sim --seeds 1 --seed 4711 --verbose
  stampede sim --link-faults --seeds 20000
  stampede sim internal/sim/scenarios/*.sim
  stampede sim --throughput --hosts 3,10
  stampede sim --throughput --hosts 64 --rate 0 --crash`,
		RunE: f.run,
	}
	flags := c.Flags()
	flags.SortFlags = false
	flags.IntVar(&f.search.Seeds, "seeds", 1000, "number of random worlds")
	flags.Uint64Var(&f.search.First, "seed", 0, "seed of the first world (default random)")
	flags.IntSliceVar(&f.hosts, "hosts", nil, "number of processors (default 1 to 9, depending on the seed)")
	flags.BoolVar(&f.search.Shape.Long, "long", false, "large worlds with 10 to 100 processors")
	flags.BoolVar(&f.search.Shape.Calm, "calm", false, "worlds without crashes and partitions")
	flags.IntVar(&f.search.Shape.Lies, "lies", 20, "percentage of the worlds in which a processor lies; with --calm and 100, nothing else happens")
	flags.IntVar(&f.search.Shape.Attacks, "attacks", 20, "percentage of the worlds in which somebody outside the cluster replays and forges datagrams")
	flags.IntVar(&f.search.Shape.Loaded, "loaded", 10, "percentage of the worlds with default settings, limited ports and a steady load or a flood; they check speed, too")
	flags.IntVar(&f.search.Shape.Fenced, "fenced", 10, "percentage of the worlds whose processors run as with --corosync-conf; they check that the losing side learns it in time")
	flags.BoolVar(&f.search.Shape.Replicas, "replicas", false, "also run the replicas of a service, and check its answers")
	flags.IntVar(&f.search.Shape.Links, "links", 0, "number of networks (default 1, and 2 or 3 with --link-faults)")
	flags.BoolVar(&f.search.Shape.LinkFaults, "link-faults", false, "worlds in which networks fail, but never all of a pair of processors: that must cause no configuration event")
	flags.IntVar(&f.search.Workers, "workers", runtime.GOMAXPROCS(0), "number of worlds that run at the same time")
	flags.BoolVar(&f.search.All, "all", false, "run all worlds, and list those that failed at the end")
	flags.IntVar(&f.shrinkRuns, "shrink", 2000, "maximum number of runs to find a shorter script")
	flags.StringVar(&f.dir, "dir", ".", "directory for the files of a world that failed")
	flags.BoolVar(&f.rewrite, "rewrite", false, "replace the expectations in the files by what happened")
	flags.BoolVar(&f.print, "print", false, "print the scripts of the random worlds and do not run them")
	flags.BoolVarP(&f.verbose, "verbose", "v", false, "print what happens in the worlds of the files, or in the one of --seeds 1")
	flags.BoolVar(&f.watch, "watch", false, "the same, with every datagram")
	f.throughput.define(flags)
	return c
}

// check returns an error if the flags are impossible.
func (f *simFlags) check(flags *pflag.FlagSet, files int) error {
	if err := f.throughput.check(flags, files); err != nil || f.throughput.on {
		return err
	}
	switch {
	case len(f.hosts) > 1:
		return errors.New("--hosts takes several numbers only with --throughput")
	case len(f.hosts) == 1 && (f.hosts[0] < 1 || f.hosts[0] > 200):
		return fmt.Errorf("--hosts %d is not from 1 to 200", f.hosts[0])
	case flags.Changed("links") && (f.search.Shape.Links < 1 || f.search.Shape.Links > wire.MaxAddresses):
		return fmt.Errorf("--links %d is not from 1 to %d", f.search.Shape.Links, wire.MaxAddresses)
	case f.search.Shape.LinkFaults && f.search.Shape.Links == 1:
		return errors.New("--link-faults needs at least 2 links")
	case f.search.Seeds < 1 || f.search.Workers < 1:
		return errors.New("--seeds and --workers must be at least 1")
	}
	return nil
}

func (f *simFlags) run(c *cobra.Command, files []string) error {
	out := c.OutOrStdout()
	if err := f.check(c.Flags(), len(files)); err != nil {
		return badUsage(fmt.Errorf("sim: %w", err))
	}
	if len(f.hosts) == 1 {
		f.search.Shape.Hosts = f.hosts[0]
	}
	switch {
	case f.throughput.on:
		f.throughput.base.Links = f.search.Shape.Links
		return f.throughput.run(c, f.hosts, f.search.First)
	case len(files) > 0:
		return f.runFiles(c.Context(), out, files)
	}
	if !c.Flags().Changed("seed") {
		f.search.First = rand.Uint64N(1 << 32)
	}
	fmt.Fprintf(out, "first seed %d\n", f.search.First)
	if f.print {
		for i := 0; i < f.search.Seeds && c.Context().Err() == nil; i++ {
			fmt.Fprint(out, sim.Generate(f.search.First+uint64(i), f.search.Shape))
		}
		return context.Cause(c.Context())
	}
	if f.verbose && f.search.Seeds == 1 {
		return interruptibly(c.Context(), func() error { return f.runOne(out) })
	}
	began := time.Now()
	totals, failed := f.search.Run(c.Context())
	printTotals(out, &totals, time.Since(began))
	switch {
	case len(failed) == 0:
		return context.Cause(c.Context())
	case f.search.All:
		return listFailed(out, failed)
	}
	return interruptibly(c.Context(), func() error { return f.report(out, failed[0]) })
}

func (f *simFlags) options(out io.Writer) sim.Options {
	o := sim.Options{Rewrite: f.rewrite, Watch: f.watch}
	if f.verbose || f.watch {
		o.Log = func(line string) { fmt.Fprintln(out, line) }
	}
	return o
}

// runOne runs one random world and prints what happens.
func (f *simFlags) runOne(out io.Writer) error {
	seed := f.search.First
	s, err := sim.Parse(fmt.Sprintf("seed-%d", seed), sim.Generate(seed, f.search.Shape))
	if err != nil {
		return err
	}
	fmt.Fprint(out, s.Text())
	res := new(sim.Runner).Run(s, f.options(out))
	if res.Failure != nil {
		return f.report(out, &sim.FailedWorld{Seed: seed, Script: s, Failure: res.Failure})
	}
	fmt.Fprintf(out, "seed %d: every promise is kept: %d events checked in %v of simulated time\n", seed, res.Events, res.Virtual.Round(time.Millisecond))
	return nil
}

// runFiles runs the scripts in files.
func (f *simFlags) runFiles(ctx context.Context, out io.Writer, files []string) error {
	var r sim.Runner
	failed := 0
	for _, path := range files {
		text, err := input.TextFile(ctx, path, "script of sim", 16<<20)
		if err != nil {
			return fmt.Errorf("sim: %w", err)
		}
		s, err := sim.Parse(path, string(text))
		if err != nil {
			return fmt.Errorf("sim: %w", err)
		}
		var res sim.Result
		if err := interruptibly(ctx, func() error { res = r.Run(s, f.options(out)); return nil }); err != nil {
			return err
		}
		if f.rewrite {
			if err := os.WriteFile(path, []byte(strings.Join(res.Rewritten, "\n")+"\n"), 0o666); err != nil {
				return fmt.Errorf("sim: %w", err)
			}
		}
		if res.Failure != nil {
			failed++
			fmt.Fprintf(out, "%s:%d: %v\n", path, res.Failure.Line, res.Failure)
			continue
		}
		fmt.Fprintf(out, "%s: passed, %d events in %v\n", path, res.Events, res.Virtual.Round(time.Millisecond))
	}
	if failed > 0 {
		return fmt.Errorf("sim: %d of %d scripts failed", failed, len(files))
	}
	return nil
}

// report writes the files of a world that failed: its script, its trace, and a shorter
// script.
func (f *simFlags) report(out io.Writer, w *sim.FailedWorld) error {
	if w.Script == nil {
		return w
	}
	base := filepath.Join(f.dir, fmt.Sprintf("seed-%d", w.Seed))
	fmt.Fprintln(out, w)
	for _, suffix := range []string{".jsonl", ".small.sim"} { // they take long, and may not be written
		if _, err := outfile.Retire(base + suffix); err != nil {
			return errors.Join(w, err)
		}
	}
	if err := outfile.WriteFile(base+".sim", []byte(w.Script.Text())); err != nil {
		return errors.Join(w, err)
	}
	if err := writeTrace(base+".jsonl", w.Script); err != nil {
		return errors.Join(w, err)
	}
	fmt.Fprintf(out, "script %s.sim, trace %s.jsonl\n", base, base)
	small := sim.Shrink(new(sim.Runner), w.Script, w.Failure.Class, f.shrinkRuns)
	if err := outfile.WriteFile(base+".small.sim", []byte(small.Text())); err != nil {
		return errors.Join(w, err)
	}
	fmt.Fprintf(out, "shorter script %s.small.sim:\n%s", base, small.Text())
	if res := new(sim.Runner).Run(small, sim.Options{}); res.Failure != nil {
		fmt.Fprintln(out, res.Failure)
	}
	return fmt.Errorf("sim: seed %d failed: %s", w.Seed, w.Failure.Class)
}

func writeTrace(path string, s *sim.Script) error {
	w, err := outfile.Create(path)
	if err != nil {
		return err
	}
	t := trace.NewWriter(w)
	new(sim.Runner).Run(s, sim.Options{Trace: func(e *trace.Event) { err = cmp.Or(err, t.Write(e)) }})
	return w.Commit(func(io.Writer) error { return errors.Join(err, t.Close()) }, true)
}

// listFailed prints the seeds of the worlds that failed, by the class of the failure.
func listFailed(out io.Writer, failed []*sim.FailedWorld) error {
	seeds := map[string][]uint64{}
	for _, w := range failed {
		seeds[w.Failure.Class] = append(seeds[w.Failure.Class], w.Seed)
	}
	for _, class := range slices.Sorted(maps.Keys(seeds)) {
		list := seeds[class]
		fmt.Fprintf(out, "%s: %d worlds, seeds %v\n", class, len(list), list[:min(len(list), 10)])
	}
	return fmt.Errorf("sim: %d worlds failed", len(failed))
}

func printTotals(out io.Writer, t *sim.Totals, took time.Duration) {
	fmt.Fprintf(out, "%d worlds in %v: %d events checked, %d datagrams, %v of simulated time; the slowest used %.0f %% of its time to converge\n",
		t.Worlds, took.Round(time.Millisecond), t.Events, t.Datagrams, t.Virtual.Round(time.Second), 100*t.Slowest)
	var counts []string
	for _, name := range slices.Sorted(maps.Keys(t.Coverage)) {
		c := t.Coverage[name]
		counts = append(counts, fmt.Sprintf("%s %d (%d)", strings.ReplaceAll(name, "_", " "), c.Worlds, c.Times))
	}
	fmt.Fprintf(out, "coverage, in worlds (times): %s\n", strings.Join(counts, ", "))
}
