package fabric

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"stampede/internal/text/printable"
	"stampede/internal/text/table"
)

// column is a figure of each host.
type column struct {
	title, unit string // the two lines of the column's heading in the text table
	name        string // the column's heading in CSV
	values      []float64
	zero        bool // whether 0 is printed as a value; otherwise it means unknown
}

// columns returns the figures of the hosts: rates in Gbit/s, shares in percent, times in µs.
func (r *Result) columns() []column {
	j := newJudge(r, nil)
	each := func(of func(host int) float64) (values []float64) {
		for host := range r.Hosts {
			values = append(values, of(host))
		}
		return values
	}
	giga := func(rates []float64) []float64 { return each(func(i int) float64 { return rates[i] / 1e9 }) }
	tcp := func(test Test) []float64 { // the slower direction
		in, out := j.rates(true, test), j.rates(false, test)
		return each(func(i int) float64 { return lower(in[i], out[i]) / 1e9 })
	}
	e := newEvidence(len(r.Hosts), r.lostDatagrams())
	lost := func(in bool) []float64 {
		return each(func(i int) float64 {
			if sum, _ := e.sum(i, in); sum.tried > 0 {
				return 100 * sum.share()
			}
			return -1
		})
	}
	return []column{
		{"link", "Gbit/s", "link_gbit", each(func(i int) float64 { return r.Hosts[i].Speed / 1e9 }), false},
		{"UDP in", "Gbit/s", "udp_in_gbit", giga(j.rates(true)), false},
		{"UDP out", "Gbit/s", "udp_out_gbit", giga(j.rates(false)), false},
		{"TCP ×1", "Gbit/s", "tcp_one_gbit", tcp(TCPOne), false},
		{fmt.Sprint("TCP ×", r.Streams), "Gbit/s", "tcp_many_gbit", tcp(TCPMany), false},
		{"other use", "Gbit/s", "other_gbit", each(func(i int) float64 { return float64(int(max(r.Hosts[i].Other.In, r.Hosts[i].Other.Out)/1e6)) / 1e3 }), true},
		{"lost in", "%", "lost_in_percent", lost(true), true},
		{"lost out", "%", "lost_out_percent", lost(false), true},
		{"min RTT", "µs", "trip_us", j.trips(), false},
	}
}

// cell returns the figure of a host, or unknown.
func (c *column) cell(host int, unknown string) string {
	if v := c.values[host]; v > 0 || v == 0 && c.zero {
		return figure(v)
	}
	return unknown
}

// WriteCSV writes a line for each host, with the topics of its findings.
func (r *Result) WriteCSV(w io.Writer) error {
	columns := append(r.columns(), column{name: "loaded_p99_us", values: r.latencies(LatencyLoaded, p99)})
	var t table.Table
	head := []any{"host", "address"}
	for _, c := range columns {
		head = append(head, c.name)
	}
	t.Row(append(head, "findings")...)
	r.addRows(&t, columns, "")
	return t.WriteCSV(w)
}

func (r *Result) topicsOf(host string) string {
	var topics []string
	for _, f := range r.Findings {
		if slices.Contains(f.Hosts, host) {
			topics = append(topics, f.Topic)
		}
	}
	return strings.Join(slices.Compact(topics), " ")
}

// Print writes a line for each host, the notes, and last the verdict.
func (r *Result) Print(w io.Writer) error {
	text := r.table() + "\n" + r.speedLine() + r.latencyLine() + r.timelineLines()
	for _, line := range r.NoteLines() {
		text += printable.Fold(w, "note: "+line+"\n", "  ")
	}
	if _, err := io.WriteString(w, strings.TrimRight(text, "\n")+"\n\n"); err != nil {
		return err
	}
	if len(r.Findings) == 0 {
		_, err := fmt.Fprintln(w, r.Verdict())
		return err
	}
	_, err := printable.Alarm(w, printable.Fold(w, r.Verdict()+"\n", "  "))
	return err
}

func (r *Result) table() string {
	var t table.Table
	columns := slices.DeleteFunc(r.columns(), func(c column) bool { return r.Streams == 0 && strings.HasPrefix(c.title, "TCP") })
	titles, units := []any{"host", "address"}, []any{"", ""}
	for _, c := range columns {
		titles, units = append(titles, c.title), append(units, c.unit)
	}
	if len(r.Findings) > 0 {
		titles = append(titles, "fault")
	}
	t.Row(titles...)
	t.Row(units...)
	r.addRows(&t, columns, "-")
	return t.String()
}

