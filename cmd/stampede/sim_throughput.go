package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/bench"
	"stampede/internal/files/input"
	"stampede/internal/sim/throughput"
	"stampede/internal/text/spelling"
	"stampede/internal/text/table"
)

// throughputFlags are the flags of sim --throughput.
type throughputFlags struct {
	on, calibrate, json, noTrains bool
	sizes                         []int
	senders                       []string
	link, costs                   string
	sharedCores, mtu, portBuffer  int

	base   throughput.Run // template for each simulated run, with the parameters that flags set directly
	jitter time.Duration
}

// These flags are valid only with --throughput, or only without it.
var (
	throughputOnly = []string{"senders", "size", "link", "port-buffer", "shared-cores", "no-trains", "mtu", "costs", "calibrate", "json",
		"rate", "crash", "acquainted", "slowdown", "jitter", "timed"}
	worldsOnly = []string{"seeds", "long", "loaded", "calm", "lies", "attacks", "replicas", "link-faults", "workers", "all", "shrink", "dir", "rewrite", "print", "verbose", "watch"}
)

func (f *throughputFlags) define(flags *pflag.FlagSet) {
	flags.BoolVar(&f.on, "throughput", false, "compute the throughput for each number of --hosts (default 1,2,4,8,16,32,64)")
	flags.StringSliceVar(&f.senders, "senders", []string{"3", "all"}, "number of hosts that send, or all")
	flags.IntSliceVar(&f.sizes, "size", []int{64, 1350, 8000}, "bytes of a message")
	flags.Float64Var(&f.base.Rate, "rate", 0, "messages/s of each sender, 0 for an idle cluster (default as many as possible)")
	flags.BoolVar(&f.base.Crash, "crash", false, "crash the sequencer at the end, and print how long the start and the crash took")
	flags.BoolVar(&f.base.Acquainted, "acquainted", false, "the hosts know each other when they start")
	flags.StringVar(&f.link, "link", "10G", "rate of each host's link in bits/s, such as 10G, or none for no limit")
	flags.IntVar(&f.portBuffer, "port-buffer", 0, "kB that may wait at each port of the switch (default no limit)")
	flags.IntVar(&f.sharedCores, "shared-cores", 0, "all hosts share this number of cores and a bridge, as in a lab (default one core and one link for each host)")
	flags.BoolVar(&f.noTrains, "no-trains", false, "hosts send and receive each datagram alone, as without UDP_SEGMENT and UDP_GRO")
	flags.IntVar(&f.mtu, "mtu", 1500, "bytes of an IP packet")
	flags.StringVar(&f.costs, "costs", "", "file with the time that each step takes (default the one of docs/performance.md)")
	flags.Float64Var(&f.base.Slowdown, "slowdown", 0, "each step takes this many times as long (default 1)")
	flags.DurationVar(&f.jitter, "jitter", 0, "timers fire up to this much late")
	flags.BoolVar(&f.base.Timed, "timed", false, "the protocol takes the processor time that it takes here, so results vary")
	flags.BoolVar(&f.calibrate, "calibrate", false, "measure the time that each step takes on this machine, and print such a file (needs root)")
	flags.BoolVar(&f.json, "json", false, "print the results as JSON")
}

// check rejects combinations of flags that make no sense.
func (f *throughputFlags) check(flags *pflag.FlagSet, files int) error {
	changed := func(names []string, reason string) error {
		for _, name := range names {
			if flags.Changed(name) {
				return fmt.Errorf("--%s %s", name, reason)
			}
		}
		return nil
	}
	switch {
	case !f.on:
		return changed(throughputOnly, "needs --throughput")
	case files > 0:
		return errors.New("--throughput takes no files")
	case f.sharedCores < 0:
		return fmt.Errorf("--shared-cores %d is negative", f.sharedCores)
	case f.sharedCores > 0 && flags.Changed("link") && f.link != "none":
		return errors.New("--link cannot be used with --shared-cores: the bridge of a lab has no rate")
	}
	if err := changed(worldsOnly, "cannot be used with --throughput"); err != nil || !f.calibrate {
		return err
	}
	others := slices.DeleteFunc(append([]string{"hosts", "seed"}, throughputOnly...), func(name string) bool { return name == "calibrate" })
	return changed(others, "cannot be used with --calibrate, which only measures")
}

func (f *throughputFlags) run(c *cobra.Command, hosts []int, seed uint64) error {
	if f.calibrate {
		return f.measureCosts(c)
	}
	if len(hosts) == 0 {
		hosts = []int{1, 2, 4, 8, 16, 32, 64}
		if f.base.Crash {
			hosts = hosts[1:]
		}
	}
	if f.base.Idle = f.base.Rate == 0 && c.Flags().Changed("rate"); f.base.Idle {
		f.sizes, f.senders = f.sizes[:1], []string{"all"} // they make no difference
	}
	runs, err := f.runs(hosts, seed)
	if err != nil {
		return badUsage(fmt.Errorf("sim: %w", err))
	}
	costs := throughput.RecordedCosts()
	if f.costs != "" {
		text, err := input.TextFile(c.Context(), f.costs, "file with costs", 1<<20)
		if err != nil {
			return fmt.Errorf("sim: %w", err)
		}
		if costs, err = throughput.ParseCosts(text); err != nil {
			return fmt.Errorf("sim: %s: %w", f.costs, err)
		}
	}
	var results []throughput.Result
	for _, r := range runs {
		result, err := throughput.Compute(c.Context(), r, &costs)
		if err != nil {
			return fmt.Errorf("sim: %d hosts, %d senders, %d bytes: %w", r.Hosts, r.Senders, r.Size, err)
		}
		results = append(results, result)
	}
	if f.json {
		return writeObject(c.OutOrStdout(), struct {
			Costs throughput.Costs    `json:"costs"`
			Runs  []throughput.Result `json:"runs"`
		}{costs, results})
	}
	return printThroughput(c.OutOrStdout(), &costs, results)
}

