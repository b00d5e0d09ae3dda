package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/bench"
	"stampede/internal/diagnose/fabric"
	"stampede/internal/keyfile"
	"stampede/internal/text/printable"
)

// benchFlags are the flags of the verb bench.
type benchFlags struct {
	request  bench.Request
	machines bench.Machines
	fabric   bench.Fabric
	outputs  bench.Outputs
	gate     bench.Gate
	wide     bool
	key      string // path of the file with the encryption key, from --key; "" if the flag is not given
}

func benchVerb() *cobra.Command {
	f := &benchFlags{request: bench.Request{Base: bench.Default()}}
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure speed, and check that the order is right",
		Long: `Start several processors, each a process of its own, let them multicast to one
another, and check that all have delivered the same messages in the same order.

Without --size, --rate, --echo, --kill, --join, --stream and --in-flight, bench
runs the suite quick: floods of several message sizes, latency at two rates, and
a round trip. --size runs one flood of that size. --rate runs every sender at so
many messages a second. --suite runs other suites; --suite list shows them.

--size and --rate take lists, such as --rate 1000,2000,4000. --suite load raises
the rate until it is not reached. Both end with the highest rate whose p99 stayed
below --p99. --against compares with the --json of an earlier bench; give both
--repeat 10.

--echo times round trips: host 2 answers each message of host 1. With --via poll,
the hosts spin, each on a core of its own. With --echo, the engine roundtrip is
bare UDP. --suite echo compares the two in 14 rounds, in about two minutes.

--engine compares with other systems on the same machine: raw is the sockets
alone, without order or repair; roundtrip is the same with one message at a time;
corosync-udp and corosync-knet are Debian's Corosync, which needs --lab or --on;
stampede-cpg is the program that measures Corosync, on Stampede's libcpg.
replica is a replicated service (evs/replica); raft and etcd are others, and
also need --lab or --on.
With --repeat, all runs are repeated in turn, and the medians are shown.

With --via daemon, every host runs a daemon, and --clients programs use its
processor. With --via libevs, these programs are written in C, which needs gcc.

With --on, each host is a machine of its own. Bench reaches it by ssh, in an
allocation of Slurm by srun, or as --launch says, and copies this program there.

With --fabric, bench tests the network between the hosts instead, as stampede
network does.

Without --lab and --on, bench uses the loopback interface only, and needs no
special rights.

If the order was wrong, a message was lost or delivered twice, or a host died, the
run has no figures, and the exit status is 1. Failures of Corosync, Raft and etcd
do not change the exit status, nor does a rate that was not reached. With
--against, it is also 1 for a regression, or if nothing could be compared.`,
		Example: `  stampede bench
  stampede bench --size 1350 --hosts 2 --duration 10s
  stampede bench --echo --via poll --engine stampede,roundtrip
  stampede bench --on 'node[1-16]'
  stampede bench --suite load --p99 5ms --report load.html
  stampede bench --lab --engine stampede,raw,corosync-knet --repeat 3`,
		Args: benchArguments,
		RunE: f.run,
	}
	f.define(c.Flags())
	return c
}

// benchArguments refuses arguments, one of which may have been meant for --long.
func benchArguments(c *cobra.Command, arg []string) error {
	if len(arg) > 0 && c.Flags().Changed("long") {
		return fmt.Errorf("unexpected argument %q: a duration follows --long with =, as in --long=20m", arg[0])
	}
	return arguments(0, 0)(c, arg)
}

// benchWorker is the verb by which bench starts this program as one of its workers, benchAgent that by
// which it reaches other machines.
const (
	benchWorker = "bench-worker"
	benchAgent  = "bench-agent"
)

func benchAgentVerb() *cobra.Command {
	return &cobra.Command{
		Use:    benchAgent,
		Short:  "Start processes of a bench on this machine",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			endInOrder(c)
			return bench.Attend(c.Context(), os.Stdin, os.Stdout, version())
		},
	}
}

func benchWorkerVerb() *cobra.Command {
	return &cobra.Command{
		Use:    benchWorker,
		Short:  "Be one process of a bench",
		Hidden: true,
		Args:   arguments(0, 1),
		RunE: func(c *cobra.Command, arg []string) error {
			if len(arg) > 0 {
				return fabric.Work(c.Context(), os.Stdin, os.Stdout)
			}
			return bench.Work(c.Context(), standardInput(os.Stdin), os.Stdout)
		},
	}
}

