package bench

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"stampede/internal/text/printable"
)

// This file has the narrow table, with the figures that fit on a terminal.

// about says in words what a run is: flood safe, flood corosync-udp.
func (s *Scenario) about() string {
	text := s.Name
	if s.Guarantee != "agreed" && s.Guarantee != none {
		text += " " + s.Guarantee
	}
	switch {
	case s.Echo && s.engine().baseline:
		text += " bare UDP"
	case s.Engine != Default().Engine:
		text += " " + s.Engine
	}
	return text
}

// briefSubject returns the columns that describe the runs, and leaves room for others.
func briefSubject(runs []Scenario, others ...column) []column {
	longest, size := othersWidth, len("size")
	for i := range runs {
		longest, size = max(longest, utf8.RuneCountInString(runs[i].about())), max(size, len(briefSize(&runs[i])))
	}
	columns := append([]column{{"run", 0, func(r *row) string { return r.about() }}, {"size", size, func(r *row) string { return briefSize(&r.Scenario) }},
		figure("messages/s", 10, grouped, func(r *row) float64 { return r.DeliveredPerS })}, others...)
	if !slices.ContainsFunc(runs, func(s Scenario) bool { return !s.Echo }) {
		columns = slices.Delete(columns, 2, 3) // the rate is in the name, which needs the room
	}
	room := printable.Columns
	for _, c := range columns[1:] {
		room -= max(c.width, -c.width) + len("  ")
	}
	columns[0].width = -min(longest, room)
	return columns
}

// briefSize is bytesOf for a column that has no room for a mix.
func briefSize(s *Scenario) string {
	if s.Mix != "" {
		return "mix"
	}
	return bytesOf(s)
}

func bytesOf(s *Scenario) string { return s.sizes() + " B" }

var (
	briefP50  = figure("p50", 7, span, latency((*Latency).p50))
	briefP99  = figure("p99", 7, span, latency((*Latency).p99))
	briefP999 = figure("p99.9", 7, span, latency((*Latency).p999))
	briefMax  = figure("longest", 7, span, latency((*Latency).longest))
	briefGap  = figure("gap", 7, span, func(r *row) float64 { return r.GapMS * 1e3 })
)

// span writes a time in µs with three digits.
func span(us float64) string {
	for _, unit := range []string{"µs", "ms"} {
		if us < 999.5 {
			return fmt.Sprintf("%.3g %s", us, unit)
		}
		us /= 1e3
	}
	if us < 999.5 {
		return fmt.Sprintf("%.3g s", us)
	}
	return fmt.Sprintf("%.0f s", us)
}

func briefColumns(runs []Scenario) []column {
	others := []column{briefP50, briefP99, timedColumn}
	if sweepsSizes(runs) { // The line has no room for both MB/s and the number of samples.
		others = []column{megabytes, briefP50, briefP99}
	}
	if slices.ContainsFunc(runs, func(s Scenario) bool { return s.hitsMember() }) {
		others = []column{briefP50, briefP99, briefMax}
	}
	if slices.ContainsFunc(runs, func(s Scenario) bool { return s.measuresGap() }) {
		others = append(others, briefGap)
	}
	if slices.ContainsFunc(runs, func(s Scenario) bool { return s.Join > 0 }) {
		others = append(others, join)
	}
	return briefSubject(runs, append(others, orderColumn)...)
}

// briefSummaryColumns are those of the medians.
func briefSummaryColumns(rows []row) []column {
	var runs []Scenario
	others := []column{briefP50}
	if slices.ContainsFunc(rows, func(r row) bool { return r.Rate > 0 || r.hitsMember() }) {
		others = append(others, briefP99)
	}
	if onlyEchoes(rows) {
		others = append(others, figure("÷bare", 5, hundredths, func(r *row) float64 { return r.Ratios["roundtrip"] }))
	}
	if slices.ContainsFunc(rows, func(r row) bool { return r.hitsMember() }) {
		others = append(others, briefMax)
	}
	if slices.ContainsFunc(rows, func(r row) bool { return r.GapMS > 0 }) {
		others = append(others, briefGap)
	}
	for i := range rows {
		runs = append(runs, rows[i].Scenario)
	}
	if sweepsSizes(runs) {
		others = slices.Insert(others, 0, megabytes)
	}
	return briefSubject(runs, append(others, rightColumn)...)
}

// sweepsSizes reports whether the runs are undisturbed floods of several sizes, which only MB/s can compare.
func sweepsSizes(runs []Scenario) bool {
	isOther := func(s Scenario) bool { return s.Rate+s.Load > 0 || s.Echo || s.disturbed() }
	differs := func(s Scenario) bool { return s.Size != runs[0].Size }
	return !slices.ContainsFunc(runs, isOther) && slices.ContainsFunc(runs, differs)
}

func onlyEchoes(rows []row) bool {
	return !slices.ContainsFunc(rows, func(r row) bool { return !r.Echo })
}

// ratios returns the ratios of a row, which would need many columns.
func (r *row) ratios() string {
	var all []string
	for _, relation := range relations {
		if v := r.Ratios[relation.name]; v != 0 {
			all = append(all, fmt.Sprintf("÷%s %s", relation.name, hundredths(v)))
		}
	}
	return strings.Join(all, ", ")
}

// beginBrief says what is run, and how long that takes.
func (t *runTable) beginBrief(s *Scenario, runs []Scenario, e Environment) {
	hosts, senders := "processes on this machine", "all"
	switch {
	case s.Machines > 0:
		hosts = "machines"
	case s.Lab:
		hosts = "network namespaces on this machine"
	}
	if s.Senders < s.Hosts {
		senders = fmt.Sprint(s.Senders)
	}
	sending := listed(runs, "senders", senders) + " sending"
	if s.hasGateway() {
		sending = "and a further one with an outside client, the gateway"
	}
	writeWrapped(t.w, "", fmt.Sprintf("Stampede %s: %s %s, %s", e.Version, listed(runs, "hosts", s.Hosts), hosts, sending))
	writeConditions(t.w, s, runs)
	var length time.Duration
	floods := 0
	for i := range runs {
		length += runs[i].Warmup + runs[i].Duration
		if runs[i].Rate+runs[i].Load == 0 {
			floods++
		}
	}
	if len(runs) > 1 && !hasLoadSuite(runs) {
		fmt.Fprintf(t.w, "%d runs, about %.0f s\n", len(runs), math.Ceil(length.Seconds()))
	}
	if floods > 0 && floods < len(runs) {
		fmt.Fprintln(t.w, "In a flood all send as fast as they can, so that messages wait in queues.")
	}
	writeWrapped(t.w, "", whatIsTimed(runs))
}
