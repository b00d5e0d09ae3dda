package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/internal/diagnose/network"
	"stampede/internal/remote/fleet"
	"stampede/internal/text/printable"
)

// networkFlags are the flags of the verb network.
type networkFlags struct {
	test     network.Test
	options  network.Options
	machines fleet.List
	lab      bool
}

func networkVerb() *cobra.Command {
	f := &networkFlags{}
	c := &cobra.Command{
		Use:   "network",
		Short: "Test a network, and say which host has a bad port",
		Long: `Test the network between hosts, and say which of them has a bad port, cable or
setting. Each pair is tested for loss, rate and round trip by UDP, and
neighbours by TCP. Cards are asked for their speed, MTU and error counters.
What seems wrong is tested twice more. A host that cannot be reached is named
with the cause, but is not counted as bad, and the others are tested.

Run this once, on any machine. It copies itself to the hosts and leaves nothing
there. They need Linux, a login without a password, UDP ports 7400 to 7408 and
TCP port 7400, and no root. Ports that other programs use are skipped.

The test fills every port, so jobs that use the network slow down meanwhile.

The exit status is 0 if no fault was found, 8 if one was, and 1 if the network
could not be tested.`,
		Example: `  stampede network --on 'node[1-64]'
  stampede network --on hosts.txt --speed 25G --bad-hosts drain.txt
  stampede network --on 'node[1-64]' --for 8h --json night.json
  stampede network --lab`,
		Args: func(c *cobra.Command, arg []string) error {
			if len(arg) > 0 && !c.Flags().Changed("on") && !c.Flags().Changed("lab") {
				return fmt.Errorf("unexpected argument %q: the hosts follow --on", arg[0])
			}
			if len(arg) > 0 && c.Flags().Changed("long") {
				return fmt.Errorf("unexpected argument %q: a duration follows --long with =, as in --long=20m", arg[0])
			}
			return arguments(0, 0)(c, arg)
		},
		RunE: f.run,
	}
	f.define(c.Flags())
	markOutputs(c, "bad-hosts", "json", "csv", "report")
	return c
}

func (f *networkFlags) define(flags *pflag.FlagSet) {
	o := &f.options
	flags.SortFlags = false
	flags.StringVar(&f.machines.On, "on", "", "the hosts: node[1-16], a,b,c or a file with a name in each line")
	flags.StringVar(&f.machines.Launch, "launch", "auto", "how to reach a host: ssh, srun, or a command such as 'ssh -l admin {host}'")
	flags.StringVar(&f.machines.Program, "program", "", "path of this program on the hosts (default it is copied there)")
	flags.StringVar(&f.machines.Network, "network", "", "the network to test, such as 10.1.0.0/16 (default the one that the hosts share)")
	flags.IntVar(&o.IP, "ip", 4, "version of IP, 4 or 6")
	flags.BoolVar(&f.lab, "lab", false, "try the test on this machine, between network namespaces (needs root)")
	flags.IntVar(&o.Hosts, "hosts", 3, "how many hosts the lab has; with --on: test only the first so many")
	f.test.Flags(flags)
	flags.StringVar(&o.JSON, "json", "", "write all measurements to this file; - means standard output, and moves the table to standard error")
	flags.StringVar(&o.CSV, "csv", "", "write a line for each host to this file")
	flags.StringVar(&o.Report, "report", "", "write a page with maps of all pairs to this file (HTML)")
}

func (f *networkFlags) run(c *cobra.Command, _ []string) error {
	endInOrder(c)
	if err := f.read(c); err != nil {
		return badUsage(fmt.Errorf("network: %w", err))
	}
	o := f.options
	o.Worker = workerCommand("fabric")
	o.Agent = []string{benchAgent}
	o.Version = version()
	o.Progress = printable.NewProgress(printable.Raw(c.ErrOrStderr()), printable.IsTerminal(os.Stderr))
	o.Table = c.OutOrStdout()
	if o.JSON == "-" {
		o.Table = c.ErrOrStderr()
	}
	r, err := f.test.Run(c.Context(), o)
	if r == nil || len(r.Findings) == 0 {
		return err
	}
	return exitError{errors.Join(err, fmt.Errorf("faults found: %d", len(r.Findings))), networkFault}
}

// read validates the flags, and reads the files that they name.
func (f *networkFlags) read(c *cobra.Command) (err error) {
	o := &f.options
	listed := 0 // number of machines that --on names
	if c.Flags().Changed("on") {
		o.Machines = &f.machines
		listed, err = f.machines.Read(c.Context())
	} else {
		err = needs(c.Flags(), "on", "launch", "program", "network")
	}
	if listed > 0 && !c.Flags().Changed("hosts") {
		o.Hosts = listed
	}
	if err == nil {
		err = f.test.Read(c.Context())
	}
	switch {
	case err != nil:
		return fmt.Errorf("--%w", err) // These errors begin with the name of a flag.
	case f.lab == (listed > 0):
		return errors.New("either name the hosts, as in --on 'node[1-64]', or try it on this machine with --lab")
	case listed > 0 && o.Hosts > listed:
		return fmt.Errorf("--hosts %d with %d machines: name one machine for each host", o.Hosts, listed)
	case listed == 1:
		return fmt.Errorf("--on: %.80q is one host, and no file that lists more: a network has at least two", f.machines.On)
	case o.Hosts < 2:
		return fmt.Errorf("--hosts %d: a network has at least two", o.Hosts)
	case o.IP != 4 && o.IP != 6:
		return fmt.Errorf("--ip %d is neither 4 nor 6", o.IP)
	}
	return nil
}
