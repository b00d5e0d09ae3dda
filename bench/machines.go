package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/pflag"

	"stampede/internal/lab/hosts"
	"stampede/internal/text/input"
	"stampede/internal/text/printable"
)

// Machines says on which machines the hosts of a run are, and how to reach them. The fields have the
// names of flags.
type Machines struct {
	On      string // a list of names, or a file; "" = all hosts are on this machine
	Launch  string // see hosts.Launch
	Program string // path of this program on the machines; "" = it is copied
	Network string // which of their networks is measured; "" = the only one that they share

	names   []string
	network netip.Prefix
}

// Flags adds a flag for each field. The present values are the defaults.
func (m *Machines) Flags(flags *pflag.FlagSet) {
	flags.StringVar(&m.On, "on", m.On, "run each host on a machine of its own: node[1-16], a,b,c or a file with a name in each line")
	flags.StringVar(&m.Launch, "launch", "auto", "with --on: how to reach a machine: ssh, srun, or a command such as 'kubectl exec -i {host} --'")
	flags.StringVar(&m.Program, "program", m.Program, "with --on: path of this program on the machines (default it is copied there)")
	flags.StringVar(&m.Network, "network", m.Network, "with --on: the network to measure, such as 10.1.0.0/16 (default the one that all machines share)")
}

// Read is ReadContext without a context.
//
// Deprecated: use ReadContext, because On may be a pipe.
func (m *Machines) Read() (count int, err error) { return m.ReadContext(context.Background()) }

// ReadContext reads what the fields say and returns the number of machines.
func (m *Machines) ReadContext(ctx context.Context) (count int, err error) {
	if m.names, err = hosts.List(ctx, m.On); err != nil {
		return 0, fmt.Errorf("on: %w", err)
	}
	if _, err := hosts.Launch(m.Launch, m.names[0]); err != nil {
		return 0, fmt.Errorf("launch: %w", err)
	}
	if m.Network != "" {
		if m.network, err = netip.ParsePrefix(m.Network); err != nil {
			return 0, fmt.Errorf("network: %q is not like 10.1.0.0/16", m.Network)
		}
	}
	return len(m.names), nil
}

// machine is a machine for a host of a run.
type machine struct {
	*hosts.Machine
	about   about
	address map[int]netip.Addr // by version of IP
	device  string             // that has them
	files   map[string]string  // path here → path there
}

// about is what an agent says of its machine.
type about struct {
	Environment
	Addresses []interfaceAddress
}

type interfaceAddress struct {
	Interface string
	Prefix    netip.Prefix // the address, and how long its network's part is
}

// Attend is the agent by which a bench starts processes on a machine.
func Attend(ctx context.Context, in io.Reader, out io.Writer, version string) error {
	me := about{Environment: newEnvironment(version)}
	links, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, l := range links {
		addresses, err := l.Addrs()
		if err != nil || l.Flags&net.FlagUp == 0 {
			continue // it has just gone
		}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				me.Addresses = append(me.Addresses, interfaceAddress{l.Name, p})
			}
		}
	}
	return hosts.Serve(ctx, in, out, me, now)
}

// The limits of what happens at the same time when many machines are connected.
const (
	copiesAtOnce = 32
	loginsAtOnce = 8 // sshd refuses some of more than 10 (MaxStartups), which may all go through one jump host
)

// connect connects the first machines of the list, and finds the network that they share.
func (o *Options) connect(ctx context.Context, count int) ([]*machine, error) {
	all, failures, err := o.dial(ctx, count)
	if err = cmp.Or(err, errors.Join(failures...)); err == nil {
		err = choose(all, o.Base.IP, o.Machines.network)
	}
	if err != nil {
		disconnect(all)
		return nil, err
	}
	return all, nil
}

// dial starts an agent on the first machines of the list. A machine with a failure may be nil.
func (o *Options) dial(ctx context.Context, count int) (all []*machine, failures []error, err error) {
	want, progress := o.Machines, newProgress(o.Progress, o.Live)
	names := want.names[:min(count, len(want.names))]
	progress.say(fmt.Sprintf("connecting to %d machines", len(names)))
	defer progress.clear()
	program := hosts.Program{There: want.Program, Arguments: o.Agent}
	if want.Program == "" {
		self, err := os.Executable()
		if err == nil {
			program.Image, err = hosts.ReadImage(self, len(names))
		}
		if err != nil {
			return nil, nil, err
		}
	}
	all, failures = make([]*machine, len(names)), make([]error, len(names))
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
			at, err := hosts.Launch(want.Launch, name)
			if err != nil {
				failures[i] = err
				return
			}
			m := &machine{address: map[int]netip.Addr{}, files: map[string]string{}}
			if m.Machine, failures[i] = hosts.Connect(ctx, name, at, program, now); failures[i] != nil {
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
		disconnect(all)
		return nil, nil, context.Cause(ctx)
	}
	return all, failures, nil
}

