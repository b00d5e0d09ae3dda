package bench

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/cpu"

	"stampede/internal/lab"
	"stampede/internal/text/printable"
	"stampede/internal/text/table"
)

// WriteJSON writes results as one array.
func WriteJSON(w io.Writer, results []Result) error {
	if results == nil {
		results = []Result{} // never null
	}
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(results)
}

// WriteBenchstat writes a line for every run that was right, in the format of Go's
// benchmarks (golang.org/design/14313-benchmark-format), which benchstat reads.
// Repetitions of a run have the same name. An op is a delivery at one host.
func WriteBenchstat(w io.Writer, results []Result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "goos: %s\ngoarch: %s\npkg: stampede/bench\n", runtime.GOOS, runtime.GOARCH)
	if len(results) > 0 {
		fmt.Fprintf(&b, "kernel: %s\nversion: %s\n", results[0].Kernel, results[0].Version)
	}
	b.WriteString("Unit msg/s better=higher\nUnit MB/s better=higher\n")
	for _, unit := range []string{"p50-ns", "p99-ns", "max-ns", "gap-ns", "cpu-ns/msg"} {
		fmt.Fprintf(&b, "Unit %s better=lower\n", unit)
	}
	for i := range results {
		r := &results[i]
		if r.Wrong() != nil || r.DeliveredPerS == 0 {
			continue
		}
		fmt.Fprintf(&b, "Benchmark%s-%d %d", r.path(), r.Cores, max(1, r.PerHost[0].Delivered))
		add := func(unit string, v float64) {
			if v > 0 {
				fmt.Fprintf(&b, " %.6g %s", v, unit)
			}
		}
		add("ns/op", 1e9/r.DeliveredPerS)
		add("msg/s", r.DeliveredPerS)
		add("MB/s", r.MBPerS)
		if l := r.LatencyUS; l != nil {
			add("p50-ns", l.P50*1e3)
			add("p99-ns", l.P99*1e3)
			add("max-ns", l.Max*1e3)
		}
		add("gap-ns", r.GapMS*1e6)
		add("cpu-ns/msg", r.CPUNsPerDelivery)
		b.WriteByte('\n')
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// WriteCSV writes a line for every run, under a line with the names of the columns, which are those in the JSON. A run that was
// not right has no figures, and a reason.
func WriteCSV(w io.Writer, results []Result) error {
	var t table.Table
	t.Row("suite", "scenario", "engine", "repetition", "hosts", "senders", "size", "guarantee", "rate",
		"delivered_per_s", "mb_per_s", "p50_us", "p99_us", "max_us", "gap_ms", "cpu_ns_per_delivery", "error")
	for i := range results {
		r := &results[i]
		l, reason := cmp.Or(r.LatencyUS, &Latency{}), ""
		if err := r.Wrong(); err != nil {
			reason = err.Error()
		}
		line := []any{r.Suite, r.Name, r.Engine, r.Repetition, r.Hosts, r.Senders, r.Size, r.Guarantee}
		for _, v := range []float64{r.Rate, r.DeliveredPerS, r.MBPerS, l.P50, l.P99, l.Max, r.GapMS, r.CPUNsPerDelivery} {
			line = append(line, strconv.FormatFloat(v, 'g', 6, 64))
		}
		t.Row(append(line, reason)...)
	}
	return t.WriteCSV(w)
}

// path names a run, whatever its repetition, with all settings that do not have
// their defaults: Flood/engine=raw/hosts=3/….
func (r *Result) path() string {
	s, usual := r.subject(), Default()
	kind := "Flood"
	switch {
	case s.killed() > 0:
		kind = "Failover"
	case s.Rate > 0 || s.Load > 0 || s.engine() == roundTrip:
		kind = "Latency"
	}
	path := fmt.Sprintf("%s/engine=%s/hosts=%d/senders=%d/size=%d/guarantee=%s", kind, s.Engine, s.Hosts, s.Senders, s.Size, s.Guarantee)
	if s.Load > 0 {
		path += fmt.Sprintf("/load=%g", s.Load)
	}
	named := []string{"hosts", "senders", "size", "guarantee", "kill", "lab", "duration", "warmup", "seed"}
	var asked, defaults pflag.FlagSet
	s.Flags(&asked)
	usual.Flags(&defaults)
	asked.VisitAll(func(f *pflag.Flag) {
		if v := f.Value.String(); v != defaults.Lookup(f.Name).Value.String() && !slices.Contains(named, f.Name) {
			path += "/" + f.Name + "=" + v
		}
	})
	if s.Lab {
		path += "/place=lab"
	}
	return path
}

// Outputs are the places, besides the table, where results go. The fields have the names of
// flags; "" means nowhere.
type Outputs struct {
	JSON      string // a file for WriteJSON; "-" is standard output
	Report    string // a file for WriteReport
	CSV       string // a file for WriteCSV
	Benchstat string // a file for WriteBenchstat
	Hdr       string // a directory for a file of latency percentiles for each run
	Record    string // a directory that gets a new one for each record, see openRecord

	files []output
	dir   string // the new record
}

// output is a file that is replaced when there are results. Until they are written, they are in a file beside it, so that an
// interruption does not destroy older results.
type output struct {
	flag, path string
	file       *os.File                        // at path if that is a pipe or a device
	write      func(io.Writer, []Result) error // nil: it is written while the runs are made
}

// open opens everything before anything is measured, so that mistakes show at once.
func (o *Outputs) open(ctx context.Context, b *Options, where *site) (err error) {
	if o.JSON != "-" {
		err = o.add("json", o.JSON, WriteJSON)
	}
	if err == nil {
		err = o.add("report", o.Report, WriteReport)
	}
	if err == nil {
		err = o.add("csv", o.CSV, WriteCSV)
	}
	if err == nil {
		err = o.add("benchstat", o.Benchstat, WriteBenchstat)
	}
	if err == nil && o.Hdr != "" {
		if err = os.MkdirAll(o.Hdr, 0o777); err != nil {
			err = fmt.Errorf("hdr: %w", err)
		}
	}
	if err == nil && o.Record != "" {
		err = o.openRecord(ctx, b, where)
	}
	if err != nil {
		o.abandon()
	}
	return err
}

func (o *Outputs) add(flag, path string, write func(io.Writer, []Result) error) error {
	if path == "" {
		return nil
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	at := path
	if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
		at += ".new"
	}
	file, err := os.OpenFile(at, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	o.files = append(o.files, output{flag, path, file, write})
	return nil
}

// openRecord makes a directory that keeps the runs of b for others to look at:
//
//	YYYY-MM-DD-HHMM/
//	  environment.txt  the command, the machine and the versions
//	  table.txt        the table that was shown
//	  benchstat.txt    see WriteBenchstat
//	  details.tar.gz   see writeDetails
func (o *Outputs) openRecord(ctx context.Context, b *Options, where *site) error {
	var environment bytes.Buffer
	if err := describe(ctx, &environment, b.Version, b.Base.Lab, where.machines); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Record, 0o777); err != nil {
		return fmt.Errorf("record: %w", err)
	}
	dir := filepath.Join(o.Record, time.Now().Format("2006-01-02-1504"))
	if err := os.Mkdir(dir, 0o777); errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("record: %s exists; a minute later the directory has another name", dir)
	} else if err != nil {
		return fmt.Errorf("record: %w", err)
	}
	o.dir = dir
	if err := o.add("record", filepath.Join(dir, "table.txt"), nil); err != nil {
		return err
	}
	b.Table = recorded{io.MultiWriter(o.files[len(o.files)-1].file, b.Table), b.Table}
	return errors.Join(
		o.add("record", filepath.Join(dir, "benchstat.txt"), WriteBenchstat),
		o.add("record", filepath.Join(dir, "details.tar.gz"), writeDetails),
		o.add("record", filepath.Join(dir, "environment.txt"), func(w io.Writer, results []Result) error {
			_, err := fmt.Fprintf(w, "%s\nruns      %d of %d\n", &environment, len(results), len(b.Runs))
			return err
		}))
}

