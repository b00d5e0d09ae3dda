// Package network is the command stampede network: it reaches the hosts, lets package fabric test them,
// and writes the results.
package network

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"stampede/internal/diagnose/fabric"
	"stampede/internal/files/outfile"
	"stampede/internal/lab"
	"stampede/internal/remote/fleet"
	"stampede/internal/remote/hosts"
	"stampede/internal/text/printable"
)

// Options say where a test runs, and where its results go.
type Options struct {
	Machines *fleet.List // list of the machines to test; nil = the hosts are network namespaces on this machine
	Hosts    int         // number of hosts to test
	IP       int         // IP version: 4 or 6
	Worker   []string    // command line that starts the prober on a host; the command must call fabric.Work
	Agent    []string    // arguments that make this program call fleet.Attend, the agent on a remote machine
	Version  string      // this program's version

	JSON, CSV, Report string // paths of the files for the result as JSON, CSV and HTML; "" = none; a JSON of "-" is standard output
	Table             io.Writer
	Progress          *printable.Progress
}

// Run tests the network. It writes a table that ends with the verdict, and the files of o and t. If a
// test with t.For ends early, there is a result beside the error.
func (t *Test) Run(ctx context.Context, o Options) (result *fabric.Result, err error) {
	var where site
	asJSON := func(w io.Writer) error { return json.NewEncoder(w).Encode(result) }
	outputs := []struct {
		flag, path string
		write      func(io.Writer) error
	}{
		{"report", o.Report, func(w io.Writer) error { return writePage(w, result, where.machines) }},
		{"json", o.JSON, asJSON},
		{"csv", o.CSV, func(w io.Writer) error { return result.WriteCSV(w) }},
		{"bad-hosts", t.BadHosts, func(w io.Writer) error { return writeLines(w, result.BadHosts()) }},
	}
	for _, f := range outputs {
		if f.path == "" || f.flag == "json" && f.path == "-" {
			continue
		}
		file, e := outfile.Create(f.path)
		if e != nil { // the other files must be retired all the same
			err = errors.Join(err, fmt.Errorf("%s: %w", f.flag, e))
			continue
		}
		defer func() {
			if result == nil {
				file.Abandon()
			} else if e := file.Commit(f.write, true); e != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", f.flag, e))
			}
		}()
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, where.close()) }()
	if err := where.open(ctx, &o, uint16(cmp.Or(t.Port, defaultPort))); err != nil {
		return nil, err
	}
	if result, err = t.measure(ctx, &where, &o); result == nil {
		return nil, err
	}
	result.Version, result.Command = o.Version, printable.Command()
	if t.old != nil {
		result.Findings = append(result.Findings, t.old.Compare(result, &t.limits)...)
	}
	if o.JSON == "-" {
		err = errors.Join(err, asJSON(printable.Stdout))
	}
	return result, errors.Join(err, result.Print(o.Table))
}

func writeLines(w io.Writer, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

// measure runs the test on hosts whose probers have been started.
func (t *Test) measure(ctx context.Context, where *site, o *Options) (*fabric.Result, error) {
	defer context.AfterFunc(ctx, func() { hosts.Stop(0, where.probers...) })()
	defer o.Progress.Clear()
	options := fabric.Options{Flows: t.Flows, Streams: t.Streams, For: t.For, Quiet: t.Long, Limits: t.limits, Progress: o.Progress.Say}
	if !t.NoMulticast {
		options.Multicast = lab.RandomGroup(o.IP)
	}
	return fabric.Run(ctx, where.hosts, options)
}

// site is the hosts of a test, with a prober on each.
type site struct {
	lab      *lab.Lab
	machines []*fleet.Machine
	hosts    []fabric.Host
	probers  []*hosts.Process
}

// open reaches the hosts and starts their probers. The caller must call close, also after an error.
func (s *site) open(ctx context.Context, o *Options, port uint16) error {
	if o.Machines == nil {
		return s.openLab(ctx, o, port)
	}
	begun := time.Now()
	machines, failures, err := o.Machines.ConnectSome(ctx, o.Hosts, fleet.Options{
		IP: o.IP, Agent: o.Agent, Version: o.Version, Progress: o.Progress, Clock: func() int64 { return int64(time.Since(begun)) },
	})
	if s.machines = machines; err != nil {
		return err
	}
	for _, f := range failures {
		s.add(fabric.Host{Name: f.Name, Absent: f.Err})
	}
	if len(machines) < 2 {
		return fabric.TooFew(s.hosts)
	}
	for _, m := range machines {
		h := fabric.Host{Name: m.Name, Address: netip.AddrPortFrom(m.Address[o.IP], port), Interface: m.Interface}
		h.Process, h.Absent = m.Start(m.Name, append([]string{hosts.Self}, o.Worker[1:]...)...)
		s.add(h)
	}
	return nil
}

func (s *site) openLab(ctx context.Context, o *Options, port uint16) (err error) {
	if s.lab, err = lab.New(ctx, o.Hosts); err != nil {
		return err
	}
	addresses, err := s.lab.Addresses(o.IP)
	for i, a := range addresses {
		h := fabric.Host{Name: fmt.Sprint("host", i+1), Address: netip.AddrPortFrom(a.Addr(), port), Interface: lab.Interface}
		cmd := s.lab.Hosts[i].Launcher().Command(o.Worker[0], o.Worker[1:]...)
		hosts.ShareCores(cmd, o.Hosts)
		h.Process, h.Absent = hosts.Start(h.Name, cmd)
		s.add(h)
	}
	return err
}

func (s *site) add(h fabric.Host) {
	if s.hosts = append(s.hosts, h); h.Process != nil {
		s.probers = append(s.probers, h.Process)
	}
}

func (s *site) close() error {
	hosts.Stop(3*time.Second, s.probers...)
	fleet.Disconnect(s.machines)
	if s.lab != nil {
		return s.lab.Close()
	}
	return nil
}
