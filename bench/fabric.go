package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

	limits fabric.Limits
	old    *fabric.Result
}

// Flags adds a flag for each field.
func (f *Fabric) Flags(flags *pflag.FlagSet) {
	flags.BoolVar(&f.Fabric, "fabric", false, "test the network between the hosts of --on or --lab, and say which host to look at")
	flags.DurationVar(&f.Long, "long", 0, "with --fabric: test multicast again after a pause of this length, because some switches forget who listens")
	flags.StringVar(&f.Limits, "limits", "", "with --fabric: a file with the limits beyond which something is a fault, see docs/network.md")
	flags.StringVar(&f.Against, "against", "", "with --fabric: compare with the --json of an earlier test")
	flags.Lookup("long").NoOptDefVal = "10m"
}

// FabricFlags are the flags that can be combined with --fabric.
var FabricFlags = []string{"fabric", "long", "limits", "against", "on", "launch", "program", "network", "lab", "hosts", "ip", "json", "report"}

// Read is ReadContext without a context.
//
// Deprecated: use ReadContext, because the files may be pipes.
func (f *Fabric) Read() error { return f.ReadContext(context.Background()) }

// ReadContext reads the files.
func (f *Fabric) ReadContext(ctx context.Context) error {
	f.limits = fabric.DefaultLimits()
	if f.Long < 0 {
		return fmt.Errorf("long %v: a pause cannot be negative", f.Long)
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

// RunFabric tests the network between the hosts of o.Base and writes a table, which ends with a verdict, the JSON and the
// report. o.Worker is a command that calls fabric.Work.
func RunFabric(ctx context.Context, o Options, f *Fabric) (result *fabric.Result, err error) {
	var where site
	asJSON := func(w io.Writer, _ []Result) error { return json.NewEncoder(w).Encode(result) }
	var out Outputs // a wrong path shows before the test
	if err = out.add("report", o.Outputs.Report, func(w io.Writer, _ []Result) error { return writeFabricReport(w, result, &where) }); err == nil && o.Outputs.JSON != "-" {
		err = out.add("json", o.Outputs.JSON, asJSON)
	}
	defer func() {
		if result == nil {
			out.abandon()
		}
	}()
	if err != nil {
		return nil, err
	}
	if o.Base.Machines > 0 {
		if where.machines, err = o.connect(ctx, o.Base.Hosts); err != nil {
			return nil, err
		}
		defer disconnect(where.machines)
	}
	b := newBench(o)
	if o.Base.Lab {
		if where.lab, err = b.newLab(ctx, o.Base.Hosts); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, where.lab.Close()) }()
	}
	if result, err = b.testFabric(ctx, &where, f); err != nil {
		return nil, err
	}
	if f.old != nil {
		result.Findings = append(result.Findings, result.Against(f.old, &f.limits)...)
	}
	if o.Outputs.JSON == "-" {
		err = asJSON(printable.Stdout, nil)
	}
	return result, errors.Join(err, result.Print(o.Table), out.commit(nil, true))
}

// testFabric runs a prober on each host.
func (b *bench) testFabric(ctx context.Context, where *site, f *Fabric) (*fabric.Result, error) {
	assignments, err := assign(&b.Base, where)
	if err != nil {
		return nil, err
	}
	var all []fabric.Host
	end := func(patience time.Duration) {
		var processes []*hosts.Process
		for _, h := range all {
			processes = append(processes, h.Process)
		}
		hosts.Stop(patience, processes...)
	}
	defer end(3 * time.Second)
	for _, a := range assignments {
		name := fmt.Sprint("host", a.Host)
		if where.machines != nil {
			name = where.machines[a.Host-1].Name
		}
		p, err := b.startOn(where, a.Host, name, &b.Base, b.worker(where))
		if err != nil {
			return nil, err
		}
		all = append(all, fabric.Host{Name: name, Process: p, Address: a.Bind, Interface: a.Interface})
	}
	defer context.AfterFunc(ctx, func() { end(0) })()
	defer b.progress.clear()
	return fabric.Run(ctx, all, fabric.Options{Multicast: assignments[0].Multicast, Quiet: f.Long, Limits: f.limits, Progress: b.progress.say})
}