// recorded is a table that is shown and kept.
type recorded struct {
	io.Writer
	shown io.Writer
}

func (r recorded) Unwrap() io.Writer { return r.shown }

// commit writes the results. If they are not whole, because the runs were interrupted, it does not replace older ones.
func (o *Outputs) commit(results []Result, whole bool) (err error) {
	if o.JSON == "-" {
		err = WriteJSON(printable.Stdout, results)
	}
	for _, f := range o.files {
		if e := f.commit(results, whole); e != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", f.flag, e))
		}
	}
	if o.Hdr != "" {
		err = errors.Join(err, eachHdr(results, func(name string, text []byte) error {
			return os.WriteFile(filepath.Join(o.Hdr, name), text, 0o666)
		}))
	}
	return err
}

// abandon removes what was made for results that did not come.
func (o *Outputs) abandon() {
	for _, f := range o.files {
		f.abandon()
	}
	if o.dir != "" {
		os.Remove(o.dir)
	}
}

func (f *output) commit(results []Result, whole bool) (err error) {
	if f.write != nil {
		err = f.write(f.file, results)
	}
	if err = errors.Join(err, f.file.Close()); err != nil {
		f.abandon()
		return err
	}
	if f.path == f.file.Name() {
		return nil
	}
	if _, missing := os.Stat(f.path); missing == nil && !whole {
		return fmt.Errorf("%s still has the older results, and %s those of the runs that were finished", f.path, f.file.Name())
	}
	return os.Rename(f.file.Name(), f.path)
}

func (f *output) abandon() {
	if f.file.Close(); f.file.Name() != f.path {
		os.Remove(f.file.Name())
	}
}

