package bench

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"stampede/internal/text/printable"
	"stampede/internal/text/table"
)

// writeJSON writes results as one array.
func writeJSON(w io.Writer, results []Result) error {
	type saved struct {
		*Result
		Page pageData `json:"page,omitzero"`
	}
	all := []saved{} // never null
	for _, r := range pointers(results) {
		all = append(all, saved{r, r.pageData()})
	}
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(all)
}

// writeBenchstat writes a line for every run that was right, in the format of Go's
// benchmarks (golang.org/design/14313-benchmark-format), which benchstat reads.
// Repetitions of a run have the same name. An op is a delivery at one host.
// Comments name the runs that were wrong, repeated or left out.
func writeBenchstat(w io.Writer, results []Result) error {
	results = restored(results)
	var b strings.Builder
	fmt.Fprintf(&b, "goos: %s\ngoarch: %s\npkg: stampede/bench\n", runtime.GOOS, runtime.GOARCH)
	if len(results) > 0 {
		fmt.Fprintf(&b, "kernel: %s\nversion: %s\n", results[0].Kernel, results[0].Version)
	}
	b.WriteString("Unit msg/s better=higher\nUnit MB/s better=higher\n")
	for _, unit := range []string{"p50-ns", "p99-ns", "max-ns", "others-p50-ns", "others-p99-ns",
		"gap-ns", "cpu-ns/msg", "changes"} {
		fmt.Fprintf(&b, "Unit %s better=lower\n", unit)
	}
	comment := func(text string) { fmt.Fprintf(&b, "# %s\n", printable.Line(text)) } // readers ignore such lines
	comment("to compare two files: benchstat -ignore version,kernel OLD NEW")
	for i := range results {
		r := &results[i]
		for _, text := range r.missing {
			comment(text)
		}
		for _, note := range r.remarks() {
			comment(r.asked.path() + ": " + note)
		}
		if !r.hasGap() || r.DeliveredPerS+r.GapMS == 0 {
			continue
		}
		fmt.Fprintf(&b, "Benchmark%s-%d %d", r.asked.path()+r.setupPath(), r.Cores, max(1, r.delivered()))
		add := func(unit string, v float64) {
			if v > 0 {
				fmt.Fprintf(&b, " %.6g %s", v, unit)
			}
		}
		add("ns/op", ratio(1e9, r.DeliveredPerS))
		add("msg/s", r.DeliveredPerS)
		add("MB/s", r.MBPerS)
		if l := r.LatencyUS; l != nil && !r.RateNotReached {
			add("p50-ns", l.P50*1e3)
			add("p99-ns", l.p99()*1e3)
			add("max-ns", l.Max*1e3)
			add("others-p50-ns", r.LatencyOthersUS.p50()*1e3)
			add("others-p99-ns", r.LatencyOthersUS.p99()*1e3)
		}
		add("gap-ns", r.GapMS*1e6)
		add("cpu-ns/msg", r.CPUNsPerDelivery)
		if r.Kill != "" {
			add("changes", float64(r.Changes))
		}
		b.WriteByte('\n')
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// csvHead has the names of the columns. Releases only append to it, and the first had those up to "error".
var csvHead = []any{
	"suite", "scenario", "engine", "repetition", "hosts", "senders", "size", "guarantee", "rate",
	"delivered_per_s", "mb_per_s", "p50_us", "p99_us", "max_us", "gap_ms", "cpu_ns_per_delivery", "error",
	"configuration_changes", "tries", "repeated", "lacked_cpu", "socket_fallback",
	"timed", "rate_not_reached", "others_p50_us", "others_p99_us", "clock_uncertainty_us",
	"duration_s", "link_share_percent", "link_dropped_percent", "probe_p50_us", "variant", "not_in_effect", "setup",
	"reads_p50_us", "reads_p99_us", "datagrams_per_send", "datagrams_per_receive", "probe_p99_us",
	"seal", "mix", "p999_us", "wire_bytes_per_message",
}

// writeCSV writes a line for every run, under a line with the names of the columns, which are those in the JSON. A run that was
// not right has no figures, and a reason.
func writeCSV(w io.Writer, results []Result) error {
	var t table.Table
	t.Row(csvHead...)
	for i := range results {
		r := &results[i]
		l, link, reason := cmp.Or(r.LatencyUS, &Latency{}), cmp.Or(r.Link, &LinkUse{}), ""
		if err := r.Wrong(); err != nil {
			reason = err.Error()
		}
		line := []any{r.Suite, r.Name, r.Engine, r.Repetition, r.Hosts, r.Senders, r.Size, r.Guarantee}
		for _, v := range []float64{r.Rate, r.DeliveredPerS, r.MBPerS, l.P50, l.P99, l.Max, r.GapMS, r.CPUNsPerDelivery} {
			line = append(line, strconv.FormatFloat(v, 'g', 6, 64))
		}
		t.Row(append(line, reason, r.Changes, max(1, r.Tries), strings.Join(r.Repeated, " | "), r.LackedCPU, r.SocketFallback,
			l.Count, r.RateNotReached, r.LatencyOthersUS.p50(), r.LatencyOthersUS.p99(), r.ClockUncertaintyUS,
			r.DurationS, link.SharePercent, link.DroppedPercent, r.ProbeUS.p50(),
			r.Variant, strings.Join(r.effectNotes(r.NotInEffect), " | "), r.Setup,
			r.LatencyReadsUS.p50(), r.LatencyReadsUS.p99(), r.DatagramsPerSend, r.DatagramsPerReceive, r.ProbeUS.p99(),
			r.Seal, r.Mix, l.P999, r.WireBytesPerMessage)...)
	}
	return t.WriteCSV(w)
}

// path names a run, whatever its repetition, with all settings that differ from
// plainScenario: Flood/engine=raw/hosts=3/….
func (s Scenario) path() string {
	kind := "Flood"
	switch {
	case s.Kill == killSequencer:
		kind = "Failover"
	case s.Rate > 0 || s.Load > 0 || s.engine().pingPong:
		kind = "Latency"
	}
	path := fmt.Sprintf("%s/engine=%s/hosts=%d/senders=%d/size=%s/guarantee=%s", kind, s.Engine, s.Hosts, s.Senders, s.sizes(), s.Guarantee)
	if s.Load > 0 {
		path += fmt.Sprintf("/load=%g", s.Load)
		s.Rate = 0 // the rate differs between repetitions
	}
	named := []string{"hosts", "senders", "size", "guarantee", "lab", "duration", "warmup", "seed"}
	if s.Kill == killSequencer {
		named = append(named, "kill")
	}
	for _, f := range s.changedFlags() {
		if !slices.Contains(named, f.Name) {
			path += "/" + f.Name + "=" + strings.ReplaceAll(f.Value.String(), " ", "")
		}
	}
	if s.Lab {
		path += "/place=lab"
	} else if s.Machines > 0 {
		path += "/place=machines"
	}
	return path
}

// writeDetails writes an archive of result.json (see writeJSON) and hdr/ (see eachHdr), which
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
	err := writeJSON(&all, results)
	return errors.Join(err, add(resultsName, all.Bytes()),
		eachHdr(results, func(name string, text []byte) error { return add("hdr/"+name, text) }),
		archive.Close(), compressed.Close())
}
