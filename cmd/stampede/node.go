package main

import (
	"fmt"
	"log/slog"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/evs"
	"stampede/internal/daemon/conf"
	"stampede/internal/lab/node"
)

// nodeFlags are the flags of the verb node.
type nodeFlags struct {
	settings   settings
	guarantees []conf.Guarantee
	options    node.Options
}

func nodeVerb() *cobra.Command {
	f := &nodeFlags{guarantees: []conf.Guarantee{{Guarantee: evs.Agreed}}}
	c := &cobra.Command{
		Use:   "node",
		Short: "Run one processor in the foreground",
		Long: `Run one processor of a cluster until a signal ends it or it has done its part.
Then it leaves the cluster. A second signal ends it at once.

Settings come from a file (--config, see examples/stampede.toml), from the
environment (STAMPEDE_MTU is --mtu), and from flags. The environment wins over the
file, and flags win over both.

The processor joins one group. With --rate, it sends numbered messages to the
group as soon as it is in a configuration. With --trace, it appends what it sends
and receives to a file, one event a line as JSON.

With --deliver, it leaves by itself when it has delivered so many messages of all
senders, and all of its own messages are ordered.`,
		Example: `  stampede node --id 1 --multicast 239.192.7.1:5500 --rate 1000 --trace 1.jsonl
  stampede node --config stampede.toml`,
		Args: cobra.NoArgs,
		RunE: f.run,
	}
	f.define(c.Flags())
	return c
}

func (f *nodeFlags) define(flags *pflag.FlagSet) {
	o := &f.options
	f.settings.define(flags, processorFlags)
	flags.StringVar(&o.Dial, "dial", "", "use the processor of the daemon with this socket, and wait for the daemon; the settings are the daemon's then")
	flags.BoolVar(&o.SocketOnly, "socket-only", false, "with --dial: use no rings in shared memory")
	flags.StringVar(&o.Group, "group", "node", "group to join and to send to")
	flags.BoolVar(&o.Poll, "poll", false, "receive with Handle.Poll, which spins and occupies a core")
	flags.Float64Var(&o.Rate, "rate", 0, "messages/s to send (default none)")
	flags.IntVar(&o.Size, "size", 64, "bytes of a message")
	flags.Var(newList(&f.guarantees, parseGuarantee), "guarantee", "guarantees of the messages, in turn: "+conf.GuaranteeWords+" (default agreed)")
	flags.Uint64Var(&o.Count, "count", 0, "leave after so many own messages (default never)")
	flags.Uint64Var(&o.Deliver, "deliver", 0, "leave when so many messages of all senders were delivered")
	flags.DurationVar(&o.Visits, "visits", 0, "how often another program joins a group and leaves it, so that the trace shows what all are told of it (default never)")
	flags.StringVar(&o.Service, "service", "", "also run a replica of a service of counters in this directory, call it, and record the calls there (default none)")
	flags.Var(newList(&o.Voters, parseProcessor), "voters", "the initial voters of the service, such as 1,2,3")
	flags.DurationVar(&o.ChangeVoters, "change-voters", 0, "how often, on average, to make another majority of them the voters (default never)")
	flags.StringVar(&o.VersionFile, "version-file", "", "file with the highest version that the replica offers; the node opens the replica again when it changes (default version 0)")
	flags.StringVar(&o.Serve, "serve", "", "TCP address at which the replica serves all clients outside the cluster, from version 1 on (default none)")
	flags.StringVar(&o.Trace, "trace", "", "append a trace to this file")
}

func parseGuarantee(text string) (g conf.Guarantee, err error) {
	err = g.UnmarshalText([]byte(text))
	return g, err
}

func parseProcessor(text string) (evs.ProcessorID, error) {
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%q is not the ID of a processor", text)
	}
	return evs.ProcessorID(id), nil
}

func (f *nodeFlags) run(c *cobra.Command, _ []string) error {
	signal.Ignore(syscall.SIGPIPE) // the program that reads the log may end first
	o := &f.options
	if err := f.configure(c.Flags()); err != nil {
		return err
	}
	for _, g := range f.guarantees {
		o.Guarantees = append(o.Guarantees, g.Guarantee)
	}
	if err := o.Validate(); err != nil {
		return badUsage(fmt.Errorf("node: --%w", err))
	}
	o.Logger = slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil))
	return node.Run(c.Context(), *o)
}

// configure sets the processor's settings, unless it is a daemon's.
func (f *nodeFlags) configure(flags *pflag.FlagSet) error {
	if f.options.Dial != "" {
		for _, s := range processorFlags {
			if flags.Changed(s.key) {
				return badUsage(fmt.Errorf("node: --%s with --dial: the daemon has its own settings", s.key))
			}
		}
		return nil
	}
	settings, err := f.settings.load(flags)
	if err != nil {
		return err
	}
	if err := settings.CheckProcessor(); err != nil {
		return badUsage(err)
	}
	if settings.CrashNotice {
		evs.EnableCrashNotice()
	}
	f.options.Config, err = settings.Config()
	return err
}
