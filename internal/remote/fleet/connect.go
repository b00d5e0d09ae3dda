// Package fleet connects the machines that a user lists, and finds the network that they share.
//
// Package hosts has the connection to one machine. This package logs in to many at a limited rate
// (connect.go), runs an agent on each (machine.go), and chooses their addresses (address.go).
package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"

	"github.com/spf13/pflag"

	"stampede/internal/remote/hosts"
	"stampede/internal/text/printable"
)

// List names machines, and says how to reach them. The fields have the names of flags.
type List struct {
	On      string // machines to run on, as a list of names or the path of a file; "" = all hosts run on this machine
	Launch  string // how to reach a machine: "auto", "ssh", "srun", or a command that contains {host}; see hosts.Launch
	Program string // path of this program on the remote machines; "" = the program is copied there
	Network string // IP prefix of the network to measure, such as 10.1.0.0/16; "" = the only network that all machines share

	names   []string
	network netip.Prefix
}

// Flags adds a flag for each field. The present values are the defaults.
func (l *List) Flags(flags *pflag.FlagSet) {
	flags.StringVar(&l.On, "on", l.On, "run each host on a machine of its own: node[1-16], a,b,c or a file with a name in each line")
	flags.StringVar(&l.Launch, "launch", "auto", "with --on: how to reach a machine: ssh, srun, or a command such as 'kubectl exec -i {host} --'")
	flags.StringVar(&l.Program, "program", l.Program, "with --on: path of this program on the machines (default it is copied there)")
	flags.StringVar(&l.Network, "network", l.Network, "with --on: the network to measure, such as 10.1.0.0/16 (default the one that all machines share)")
}

// Read validates the fields, reads the list, and returns the number of machines.
func (l *List) Read(ctx context.Context) (count int, err error) {
	if l.names, err = hosts.List(ctx, l.On, l.Launch); err != nil {
		return 0, fmt.Errorf("on: %w", err)
	}
	if _, err := hosts.Launch(l.Launch, l.names[0]); err != nil {
		return 0, fmt.Errorf("launch: %w", err)
	}
	if l.Network != "" {
		if l.network, err = netip.ParsePrefix(l.Network); err != nil {
			return 0, fmt.Errorf("network: %q is not like 10.1.0.0/16", l.Network)
		}
	}
	return len(l.names), nil
}

// Options say how to connect.
type Options struct {
	IP       int          // IP version, 4 or 6
	Agent    []string     // command-line arguments that make this program run as the agent on a remote machine (see Attend)
	Version  string       // this program's version, which the agents on the remote machines must have, too
	Clock    func() int64 // returns this machine's time in ns, against which the clock offsets of remote machines are measured
	Progress *printable.Progress
}

// The limits of what happens at the same time when many machines are connected.
const (
	copiesAtOnce = 32
	loginsAtOnce = 8 // limit of concurrent logins; sshd refuses some above 10 (MaxStartups), and all may use one jump host
)

// Connect connects the first count machines of the list, and finds the network that they share.
func (l *List) Connect(ctx context.Context, count int, o Options) ([]*Machine, error) {
	all, failures, err := l.dial(ctx, count, o)
	if err = cmp.Or(err, errors.Join(failures...)); err == nil {
		err = choose(all, o.IP, l.network)
	}
	if err != nil {
		Disconnect(all)
		return nil, err
	}
	return all, nil
}

// Failure says why a machine cannot take part.
type Failure struct {
	Name string
	Err  error
}

// ConnectSome is like Connect, but continues without the machines that cannot take part.
func (l *List) ConnectSome(ctx context.Context, count int, o Options) (present []*Machine, absent []Failure, err error) {
	all, failures, err := l.dial(ctx, count, o)
	if err != nil {
		return nil, nil, err
	}
	for i, m := range all {
		if failures[i] == nil {
			present = append(present, m)
		}
	}
	network := l.network
	if !network.IsValid() && len(present) > 0 && sharedNetworks(present, o.IP) == nil {
		network = networkOfMost(present, o.IP)
	}
	var unused []*Machine
	for i, m := range all {
		if failures[i] == nil && network.IsValid() && m.addressIn(network) < 0 {
			failures[i] = m.noAddressIn(network)
		}
		if failures[i] != nil {
			absent, unused = append(absent, Failure{l.names[i], failures[i]}), append(unused, m)
		}
	}
	Disconnect(unused)
	if present = slices.DeleteFunc(present, func(m *Machine) bool { return slices.Contains(unused, m) }); len(present) < 2 {
		return present, absent, nil
	}
	err = choose(present, o.IP, network)
	for _, m := range present {
		if err == nil && !m.Address[o.IP].IsValid() {
			err = fmt.Errorf("%s has no address of IPv%d on %s: choose the other version with --ip", m.Name, o.IP, m.Interface)
		}
	}
	if err != nil {
		Disconnect(present)
		return nil, nil, err
	}
	return present, absent, nil
}

// dial starts an agent on the first machines of the list. A machine with a failure may be nil.
func (l *List) dial(ctx context.Context, count int, o Options) (all []*Machine, failures []error, err error) {
	names := l.names[:min(count, len(l.names))]
	o.Progress.Say(fmt.Sprintf("connecting to %d machines", len(names)))
	defer o.Progress.Clear()
	program := hosts.Program{There: l.Program, Arguments: o.Agent}
	if l.Program == "" {
		self, err := os.Executable()
		if err == nil {
			program.Image, err = hosts.ReadImage(self, len(names))
		}
		if err != nil {
			return nil, nil, err
		}
	}
	all, failures = make([]*Machine, len(names)), make([]error, len(names))
	copies, logins := make(chan struct{}, copiesAtOnce), make(chan struct{}, loginsAtOnce)
	var each sync.WaitGroup
	for i, name := range names {
		each.Go(func() {
			copies <- struct{}{}
			defer func() { <-copies }()
			logins <- struct{}{}
			loggedIn := sync.OnceFunc(func() { <-logins })
			defer loggedIn()
			program := program
			program.LoggedIn = loggedIn
			at, err := hosts.Launch(l.Launch, name)
			if err != nil {
				failures[i] = err
				return
			}
			m := &Machine{Address: map[int]netip.Addr{}, files: map[string]string{}}
			if m.Machine, failures[i] = hosts.Connect(ctx, name, at, program, o.Clock); failures[i] != nil {
				return
			}
			all[i] = m
			err = json.Unmarshal(m.About, &m.about)
			printable.Fields(&m.about)
			if err != nil || m.about.Version != o.Version {
				failures[i] = fmt.Errorf("%s has stampede %s, and this is %s: install the same", name, cmp.Or(m.about.Version, "of another kind"), o.Version)
			}
		})
	}
	each.Wait()
	if ctx.Err() != nil {
		Disconnect(all)
		return nil, nil, context.Cause(ctx)
	}
	return all, failures, nil
}

// Disconnect ends the connections, and all processes on the machines. It ignores nil elements.
func Disconnect(all []*Machine) {
	var each sync.WaitGroup
	for _, m := range all {
		if m != nil {
			each.Go(m.Close)
		}
	}
	each.Wait()
}