func (f *benchFlags) define(flags *pflag.FlagSet) {
	q, s, o := &f.request, &f.request.Base, &f.outputs
	flags.SortFlags = false
	flags.StringSliceVar(&q.Suites, "suite", nil, "what to run, one or more of "+suiteWords()+"; list shows what they contain")
	flags.BoolVar(&q.Smoke, "smoke", false, "only a few very short runs, to see that everything works here")
	flags.StringSliceVar(&q.Engines, "engine", []string{s.Engine}, "what to measure, one or more of "+bench.EngineWords)
	flags.IntVar(&q.Repeat, "repeat", 1, fmt.Sprintf("how often to run everything, 1 to %d times", bench.MaxRepeat))
	s.Senders = 0 // all
	s.Flags(flags)
	takeList(flags.Lookup("size"), &s.Size, &q.Sizes)
	takeList(flags.Lookup("rate"), &s.Rate, &q.Rates)
	flags.DurationVar(&q.Bound, "p99", bench.DefaultBound, "with --suite load or several rates: the bound for the p99")
	flags.StringVar(&f.key, "key", "", "encrypt with the first key in this file; implies --seal on (default a new key)")
	f.machines.Flags(flags)
	f.fabric.Flags(flags)
	flags.Lookup("against").Usage = "compare with the --json of an earlier bench, or of a test with --fabric"
	flags.Float64Var(&f.gate.Tolerance, "tolerance", 20, "with --against: percent by which a run may be slower")
	flags.BoolVar(&f.wide, "wide", false, "print all figures, in lines of up to 170 characters; implied by --record")
	flags.StringVar(&o.JSON, "json", "", "write the results to this file; - means standard output, and moves the table to standard error")
	flags.StringVar(&o.Report, "report", "", "write the results to this file as a page with charts (HTML)")
	flags.StringVar(&o.CSV, "csv", "", "write a line for each run to this file, for spreadsheets")
	flags.StringVar(&o.Benchstat, "benchstat", "", "write the results to this file in the format of benchstat")
	flags.StringVar(&o.Hdr, "hdr", "", "write the latency percentiles of every run into this directory (HdrHistogram's .hgrm)")
	flags.StringVar(&o.Record, "record", "", "keep everything, with a description of the machine, in a new directory below this one")
}

// numberList is the value of a flag that takes numbers with commas between them.
type numberList[T any] struct {
	pflag.Value // parses one number into *last
	last        *T
	all         *[]T
}

// takeList lets the flag for *last take a list, which it stores in *all.
func takeList[T any](f *pflag.Flag, last *T, all *[]T) {
	f.Value, f.Usage = numberList[T]{spelled{Value: f.Value}, last, all}, "one or more: "+f.Usage
}

func (l numberList[T]) Type() string { return "numbers" }

func (l numberList[T]) Set(text string) error {
	*l.all = nil
	for i, word := range strings.Split(text, ",") {
		if i > 0 && len(word) == 3 && word[0] == '0' && word[1] != '.' {
			return errors.New("a comma separates the values of a list: write thousands without one")
		}
		if err := l.Value.Set(strings.TrimSpace(word)); err != nil {
			return err
		}
		*l.all = append(*l.all, *l.last)
	}
	return nil
}

// listSuites is what --suite takes instead of a name.
const listSuites = "list"

func suiteWords() string {
	var names []string
	for _, s := range bench.Suites {
		names = append(names, s.Name)
	}
	return strings.Join(append(names, bench.AllSuites), "|")
}

func writeSuites(w io.Writer) {
	var entries []entry
	for _, s := range bench.Suites {
		entries = append(entries, entry{s.Name, s.About})
		for _, line := range s.Lines {
			entries = append(entries, entry{"", line})
		}
	}
	writeEntries(w, append(entries, entry{bench.AllSuites, "all of them but " + bench.Suites[0].Name + " and those that repeat others or need --lab"}))
	fmt.Fprintln(w, "\nA line is all combinations of its values; the rest is as the other flags say.")
}

func (f *benchFlags) run(c *cobra.Command, _ []string) error {
	if len(f.request.Suites) == 1 && f.request.Suites[0] == listSuites {
		writeSuites(c.OutOrStdout())
		return nil
	}
	endInOrder(c)
	if f.fabric.Fabric {
		return f.testFabric(c)
	}
	plan, err := f.plan(c.Context(), c.Flags())
	if err != nil {
		return badUsage(fmt.Errorf("bench: --%w", err)) // errors begin with the name of a flag
	}
	results, err := bench.Run(c.Context(), f.options(c, plan, benchWorker))
	for i := range results {
		if results[i].Wrong() != nil && !results[i].Peer() {
			return errors.Join(err, errors.New("not all runs were right: see above"))
		}
	}
	return cmp.Or(err, context.Cause(c.Context())) // the table may not have been written
}

func (f *benchFlags) options(c *cobra.Command, plan *bench.Plan, worker ...string) bench.Options {
	self, err := os.Executable()
	if err != nil {
		self = os.Args[0]
	}
	o := bench.Options{
		Plan: plan, Outputs: f.outputs, Worker: append([]string{self}, worker...), Version: version(), KeyFile: f.key,
		Machines: &f.machines, Agent: []string{benchAgent},
		Table: c.OutOrStdout(), Progress: printable.Raw(c.ErrOrStderr()), Live: printable.IsTerminal(os.Stderr),
		Wide: f.wide || f.outputs.Record != "",
	}
	if f.fabric.Against != "" {
		o.Gate = &f.gate
	}
	if f.outputs.JSON == "-" {
		o.Table = c.ErrOrStderr()
	}
	return o
}

