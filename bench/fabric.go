package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/pflag"

	"stampede/internal/diagnose/fabric"
	"stampede/internal/lab/hosts"
	"stampede/internal/text/input"
	"stampede/internal/text/printable"
)

// Fabric is a test of the network between hosts. The fields have the names of flags.
type Fabric struct {
	Fabric  bool
	Long    time.Duration // see fabric.Options.Quiet
	Limits  string        // a file with fabric.Limits
	Against string        // a file with an earlier result

	Speed       string        // that each port should have, such as 25G; "" = that of the others
	Flows       int           // see fabric.Options
	Streams     int           // likewise
	For         time.Duration // likewise
	Port        int           // the first of the hosts; 0 = 7400
	NoMulticast bool
	BadHosts    string // a file for their names

	limits fabric.Limits
	old    *fabric.Result
}

// Flags adds the flags of stampede bench.
func (f *Fabric) Flags(flags *pflag.FlagSet) {
	flags.BoolVar(&f.Fabric, "fabric", false, "test the network between the hosts of --on or --lab, and say which host to look at")
	flags.DurationVar(&f.Long, "long", 0, "with --fabric: test multicast again after a pause of this length, because some switches forget who listens")
	flags.StringVar(&f.Limits, "limits", "", "with --fabric: a file with the limits beyond which something is a fault, see docs/network.md")
	flags.StringVar(&f.Against, "against", "", "with --fabric: compare with the --json of an earlier test")
	flags.Lookup("long").NoOptDefVal = "10m"
}

// MoreFlags adds the flags that only stampede network has.
func (f *Fabric) MoreFlags(flags *pflag.FlagSet) {
	flags.StringVar(&f.Speed, "speed", "", "the speed that each port should have, such as 25G (default that of most hosts)")
	flags.IntVar(&f.Flows, "flows", 0, "UDP flows that a host sends at once, each with a core and a port (default one for each core, up to 8)")
	flags.IntVar(&f.Streams, "streams", 8, "TCP streams at once, as with iperf3 -P; 0 leaves out TCP")
	flags.DurationVar(&f.For, "for", 0, "repeat the test for this time, such as 8h, and print a timeline; Ctrl-C prints the verdict earlier")
	flags.IntVar(&f.Port, "port", networkPort, "the first of the ports on the hosts")
	flags.BoolVar(&f.NoMulticast, "no-multicast", false, "leave out multicast, for a network that is not meant to carry it")
	flags.StringVar(&f.BadHosts, "bad-hosts", "", "write the names of the hosts with a fault to this file, one in each line")
}

// FabricFlags are the flags that can be combined with --fabric.
var FabricFlags = []string{"fabric", "long", "limits", "against", "on", "launch", "program", "network", "lab", "hosts", "ip", "json", "report"}

// Read is ReadContext without a context.
//
// Deprecated: use ReadContext, because the files may be pipes.
func (f *Fabric) Read() error { return f.ReadContext(context.Background()) }