// eachHdr calls write with a file name and the percentiles of every run that has a
// latency, in µs and in HdrHistogram's text form. The name begins with the number of the run,
// from 1.
func eachHdr(results []Result, write func(name string, text []byte) error) error {
	for i := range results {
		r := &results[i]
		if r.latency == nil {
			continue
		}
		name := strings.NewReplacer("/", "_", "=", "-").Replace(r.path())
		if r.Repetition > 0 {
			name += fmt.Sprintf("_run-%d", r.Repetition)
		}
		var text bytes.Buffer
		const ticks = 5 // lines for each halving of the distance to 100 %
		if _, err := r.latency.PercentilesPrint(&text, ticks, 1e3); err != nil {
			return err
		}
		if err := write(fmt.Sprintf("%03d_%s.hgrm", i+1, name), text.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// writeDetails writes an archive of result.json (see WriteJSON) and hdr/ (see eachHdr), which
// are too large to be kept as files.
func writeDetails(w io.Writer, results []Result) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	add := func(name string, text []byte) error {
		err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text)), ModTime: time.Now()})
		if err == nil {
			_, err = archive.Write(text)
		}
		return err
	}
	var all bytes.Buffer
	err := WriteJSON(&all, results)
	return errors.Join(err, add("result.json", all.Bytes()),
		eachHdr(results, func(name string, text []byte) error { return add("hdr/"+name, text) }),
		archive.Close(), compressed.Close())
}

// Environment is what figures depend on besides the scenario.
type Environment struct {
	Kernel  string `json:"kernel"`
	Cores   int    `json:"cores"`
	RmemMax int    `json:"rmem_max"` // bytes; 0 = not known
	AES     bool   `json:"aes"`      // the processor has instructions for it, which sealing needs to be fast
	Version string `json:"version"`
}

func newEnvironment(version string) Environment {
	e := Environment{Kernel: fileText("/proc/sys/kernel/osrelease"), Cores: runtime.NumCPU(), Version: version,
		AES: cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ || cpu.ARM64.HasAES && cpu.ARM64.HasPMULL}
	if e.Kernel == "" {
		e.Kernel = runtime.GOOS
	}
	e.RmemMax, _ = strconv.Atoi(fileText("/proc/sys/net/core/rmem_max"))
	return e
}

// fileText returns the text of a file, or "" if there is none.
func fileText(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}

// Machine describes this machine in a line: processor, cores, kernel, Go.
func Machine() string {
	e := newEnvironment("")
	return fmt.Sprintf("%s, %d cores, kernel %s, %s", procValue("/proc/cpuinfo", "model name"), e.Cores, e.Kernel, runtime.Version())
}

// procValue returns the value of the first line of a file that begins with a name.
func procValue(path, name string) string {
	for line := range strings.Lines(fileText(path)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return "not known"
}

// environment prints what figures depend on, for the network interface $1.
const environment = `row() { printf '%-9s %s\n' "$1" "$2"; }
row commit "$(git rev-parse HEAD) $(git status --porcelain --untracked-files=no | grep -q . && echo with changes)"
row kernel "$(uname -srm)"
row processor "$(sed -n '/^model name/ { s/.*: //p; q }' /proc/cpuinfo)"
row cores "$(nproc)"
row memory "$(sed -n 's/^MemTotal: *//p' /proc/meminfo)"
for limit in rmem_max wmem_max; do row $limit "$(cat /proc/sys/net/core/$limit)"; done
row mtu "$(cat /sys/class/net/$1/mtu) ($1)"
printf '\noffloads of %s:\n' "$1"
ethtool -k "$1" | grep -v ': off \[fixed\]'
true`

// describe writes what figures depend on, with the network interface of each machine, of a lab, or of
// loopback.
func describe(ctx context.Context, w io.Writer, version string, inLab bool, machines []*machine) error {
	command := append([]string{"stampede"}, os.Args[1:]...) // wherever go run has put the program
	fmt.Fprintf(w, "%-9s %s\n%-9s %s\n%-9s %s\n", "command", shell(command), "stampede", version, "go", runtime.Version())
	for _, m := range machines {
		text, err := m.Output("sh", "-c", environment, "sh", m.device)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "\n%s, %v\n%s", m.Name, m.address[4], text)
	}
	if machines != nil {
		return nil
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", environment, "sh", "lo")
	if inLab {
		l, err := lab.New(ctx, 1)
		if err != nil {
			return err
		}
		defer l.Close()
		cmd = l.Hosts[0].Command(ctx, "sh", "-c", environment, "sh", lab.Interface)
	}
	cmd.Stdout, cmd.Stderr = w, w // what is missing is part of the environment too
	return cmd.Run()
}

// shell writes a command as one would type it.
func shell(words []string) string {
	quoted := slices.Clone(words)
	for i, w := range words {
		if w == "" || strings.Trim(w, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=./,:@%+") != "" {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
