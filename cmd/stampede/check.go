package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/conf"
	"stampede/internal/diagnose/doctor"
	"stampede/internal/diagnose/reach"
	"stampede/internal/diagnose/reach/verdict"
	"stampede/internal/kernel/netif"
	"stampede/internal/protocol/core"
	"stampede/internal/text/printable"
	"stampede/sock"
)

// checkFlags are the flags of the verb check.
type checkFlags struct {
	settings settings
	json     bool
	reach    bool
	length   time.Duration
	others   int   // number of processors besides this one that the setting expect names
	startErr error // why the daemon would refuse to start with these settings, such as a missing key; nil if no reason is known
	shift    uint16
	name     string // what --reach calls this host; never its host name, because anybody can read the probes
}

func checkVerb() *cobra.Command {
	f := &checkFlags{settings: settings{system: true, unit: serviceVariables}}
	c := &cobra.Command{
		Use:   "check",
		Short: "Check whether this machine suits a processor, and what to change",
		Long: `Check this machine for a daemon with the same settings and flags. For each
topic, print what was found, how good it is, what to change, and what the change
would bring. Nothing is changed. The command examines each interface that the
daemon would use; without settings, it takes the one on the way to a multicast
address. It sees its own limits, cores and cgroups, so run it in the same way as
the daemon.` + unitHelp + `

With --reach, run it on several hosts at the same time. They find each other by
the multicast address or the peers of the settings, and print who hears whom: by
multicast, by unicast, with full datagrams, and with trains of datagrams. Running
daemons take part. On a host with a daemon, the command asks it whom it hears. It
ends as soon as all hosts that --expect names hear each other. With several links
there is a table for each.

The exit status is 1 if something will not work, and 2 if the flags or the file
are wrong.`,
		Example: `  stampede check
  stampede check --config stampede.toml
  stampede check --corosync-conf /etc/corosync/corosync.conf
  stampede check --reach --expect 3`,
		Args: arguments(0, 0),
		RunE: f.run,
	}
	f.define(c.Flags())
	return c
}

func (f *checkFlags) define(flags *pflag.FlagSet) {
	f.settings.define(flags, processorFlags)
	flags.StringVar(&f.settings.corosync, "corosync-conf", "", "take the cluster from this corosync.conf; "+systemFile+" is not read")
	flags.BoolVar(&f.json, "json", false, "print the findings as one JSON object")
	flags.BoolVar(&f.reach, "reach", false, "look for other hosts on which the same command runs")
	flags.DurationVar(&f.length, "for", 5*time.Second, "with --reach: how long to look; 6m is enough to find switches that forget who listens to multicast")
	flags.Uint16Var(&f.shift, "shift", 0, "with --reach: distance from the cluster's ports, to test others than these")
}

// checked is the JSON of check.
type checked struct {
	Interface  string           `json:"interface"`
	Kernel     string           `json:"kernel"`
	Findings   []doctor.Finding `json:"findings"`
	Reach      *reach.Result    `json:"reach,omitempty"`       // who hears whom on the first open link; only with --reach
	ReachLinks []*reach.Result  `json:"reach_links,omitempty"` // who hears whom on each open link; only with --reach and several links

	interfaces []string // name of the network interface of each link, indexed by link
}

func (f *checkFlags) run(c *cobra.Command, _ []string) error {
	settings, config, err := f.config(c.Flags())
	if err == nil {
		err = f.checkReachFlags(c.Flags())
	}
	if err != nil {
		return badUsage(fmt.Errorf("check: %w", err))
	}
	r, err := checkMachine(c.Context(), settings, config)
	if err != nil {
		return err
	}
	if f.reach && !slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool { return f.Grade == doctor.Bad && f.Link == 0 }) {
		err := f.tryReach(c.Context(), r, config, settings.Daemon.Socket)
		if _, isUsage := errors.AsType[exitError](err); isUsage || err != nil && c.Context().Err() != nil {
			return err
		}
		if err != nil { // a finding, so that the others are printed, too
			r.Findings = append(r.Findings, doctor.Finding{Topic: "reach", Grade: doctor.Bad, Found: "not tested: " + err.Error()})
		}
	}
	if f.startErr != nil {
		r.Findings = append(r.Findings, doctor.Finding{Topic: "settings", Grade: doctor.Bad, Found: "the daemon would not start: " + f.startErr.Error()})
	}
	if err := r.print(c.OutOrStdout(), f.json); err != nil {
		return err
	}
	if n := doctor.Count(r.Findings, doctor.Bad); n > 0 {
		return fmt.Errorf("check: will not work: %d of %d", n, len(r.Findings))
	}
	return nil
}