// speed matches a speed in bits/s. Gigabytes do not match.
var speed = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?([MmGg])(?:bit|bit/s|b/s|bps|b|bE|BE|E)?$`)

// check judges the fields that are no files, and reads the speed.
func (f *Fabric) check() error {
	const lastPort = math.MaxUint16 - fabric.MaxLanes
	switch {
	case f.Long < 0:
		return fmt.Errorf("long %v: a pause cannot be negative", f.Long)
	case f.Long > 0 && f.NoMulticast:
		return errors.New("long with --no-multicast: it tests multicast")
	case f.For < 0:
		return fmt.Errorf("for %v: a time cannot be negative", f.For)
	case f.Flows < 0 || f.Flows > fabric.MaxLanes:
		return fmt.Errorf("flows %d: it is not from 1 to %d", f.Flows, fabric.MaxLanes)
	case f.Streams < 0 || f.Streams > fabric.MaxStreams:
		return fmt.Errorf("streams %d: it is not from 0 to %d", f.Streams, fabric.MaxStreams)
	case f.Port < 0 || f.Port > lastPort:
		return fmt.Errorf("port %d: it is not from 1 to %d", f.Port, lastPort)
	case f.Speed == "":
		return nil
	}
	if m := speed.FindStringSubmatch(f.Speed); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64)
		f.limits.Wanted = math.Round(n * map[string]float64{"M": 1e6, "G": 1e9}[strings.ToUpper(m[2])])
	}
	if f.limits.Wanted < 1e6 || f.limits.Wanted > 1e14 {
		return fmt.Errorf("speed %q: write bits per second like 25G or 100M", f.Speed)
	}
	return nil
}

// ReadContext judges the fields and reads the files.
func (f *Fabric) ReadContext(ctx context.Context) error {
	f.limits = fabric.DefaultLimits()
	if err := f.check(); err != nil {
		return err
	}
	if f.Limits != "" {
		text, err := input.TextFile(ctx, f.Limits, "file with limits", 1<<20)
		if err != nil {
			return fmt.Errorf("limits: %w", err)
		}
		err = toml.NewDecoder(bytes.NewReader(input.Straight(text))).DisallowUnknownFields().Decode(&f.limits)
		if strict := (*toml.StrictMissingError)(nil); errors.As(err, &strict) {
			err = fmt.Errorf("unknown: %s", strings.Join(strict.Errors[0].Key(), "."))
		}
		if err == nil {
			err = f.limits.Validate()
		}
		if err != nil {
			return fmt.Errorf("limits: %s: %w", f.Limits, err)
		}
	}
	if f.Against != "" {
		text, err := input.TextFile(ctx, f.Against, "result of stampede bench --fabric", 256<<20)
		if err != nil {
			return fmt.Errorf("against: %w", err)
		}
		if err := json.Unmarshal(text, &f.old); err != nil || !f.old.Complete() {
			return fmt.Errorf("against: %s is not the --json of stampede bench --fabric", f.Against)
		}
	}
	return nil
}

// RunFabric tests the network between the hosts of o.Base. It writes a table, which ends with a
// verdict, and the files of o.Outputs and f. o.Worker is a command that calls fabric.Work.
//
// Machines that cannot take part are findings. If a test with f.For ends early, there is a result
// beside the error.
func RunFabric(ctx context.Context, o Options, f *Fabric) (result *fabric.Result, err error) {
	var where site
	asJSON := func(w io.Writer) error { return json.NewEncoder(w).Encode(result) }
	var out Outputs // a wrong path shows before the test
	defer func() {
		if result == nil {
			out.abandon()
		}
	}()
	for _, file := range []struct {
		flag, path string
		write      func(io.Writer) error
	}{
		{"report", o.Outputs.Report, func(w io.Writer) error { return writeFabricReport(w, result, &where) }},
		{"json", o.Outputs.JSON, asJSON},
		{"csv", o.Outputs.CSV, func(w io.Writer) error { return result.WriteCSV(w) }},
		{"bad-hosts", f.BadHosts, func(w io.Writer) error { return writeLines(w, result.BadHosts()) }},
	} {
		if file.flag == "json" && file.path == "-" {
			continue
		}
		if err := out.add(file.flag, file.path, func(w io.Writer, _ []Result) error { return file.write(w) }); err != nil {
			return nil, err
		}
	}
	var absent []fabric.Host
	if o.Base.Machines > 0 {
		if where.machines, absent, err = o.connectSome(ctx, o.Base.Hosts); err != nil {
			return nil, err
		}
		defer disconnect(where.machines)
		plan := *o.Plan
		plan.Base.Hosts, o.Plan = len(where.machines), &plan
	}
	b := newBench(o)
	if o.Base.Lab {
		if where.lab, err = b.newLab(ctx, o.Base.Hosts); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, where.lab.Close()) }()
	}
	if result, err = b.testFabric(ctx, &where, f, absent); result == nil {
		return nil, err
	}
	result.Version, result.Command = o.Version, shell(append([]string{"stampede"}, os.Args[1:]...))
	if f.old != nil {
		result.Findings = append(result.Findings, result.Against(f.old, &f.limits)...)
	}
	if o.Outputs.JSON == "-" {
		err = errors.Join(err, asJSON(printable.Stdout))
	}
	return result, errors.Join(err, result.Print(o.Table), out.commit(nil, true))
}

func writeLines(w io.Writer, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

// testFabric runs a prober on each host.
func (b *bench) testFabric(ctx context.Context, where *site, f *Fabric, absent []fabric.Host) (*fabric.Result, error) {
	assignments, err := assign(&b.Base, where)
	if err != nil {
		return nil, err
	}
	all, port := absent, uint16(cmp.Or(f.Port, networkPort))
	var processes []*hosts.Process
	for _, a := range assignments {
		h := fabric.Host{Name: fmt.Sprint("host", a.Host), Address: netip.AddrPortFrom(a.Bind.Addr(), port), Interface: a.Interface}
		if where.machines != nil {
			h.Name = where.machines[a.Host-1].Name
		}
		if h.Process, h.Absent = b.startOn(where, a.Host, h.Name, &b.Base, b.worker(where)); h.Process != nil {
			processes = append(processes, h.Process)
		}
		all = append(all, h)
	}
	defer hosts.Stop(3*time.Second, processes...)
	defer context.AfterFunc(ctx, func() { hosts.Stop(0, processes...) })()
	defer b.progress.clear()
	o := fabric.Options{Flows: f.Flows, Streams: f.Streams, For: f.For, Quiet: f.Long, Limits: f.limits, Progress: b.progress.say}
	if !f.NoMulticast {
		o.Multicast = netip.AddrPortFrom(assignments[0].Multicast.Addr(), port+1)
	}
	return fabric.Run(ctx, all, o)
}
