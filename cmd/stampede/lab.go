package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/internal/daemon/conf"
	"stampede/internal/lab/chaos"
)

// labFlags are the flags of the verb lab.
type labFlags struct {
	options    chaos.Options
	faults     []chaos.Kind
	guarantees []conf.Guarantee
}

func labVerb() *cobra.Command {
	f := &labFlags{}
	c := &cobra.Command{
		Use:   "lab [flags] [-- flags of stampede node]",
		Short: "Put a cluster of real processes through faults, and check it",
		Long: `Make hosts out of network namespaces, run one processor on each of them, and let
them multicast to one another. Then make faults happen, one after the other. A
seed decides which. At the end, heal everything, wait until all processors are
in one configuration, stop them, and check their traces as stampede verify does.

For each fault, lab prints the longest time in which a host that took part did
not deliver anything, from the fault until the next one.

With --links 2 each host is on two networks, and faults hit one of them at a
time. They must cause no change of the configuration.

It needs root and the commands ip (iproute2) and nft (nftables). The exit status
is 1 if a promise was not kept, if a processor ended by itself, or if the cluster
did not come together. Then the traces and logs are kept.`,
		Example: `  stampede lab --hosts 3 --duration 30s --seed 1
  stampede lab --faults kill,partition
  stampede lab --links 2
  stampede lab --daemon --client ./witness`,
		RunE: f.run,
	}
	f.define(c.Flags())
	return c
}

func (f *labFlags) define(flags *pflag.FlagSet) {
	o := &f.options
	flags.SortFlags = false
	flags.IntVar(&o.Hosts, "hosts", 5, "number of processors, each on a host of its own")
	flags.IntVar(&o.Links, "links", 1, "number of networks, each with a switch of its own")
	flags.DurationVar(&o.Duration, "duration", time.Minute, "time in which faults happen")
	flags.Var(newList(&f.faults, chaos.ParseKind), "faults", "what may happen: "+chaos.KindWords()+" (default those before cable, of which full, hang, slow and forget happen to the disks of --service; with several --links, those from cable on)")
	flags.DurationVar(&o.Rest, "rest", 1500*time.Millisecond, "time between a fault's end and the next one")
	flags.BoolVar(&o.Overlap, "overlap", false, "let faults begin while others last")
	flags.Uint64Var(&o.Seed, "seed", 0, "decides which faults happen (default random)")
	flags.Float64Var(&o.Rate, "rate", 200, "messages/s of each processor")
	flags.IntVar(&o.Size, "size", 64, "bytes of a message")
	flags.Var(newList(&f.guarantees, parseGuarantee), "guarantee", "several are taken in turn: "+conf.GuaranteeWords+" (default agreed)")
	flags.StringVar(&o.Transport, "transport", "multicast", "multicast|unicast")
	flags.StringVar(&o.Socket, "socket", "udp", conf.SocketWords)
	flags.IntVar(&o.IP, "ip", 4, "version of IP: 4|6")
	flags.BoolVar(&o.Daemon, "daemon", false, "run each processor in a daemon, which a program on its host uses, by rings or by socket; faults hit the daemon")
	flags.BoolVar(&o.Poll, "poll", false, "let the programs receive with Handle.Poll; each of them spins")
	flags.BoolVar(&o.Service, "service", false, "also run a replica of a service beside each processor (package evs/replica), call and follow it from inside and outside the cluster, upgrade it, back it up, and check all that its clients see")
	flags.DurationVar(&o.ChangeVoters, "change-voters", 5*time.Second, "with --service: how often each replica changes the voters, on average; 0 means never")
	flags.StringVar(&o.Client, "client", "", "with --daemon: the program that uses it, which takes the flags of stampede node --dial")
	flags.StringVar(&o.Older, "older", "", "the previous release of stampede, which every second host runs until a fault restarts its processor")
	flags.DurationVar(&o.Detect, "detect", 0, "silence after which a processor is suspected (default 300ms)")
	flags.BoolVar(&o.CrashNotice, "crash-notice", false, "a processor that is killed tells the others at once")
	flags.DurationVar(&o.Settle, "settle", 20*time.Second, "how long the cluster may take to come together")
	flags.StringVar(&o.Dir, "dir", "", "empty directory for traces and logs, which are kept (default a temporary one)")
	flags.BoolVar(&o.Keep, "keep", false, "keep the temporary directory even if all went well")
}

func (f *labFlags) run(c *cobra.Command, nodeArgs []string) error {
	endInOrder(c)
	flags, o := c.Flags(), &f.options
	if len(nodeArgs) > 0 && flags.ArgsLenAtDash() != 0 {
		return badUsage(fmt.Errorf("lab: unexpected argument %q: flags of stampede node follow after --", nodeArgs[0]))
	}
	o.NodeArgs = nodeArgs
	if !flags.Changed("seed") {
		o.Seed = rand.Uint64()
	}
	if o.Faults = f.faults; !flags.Changed("faults") {
		if o.Faults = chaos.Default(o.Service); o.Links > 1 {
			o.Faults = chaos.LinkKinds()
		}
	}
	o.Guarantee = flags.Lookup("guarantee").Value.String()
	o.Out = c.ErrOrStderr()
	var err error
	if o.Program, err = os.Executable(); err != nil {
		return err
	}
	if err := o.Validate(); err != nil {
		return badUsage(fmt.Errorf("lab: --%w", err))
	}
	out := c.OutOrStdout()
	fmt.Fprintf(out, "seed %d, %d hosts, %s, %g messages/s of %d bytes each, for %v\n", o.Seed, o.Hosts, o.Transport, o.Rate, o.Size, o.Duration)
	r, err := chaos.Run(c.Context(), *o)
	if r == nil || c.Context().Err() != nil {
		return err
	}
	err = errors.Join(err, r.Print(out))
	if r.Report != nil {
		err = errors.Join(err, printReport(out, r.Report, false))
	}
	return err
}