func (f *checkFlags) checkReachFlags(flags *pflag.FlagSet) error {
	for _, name := range []string{"for", "shift"} {
		if flags.Changed(name) && !f.reach {
			return fmt.Errorf("--%s needs --reach", name)
		}
	}
	const least = 100 * time.Millisecond
	switch {
	case f.length < least:
		return fmt.Errorf("--for %v is less than %v", f.length, least)
	case f.others > reach.MaxHosts:
		return fmt.Errorf("--reach: expect names more than %d other hosts", reach.MaxHosts)
	}
	return nil
}

// exampleGroup is the multicast address of examples/stampede.toml. It is checked if the
// settings have neither a group nor peers.
var exampleGroup = netip.MustParseAddrPort("239.192.7.1:5500")

// config returns the settings, and the configuration of the processor to check for. It binds
// where the processor would.
func (f *checkFlags) config(flags *pflag.FlagSet) (*conf.Settings, evs.Config, error) {
	s, err := f.settings.load(flags)
	if err != nil {
		return nil, evs.Config{}, err
	}
	p := &s.Processor
	f.name = fmt.Sprint("processor ", p.ID)
	if p.ID == 0 { // it does not matter to the machine
		f.name = "host"
		p.ID = slices.Max(append(slices.Clone(p.Expect.IDs), 1)) // one of those that are expected
	}
	if f.settings.path(flags) == "" && len(s.Bind)+len(s.Multicast)+len(s.Peers) == 0 {
		s.Multicast, p.Insecure = append(s.Multicast, exampleGroup), p.Insecure || p.KeyFile == ""
	}
	c, _ := s.Config()
	resolved, _ := c.Resolve()
	f.startErr = s.CheckProcessor()
	if errors.Is(unix.Access(p.KeyFile, unix.R_OK), unix.EACCES) {
		f.startErr = nil // the daemon may run as another user
	}
	p.KeyFile, p.Secret, p.Insecure = "", nil, true // the key does not matter to the machine
	if err := s.CheckProcessor(); err != nil {
		return nil, evs.Config{}, err
	}
	p.AwaitAddress = false // a missing address is a finding
	f.others = max(p.Expect.Count, len(p.Expect.IDs), 1) - 1
	c, err = s.Config()
	c.Bind, c.Cluster, c.Limits.WindowBytes = resolved.Bind, resolved.Cluster, resolved.Limits.WindowBytes
	return s, c, err
}

// checkMachine judges the socket of a processor, and the machine.
func checkMachine(ctx context.Context, settings *conf.Settings, c evs.Config) (*checked, error) {
	need := doctor.Need{
		WindowBytes: c.Limits.WindowBytes, Detect: cmp.Or(c.FailureTimeout, evs.DefaultFailureTimeout),
		Wait: sock.WaitMode(c.Socket.Wait), Multicast: c.Multicast.IsValid(),
	}
	links := openLinks(ctx, settings, c)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	r := &checked{}
	var m *doctor.Machine
	for i := range links {
		device := cmp.Or(links[i].Info.Interface, settings.Interface.Of(i))
		var err error
		if m, err = doctor.Look(device); err != nil {
			return nil, err
		}
		links[i].Card, r.interfaces = m.Card, append(r.interfaces, cmp.Or(device, "unknown"))
	}
	r.Interface, r.Kernel, r.Findings = links[0].Card.Name, m.Kernel.Release, doctor.JudgeLinks(m, links, &need)
	return r, nil
}

// openLinks opens the socket of a processor for a moment, on other ports, and returns what came of each link. If it
// cannot be opened at all, there is one link with the error.
func openLinks(ctx context.Context, settings *conf.Settings, c evs.Config) (all []doctor.Link) {
	c = withPorts(c, func(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr(), 0) },
		func(a netip.AddrPort) netip.AddrPort { return shiftPort(a, 20_000) })
	s, err := evs.ListenContext(ctx, c)
	if err != nil {
		return []doctor.Link{{Err: settings.Locate(err)}}
	}
	defer s.Close()
	if len(c.Links) == 0 {
		return []doctor.Link{{Info: s.Info(), Degradations: s.Degradations(), Host: s.CheckHost()}}
	}
	s.CheckLinks()
	layout := layoutOf(ctx, s, c)
	together, sharesARP := netif.FailTogether(layout), netif.SharesARP(layout)
	for i, k := range s.Links() {
		opened := doctor.Socket{Info: k.Info, Degradations: s.Degradations(), Host: k.Err}
		if !k.Local.IsValid() {
			opened.Host, opened.Err = nil, k.Err
		}
		all = append(all, doctor.Link{Socket: opened, Together: together[i], SharesARP: sharesARP})
	}
	return all
}