// runs returns all combinations of sizes, senders and hosts.
func (f *throughputFlags) runs(hosts []int, seed uint64) (runs []throughput.Run, err error) {
	base := f.base
	base.Shared, base.Lone, base.MTU, base.Seed, base.Jitter = f.sharedCores, f.noTrains, f.mtu, seed, int64(f.jitter)
	if f.sharedCores == 0 && f.link != "none" {
		if base.Link, err = parseRate(f.link); err != nil {
			return nil, err
		}
	}
	switch base.Port = 1000 * f.portBuffer; {
	case f.portBuffer < 0 || f.portBuffer > 1e6:
		return nil, fmt.Errorf("--port-buffer %d: not within 0 to 1000000 kB", f.portBuffer)
	case f.portBuffer > 0 && base.Link == 0:
		return nil, errors.New("--port-buffer needs a --link with a rate: otherwise nothing waits at a port")
	}
	for _, base.Size = range f.sizes {
		for _, senders := range f.senders {
			for _, base.Hosts = range hosts {
				r := base
				if r.Senders, err = f.senderCount(senders, r.Hosts, len(hosts)); r.Senders < 0 {
					continue
				}
				if err != nil {
					return nil, err
				}
				if err := r.Check(); err != nil {
					return nil, fmt.Errorf("--%w", err)
				}
				runs = append(runs, r)
			}
		}
	}
	if len(runs) == 0 {
		return nil, errors.New("no combination of --hosts and --senders is possible")
	}
	return runs, nil
}

// senderCount returns how many of the hosts send. Where there are several
// combinations, a cluster that is too small for the number of senders lets all send; it
// returns -1 if another element of --senders may ask for that.
func (f *throughputFlags) senderCount(senders string, hosts, clusters int) (int, error) {
	if senders == "all" {
		return hosts, nil
	}
	n, err := strconv.Atoi(senders)
	switch {
	case err != nil || n < 1:
		return 0, fmt.Errorf("--senders %q is neither a positive number nor all", senders)
	case n < hosts || len(f.senders) == 1 && clusters == 1:
		return n, nil
	case len(f.senders) > 1:
		return -1, nil
	}
	return hosts, nil
}

// parseRate parses bits/s, such as 10G.
func parseRate(text string) (float64, error) {
	n, err := spelling.Number(text)
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("--link %q is neither a rate such as 10G nor none", text)
	}
	return n, nil
}

func printThroughput(out io.Writer, c *throughput.Costs, results []throughput.Result) error {
	fmt.Fprintf(out, "computed from costs of %s, %s\n", c.Date, c.Machine)
	t := table.Table{Right: true}
	head := []any{"size", "senders", "hosts", "messages/s", "MB/s", "sent/s", "received/s", "train",
		"acks %", "CPU %", "most", "link %", "overruns", "repairs", "limit", "received MB/s"}
	if results[0].Crash {
		head = append(head, "start ms", "failed", "crash ms", "failed")
	}
	if results[0].Port > 0 {
		head = append(head, "dropped %")
	}
	t.Row(head...)
	round := func(v float64, decimals int) string { return fmt.Sprintf("%.*f", decimals, v) }
	for _, r := range results {
		row := []any{r.Size, r.Senders, r.Hosts, round(r.Delivered, 0), round(r.Megabytes, 1), round(r.Sent, 0),
			round(r.Received, 0), round(r.Train, 1), round(100*r.AckShare, 2), round(100*r.CPU, 0), round(100*r.CPUMost, 0),
			round(100*r.LinkMost, 0), r.Overruns, r.Repairs, r.Limit, round(r.ReceivedBytes/1e6, 2)}
		if r.Crash {
			for _, c := range []*throughput.Change{&r.Start, r.AfterCrash} {
				row = append(row, round(float64(c.Nanos)/1e6, 0), c.FailedAttempts)
			}
		}
		if r.Port > 0 {
			row = append(row, round(100*r.Dropped, 1))
		}
		t.Row(row...)
	}
	_, err := fmt.Fprint(out, &t)
	return err
}

// measureCosts prints the time that each step takes on this machine.
func (f *throughputFlags) measureCosts(c *cobra.Command) error {
	costs, err := throughput.Calibrate(c.Context(), func(format string, args ...any) {
		fmt.Fprintf(c.ErrOrStderr(), format+"\n", args...)
	})
	if err != nil {
		return fmt.Errorf("sim: %w", err)
	}
	costs.Date = time.Now().Format(time.DateOnly)
	costs.Command = "stampede sim --throughput --calibrate"
	costs.Machine = bench.Machine()
	return writeObject(c.OutOrStdout(), costs)
}