// addRows adds a row for each host, also for those that could not be tested. It ends with the
// topics of the host's findings.
func (r *Result) addRows(t *table.Table, columns []column, unknown string) {
	for i, h := range r.Hosts {
		row := []any{h.Name, h.Address.Addr()}
		for _, c := range columns {
			row = append(row, c.cell(i, unknown))
		}
		t.Row(append(row, r.topicsOf(h.Name))...)
	}
	for _, name := range r.Untested {
		t.Row(slices.Concat([]any{name}, slices.Repeat([]any{unknown}, len(columns)+1), []any{r.topicsOf(name)})...)
	}
}

// speedLine warns if all seems fine, but far below the speed of the links. No host is blamed,
// because the CPUs may be the limit.
func (r *Result) speedLine() string {
	var speeds []float64
	for _, h := range r.Hosts {
		speeds = append(speeds, h.Speed)
	}
	rate, speed := median(newJudge(r, nil).rates(true)), median(speeds)
	if rate == 0 || rate >= speed/2 || len(r.Findings) > 0 {
		return ""
	}
	return fmt.Sprintf("most hosts reach %s %% of their link's speed: --speed judges that\n", figure(100*rate/speed))
}

func p50(l Link) float64 { return l.P50US }
func p99(l Link) float64 { return l.P99US }

// latencies returns a percentile of each host's round trips.
func (r *Result) latencies(test Test, percentile func(Link) float64) []float64 {
	return newJudge(r, nil).best(false, percentile, lower, test)
}

// latencyLine has the round trips of the median host.
func (r *Result) latencyLine() string {
	say := func(test Test) string {
		return fmt.Sprintf("%.0f/%.0f µs", median(r.latencies(test, p50)), median(r.latencies(test, p99)))
	}
	switch {
	case r.Tests[LatencyIdle] == nil:
		return ""
	case r.Tests[LatencyLoaded] == nil:
		return "RTT p50/p99, not judged: " + say(LatencyIdle) + "\n"
	}
	return "RTT p50/p99, not judged: " + say(LatencyIdle) + " idle (CPUs sleep), " + say(LatencyLoaded) + " while others flood\n"
}

// timelineLines lists the passes that saw other faults than the one before.
func (r *Result) timelineLines() string {
	const most = 20
	var lines []string
	for i, m := range r.Timeline {
		if i == 0 || m.faults != r.Timeline[i-1].faults {
			found := bounded(m.Found, "; ")
			lines = append(lines, fmt.Sprintf("%s  pass %d: %s\n", m.Time.Format(time.DateTime), i+1, cmp.Or(found, "no fault")))
		}
	}
	if len(lines) < 2 && len(r.Timeline) <= confirmingPasses {
		return ""
	}
	if len(lines) > most {
		lines = append(lines[:most], fmt.Sprintf("and %d more changes, which --json has\n", len(lines)-most))
	}
	return fmt.Sprintf("timeline of %d passes:\n%s", len(r.Timeline), strings.Join(lines, ""))
}

// NoteLines returns the notes in a bounded number of lines.
func (r *Result) NoteLines() []string { return abridge(r.Notes) }

// doubts are the topics of notes behind which a fault may hide.
var doubts = []string{"rare", "traffic", "cpu", "slow", "against"}

// Verdict returns the findings in a bounded number of lines, or says that there are none.
func (r *Result) Verdict() string {
	var all []Note
	for _, f := range r.Findings {
		all = append(all, Note{f.Topic, f.Hosts, f.String()})
	}
	if all != nil {
		lines := abridge(all)
		if len(r.Untested) > 0 {
			lines = append(lines, "not tested, and so not counted as bad: "+list(r.Untested))
		}
		return strings.Join(lines, "\n")
	}
	if slices.ContainsFunc(r.Notes, func(n Note) bool { return slices.Contains(doubts, n.Topic) }) {
		return fmt.Sprintf("no fault is proven on %d hosts, but see the notes", len(r.Hosts))
	}
	return fmt.Sprintf("all %d hosts are fine", len(r.Hosts))
}

// abridge returns the first texts of each topic, and a line with the hosts of the rest.
func abridge(all []Note) (lines []string) {
	var done []string
	for _, first := range all {
		if slices.Contains(done, first.Topic) {
			continue
		}
		done = append(done, first.Topic)
		alike := slices.DeleteFunc(slices.Clone(all), func(n Note) bool { return n.Topic != first.Topic })
		var rest []string
		for i, n := range alike {
			if i < mostAlike {
				lines = append(lines, n.Text)
			} else {
				rest = append(rest, n.About...)
			}
		}
		if more := len(alike) - mostAlike; more > 0 {
			lines = append(lines, fmt.Sprintf("and %d more of this kind, which --json has: %s", more, list(rest)))
		}
	}
	return lines
}