// layoutOf returns the links of a socket, each with the peers of c that it may talk to.
func layoutOf(ctx context.Context, s *sock.Socket, c evs.Config) (layout []netif.Link) {
	for _, k := range s.Links() {
		layout = append(layout, netif.Link{Local: k.Local.Addr(), Device: k.Interface})
	}
	if c.Multicast.IsValid() {
		return layout
	}
	peers, _ := c.LookUpPeers(ctx) // the names that are known will do
	var remote, unsure []netip.Addr
	listed := make([]bool, len(layout)) // whether the peers include the link's own address
	for _, to := range peers {
		if own := slices.IndexFunc(layout, func(k netif.Link) bool { return k.Local == to.Addr() }); own >= 0 {
			listed[own] = true
			continue
		}
		remote = append(remote, to.Addr())
		link, known := s.LinkTo(to.Addr())
		if number, named := c.PeerLinks[to.Addr()]; named {
			link, known = number-1, true
		}
		if !known {
			unsure = append(unsure, to.Addr())
		} else if link >= 0 {
			layout[link].Peers = append(layout[link].Peers, to.Addr())
		}
	}
	for i := range layout { // only a running processor knows whose these peers are, which matters unless all take one way
		maybe, ways := unsure, map[int]bool{}
		if listed[i] && len(layout[i].Peers)+len(unsure) == 0 {
			maybe = remote // the list has this link's peers, too, so the routes have given them to another link
		}
		for _, to := range maybe {
			ways[netif.Route(layout[i].Local, to).Interface] = true
		}
		if delete(ways, 0); len(ways) == 1 {
			layout[i].Peers = append(layout[i].Peers, maybe...)
		}
	}
	return layout
}