func disconnect(all []*machine) {
	var each sync.WaitGroup
	for _, m := range all {
		if m != nil {
			each.Go(m.Close)
		}
	}
	each.Wait()
}

// choose gives each machine its addresses: one in the network that is asked for, or in the only
// network in which all have one, and one of the other version of IP on the same interface.
func choose(all []*machine, ip int, network netip.Prefix) error {
	for i, m := range all {
		for _, other := range all[:i] {
			if len(m.about.Addresses) > 0 && slices.Equal(m.about.Addresses, other.about.Addresses) {
				return fmt.Errorf("%s and %s are the same machine: both have %s", other.Name, m.Name, m.addresses())
			}
		}
	}
	if !network.IsValid() {
		shared := sharedNetworks(all, ip)
		if len(shared) != 1 {
			return ambiguous(all, ip, shared)
		}
		network = shared[0]
	}
	owner := map[netip.Addr]*machine{}
	for _, m := range all {
		n := m.addressIn(network)
		if n < 0 {
			return m.noAddressIn(network)
		}
		own := m.about.Addresses[n].Prefix.Addr()
		if other := owner[own]; other != nil {
			return fmt.Errorf("%s and %s have the same address in %v, %v", other.Name, m.Name, network, own)
		}
		owner[own] = m
		m.device = m.about.Addresses[n].Interface
		for _, a := range m.about.Addresses {
			if version := versionOf(a.Prefix.Addr()); a.Interface == m.device && !m.address[version].IsValid() {
				m.address[version] = a.Prefix.Addr()
			}
		}
		m.address[versionOf(own)] = own
	}
	return nil
}

// addressIn returns the index of the machine's first address in a network, or -1.
func (m *machine) addressIn(network netip.Prefix) int {
	return slices.IndexFunc(m.about.Addresses, func(a interfaceAddress) bool { return network.Contains(a.Prefix.Addr()) })
}

func (m *machine) noAddressIn(network netip.Prefix) error {
	return fmt.Errorf("%s has no address in %v; it has %s", m.Name, network, m.addresses())
}

// withAddresses leaves out the runs over a version of IP of which a machine has no address.
func (b *bench) withAddresses(runs []Scenario) (possible []Scenario) {
	missing := map[int]*machine{}
	for _, m := range b.machines {
		for _, ip := range []int{4, 6} {
			if !m.address[ip].IsValid() {
				missing[ip] = m
			}
		}
	}
	left := map[int]bool{}
	for _, s := range runs {
		m := missing[s.IP]
		if m == nil {
			possible = append(possible, s)
		} else if !left[s.IP] {
			left[s.IP] = true
			b.note(fmt.Sprintf("ip %d is left out: %s has no such address on its interface %s", s.IP, m.Name, m.device))
		}
	}
	return possible
}

func versionOf(a netip.Addr) int {
	if a.Is4() {
		return 4
	}
	return 6
}

func (m *machine) addresses() string {
	var words []string
	for _, a := range m.about.Addresses {
		words = append(words, fmt.Sprintf("%v (%s)", a.Prefix, a.Interface))
	}
	return cmp.Or(strings.Join(words, ", "), "none")
}

// sharedNetworks returns the networks in which each machine has an address of its own. A bridge for
// containers has the same address on every machine.
func sharedNetworks(all []*machine, ip int) (shared []netip.Prefix) {
	for _, a := range all[0].about.Addresses {
		network, used := a.Prefix.Masked(), map[netip.Addr]bool{}
		for _, m := range all {
			for _, b := range m.about.Addresses {
				if own := b.Prefix.Addr(); b.Prefix.Masked() == network && !used[own] {
					used[own] = true
					break
				}
			}
		}
		if versionOf(a.Prefix.Addr()) == ip && len(used) == len(all) && !slices.Contains(shared, network) {
			shared = append(shared, network)
		}
	}
	return shared
}

func ambiguous(all []*machine, ip int, shared []netip.Prefix) error {
	if len(shared) > 0 {
		return fmt.Errorf("the machines share %d networks, %v: choose one with --network", len(shared), shared)
	}
	var lines []string
	for _, m := range all[:min(len(all), 4)] {
		lines = append(lines, m.Name+" has "+m.addresses())
	}
	return fmt.Errorf("the machines share no network of IPv%d: name one that contains an address of each, such as --network 10.0.0.0/8 (%s)", ip, strings.Join(lines, "; "))
}

// file returns the path on the machine of a file that is on this one.
func (m *machine) file(path string) (there string, err error) {
	if there, known := m.files[path]; known || path == "" {
		return there, nil
	}
	content, err := input.File(context.Background(), path, "file for a machine", 64<<20)
	if err != nil {
		return "", err
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if there, err = m.Keep(content, info.Mode().Perm()); err == nil {
		m.files[path] = there
	}
	return there, err
}