// testFabric tests the network in place of a suite.
func (f *benchFlags) testFabric(c *cobra.Command) error {
	var err error
	c.Flags().Visit(func(flag *pflag.Flag) {
		if !slices.Contains(bench.FabricFlags, flag.Name) {
			err = fmt.Errorf("%s with --fabric: it tests the network, not Stampede", flag.Name)
		}
	})
	if err != nil {
		return badUsage(fmt.Errorf("bench: --%w", err))
	}
	return f.testNetwork(c)
}

// plan validates the flags, and returns the runs that they ask for.
func (f *benchFlags) plan(ctx context.Context, flags *pflag.FlagSet) (*bench.Plan, error) {
	q, s := &f.request, &f.request.Base
	load := slices.ContainsFunc(q.Suites, func(name string) bool { return strings.EqualFold(name, "load") })
	switch {
	case q.Bound <= 0:
		return nil, fmt.Errorf("p99 %v is not positive", q.Bound)
	case flags.Changed("p99") && !load && len(q.Rates) < 2:
		return nil, errors.New("p99 without --suite load or a list for --rate")
	case load && slices.Contains(q.Rates, 0):
		return nil, errors.New("rate 0 with suite load: it is the rate of the first run")
	case flags.Changed("senders") && s.Senders == 0:
		return nil, errors.New("senders 0: at least one must send")
	case q.Smoke && (flags.Changed("duration") || flags.Changed("warmup")):
		return nil, errors.New("smoke with --duration or --warmup: its runs have their own")
	case s.Echo && (flags.Changed("hosts") && s.Hosts != 2 || flags.Changed("senders") && s.Senders > 2):
		return nil, errors.New("echo with more or fewer than two hosts: one asks, and one answers")
	case flags.Changed("suite") && len(q.Suites) == 0:
		return nil, errors.New("suite: none is named")
	}
	err := errors.Join(needs(flags, "fabric", "long", "limits"), f.readMachines(ctx, flags), f.readGate(ctx, flags))
	if err != nil {
		return nil, err
	}
	if flags.Changed("key") {
		if _, err := keyfile.Read(f.key); err != nil {
			return nil, fmt.Errorf("key: %w", err)
		}
		if flags.Changed("seal") && s.Seal == "off" {
			return nil, errors.New("key with --seal off: nothing would be encrypted")
		}
		s.Seal = "on"
	}
	if !flags.Changed("seed") {
		s.Seed = rand.Uint64()
	}
	f.setEchoDefaults(flags)
	if load && len(q.Suites) == 1 && !flags.Changed("duration") { // a sweep has about fifteen runs
		s.Duration = time.Second
	}
	if len(q.Suites) == 0 && !s.Echo && !slices.ContainsFunc([]string{"size", "rate", "kill", "pause", "join", "stream", "in-flight"}, flags.Changed) {
		q.Suites = []string{bench.Suites[0].Name}
	}
	q.Given = func(flag string) bool { return flags.Changed("suite") && flags.Changed(flag) }
	return q.Plan()
}

// setEchoDefaults sets the flags that have other defaults for round trips. The speed of a machine drifts within seconds,
// so the suite compares runs in many short rounds.
func (f *benchFlags) setEchoDefaults(flags *pflag.FlagSet) {
	q, s := &f.request, &f.request.Base
	if s.Echo && !flags.Changed("rate") {
		s.Rate = 1000
	}
	if len(q.Suites) != 1 || !strings.EqualFold(q.Suites[0], "echo") {
		return
	}
	s.Hosts = 2
	if !flags.Changed("repeat") && !q.Smoke {
		q.Repeat = 14
	}
	if !flags.Changed("warmup") {
		s.Warmup = 100 * time.Millisecond
	}
	if !flags.Changed("duration") {
		s.Duration = 400 * time.Millisecond
	}
}

// readGate reads the earlier results, before --json may replace them.
func (f *benchFlags) readGate(ctx context.Context, flags *pflag.FlagSet) error {
	if !flags.Changed("against") {
		return needs(flags, "against", "tolerance")
	}
	if !(f.gate.Tolerance >= 0) {
		return fmt.Errorf("tolerance %g is not a percentage of 0 or more", f.gate.Tolerance)
	}
	if err := f.gate.Read(ctx, f.fabric.Against); err != nil {
		return fmt.Errorf("against: %w", err)
	}
	return nil
}

// readMachines reads the flags that say where the hosts are. By default each machine is one host.
func (f *benchFlags) readMachines(ctx context.Context, flags *pflag.FlagSet) (err error) {
	if !flags.Changed("on") {
		return needs(flags, "on", "launch", "program", "network")
	}
	s := &f.request.Base
	if s.Machines, err = f.machines.ReadContext(ctx); err == nil && !flags.Changed("hosts") {
		s.Hosts = s.Machines
	}
	return err
}

// needs returns an error if one of the named flags was given. They have no meaning without the flag other, which is not set.
func needs(flags *pflag.FlagSet, other string, names ...string) error {
	for _, name := range names {
		if flags.Changed(name) {
			return fmt.Errorf("%s without --%s", name, other)
		}
	}
	return nil
}