// layoutWarnings returns the links of valid settings that would fail together on this host.
func layoutWarnings(ctx context.Context, settings *conf.Settings) (all []string) {
	c, _ := settings.Config()
	if len(c.Links) == 0 {
		return nil
	}
	c.KeyFile, c.Secret, c.Insecure, c.Socket = "", nil, true, evs.Socket{}
	for _, k := range openLinks(ctx, settings, c) {
		if text := k.Together + ": " + netif.SeparateLinks; k.Together != "" && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return all
}

// withPorts returns c after applying own to the bind address of each link, and group to its multicast address.
func withPorts(c evs.Config, own, group func(netip.AddrPort) netip.AddrPort) evs.Config {
	c.Bind, c.Multicast, c.Links = own(c.Bind), group(c.Multicast), slices.Clone(c.Links)
	for i := range c.Links {
		k := &c.Links[i]
		k.Bind, k.Multicast = own(k.Bind), group(k.Multicast)
	}
	return c
}

// shiftPort adds to the port of an address. After 65535 it continues at 1024. An address
// without a port stays as it is.
func shiftPort(a netip.AddrPort, by uint16) netip.AddrPort {
	if a.Port() == 0 {
		return a
	}
	const least, ports = 1024, 1<<16 - 1024
	return netip.AddrPortFrom(a.Addr(), uint16((max(int(a.Port()), least)-least+int(by))%ports+least))
}

// tryReach looks for the other hosts with the sockets of the processor. If a daemon uses their ports, it asks the daemon.
func (f *checkFlags) tryReach(ctx context.Context, r *checked, c evs.Config, daemonSocket string) error {
	lookup, endLookup := context.WithTimeout(ctx, time.Minute) // each silent name server takes 5 s
	defer endLookup()
	peers, err := c.LookUpPeers(lookup)
	if err != nil {
		return fmt.Errorf("peers: %w", err)
	}
	shift := func(a netip.AddrPort) netip.AddrPort { return shiftPort(a, f.shift) }
	c = withPorts(c, shift, shift)
	c.Peers = slices.Clone(peers) // PeerNames stay: they decide on the interface
	for i, a := range c.Peers {
		c.Peers[i] = shift(a)
	}
	if !c.Multicast.IsValid() && c.Bind.Port() == 0 {
		return badUsage(errors.New("check: --reach: bind has no port, and there is no multicast address: the other hosts could not find this one"))
	}
	s, err := evs.ListenContext(ctx, c)
	if errors.Is(err, unix.EADDRINUSE) {
		if found := askWhoIsHeard(ctx, daemonSocket); found != nil {
			r.Findings = append(r.Findings, found...)
			return nil
		}
		return fmt.Errorf("%w: stop the program that uses this port, or test others with --shift 10000 on all hosts", err)
	}
	if err != nil {
		return err
	}
	defer s.Close()
	test := reach.Config{Network: s, Cluster: reach.ClusterNumber(c.Cluster), Name: f.name, Peers: c.Peers, For: f.length, Expect: f.others}
	switch {
	case f.shift == 0: // Running processors take part, and they ignore the old form of the datagrams.
	case c.Cluster == core.DefaultCluster:
		test.OldCluster = reach.ClusterNumber("") // The old form leaves the default cluster unnamed.
	default:
		test.OldCluster = test.Cluster
	}
	results, err := reach.Run(ctx, test)
	for _, result := range results {
		r.Findings = append(r.Findings, verdict.Judge(result, f.others)...)
		r.Reach = results[0]
	}
	if len(c.Links) > 0 {
		r.ReachLinks = results
	}
	return err
}

// askWhoIsHeard returns what the daemon of this host knows of the other processors. It returns nil if there is none that
// answers.
func askWhoIsHeard(ctx context.Context, socket string) (all []doctor.Finding) {
	ctx, cancel := context.WithTimeout(ctx, heardTimeout)
	defer cancel()
	var s daemon.Status
	if err := (&remote{socket: socket}).query(ctx, "status", &s); err != nil {
		return nil
	}
	add := func(g doctor.Grade, found, change string) {
		f := doctor.Finding{Topic: "reach", Grade: g, Found: found}
		if change != "" {
			f.Change = []string{change}
		}
		all = append(all, f)
	}
	for _, o := range s.Others {
		switch {
		case o.Present && o.Trouble != "":
			add(doctor.Better, fmt.Sprintf("processor %d: %s", o.ID, o.Trouble), "")
		case !o.Present && o.Expected:
			add(doctor.Bad, "the daemon of this host misses processor "+o.String(), "")
		}
	}
	for _, k := range s.Links {
		if k.Trouble != "" && len(s.Links) > 1 {
			all = append(all, doctor.Finding{Topic: "reach", Link: k.Link, Grade: doctor.Bad, Found: k.Trouble})
		}
	}
	grade := doctor.Good
	if s.Present < s.Expected {
		grade = doctor.Bad
	}
	add(grade, fmt.Sprintf("the daemon of this host uses %s: %s", s.Network.Local, s.Summary), s.Advice)
	return all
}

func (r *checked) print(w io.Writer, asJSON bool) error {
	if asJSON {
		return writeObject(w, r)
	}
	fmt.Fprintf(w, "interface %s, Linux %s\n\n", strings.Join(r.interfaces, " and "), cmp.Or(r.Kernel, "unknown"))
	tables := r.ReachLinks
	if tables == nil && r.Reach != nil {
		tables = append(tables, r.Reach)
	}
	for _, result := range tables {
		if err := verdict.Print(w, result); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	indent := strings.Repeat(" ", 17)
	for i := range r.Findings {
		f, write := &r.Findings[i], io.WriteString
		if f.Grade == doctor.Bad {
			write = printable.Alarm
		}
		topic := f.Topic
		if f.Link > 0 {
			topic += fmt.Sprint(", link ", f.Link)
		}
		write(w, fmt.Sprintf("%-15s  %s\n", f.Grade, printable.Fold(w, topic+": "+f.Found, indent)))
		for _, change := range f.Change {
			fmt.Fprintf(w, "%schange: %s\n", indent, printable.Fold(w, change, indent+"        "))
		}
		if f.Brings != "" {
			fmt.Fprintf(w, "%sbrings: %s\n", indent, printable.Fold(w, f.Brings, indent+"        "))
		}
	}
	_, err := fmt.Fprintf(w, "\n%d good, %d could be better, %d will not work, %d unknown\n", doctor.Count(r.Findings, doctor.Good),
		doctor.Count(r.Findings, doctor.Better), doctor.Count(r.Findings, doctor.Bad), doctor.Count(r.Findings, doctor.Unknown))
	return err
}
