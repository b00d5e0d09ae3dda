package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"stampede/internal/lab/fleet"
	"stampede/internal/text/printable"
	"stampede/internal/text/table"
	"stampede/internal/text/webpage"
)

// The first look is the summary that stampede bench shows without flags, or with only those in firstLookFlags of
// cmd/stampede. It fits a screen of 80 × 24, and avoids the project's own terms.

// socketLimit is what reports call the engines raw and roundtrip, which measure plain UDP sockets.
const socketLimit = "socket limit"

const aboutFirstLook = "Rates count what each process receives, and p50 is the median. A cluster of several hosts needs encryption. " +
	"The " + socketLimit + " is plain UDP that replays packed datagrams, with no ordering and no work for each message."

var firstLookHead = []string{"", "unencrypted", "encrypted", socketLimit}

// firstLookColumn returns the index in firstLookHead at which a run is shown.
func (s *Scenario) firstLookColumn() int {
	switch {
	case s.engine().baseline:
		return 3
	case s.sealed():
		return 2
	}
	return 1
}

// plainFigure says what a run of the first look measures.
func (s *Scenario) plainFigure() string {
	switch {
	case s.killed() > 0 && s.CrashNotice:
		return "pause with the optional crash notice"
	case s.killed() > 0:
		return "pause after kill -9 of the ordering host"
	case s.Echo:
		return "round trip with busy polling, p50"
	case s.Rate == 0:
		return fmt.Sprintf("messages/s of %s bytes", grouped(float64(s.Size)))
	case s.via() == viaServe:
		return fmt.Sprintf("delivery to a callback at %s messages/s, p50", grouped(s.offered()))
	}
	return fmt.Sprintf("delivery at %s messages/s, p50", grouped(s.offered()))
}

func (s *Scenario) plainTitle() string {
	title := strings.TrimSuffix(s.plainFigure(), ", p50")
	if column := s.firstLookColumn(); column > 1 {
		title += ", " + firstLookHead[column]
	}
	return title
}

func (r *row) plainValue() string {
	switch {
	case r.right < r.runs:
		return "WRONG"
	case r.crashed():
		return span(r.GapMS * 1e3)
	case slices.ContainsFunc(r.repetitions, (*Result).understatesLimit):
		return ">" + grouped(r.DeliveredPerS)
	case r.Rate == 0:
		return grouped(r.DeliveredPerS)
	case r.RateNotReached || r.LatencyUS.count() == 0:
		return "overloaded"
	}
	return span(r.slower((*Latency).p50))
}

// firstLookRows returns the rows below firstLookHead. To fit the screen, it omits the runs with a rate that deliver to a
// callback, or whose rate is below 1000 messages/s.
func firstLookRows(results []Result) (rows [][]string) {
	shown := filter(summarize(results), func(r row) bool { return r.Rate == 0 || r.Rate >= 1000 && r.asked.via() != viaServe })
	// The failover with the crash notice is measured before the one with the default settings, but is shown after it.
	withNotice := func(r row) bool { return r.CrashNotice }
	shown = append(filter(shown, func(r row) bool { return !withNotice(r) }), filter(shown, withNotice)...)
	for _, runs := range groupBy(shown, func(r row) string { return r.asked.plainFigure() }) {
		cells := make([]string, len(firstLookHead))
		cells[0] = runs[0].asked.plainFigure()
		for _, r := range runs {
			cells[r.firstLookColumn()] = r.plainValue()
		}
		rows = append(rows, cells)
	}
	return rows
}

// describeHosts says where the hosts of a run were.
func (r *Result) describeHosts() string {
	if r.Machines == 0 {
		return fmt.Sprintf("%d processes on this machine's %d cores", r.Hosts, r.Cores)
	}
	var names []string
	for _, h := range r.PerHost {
		names = append(names, h.Name)
	}
	if len(names) > 2 && len(strings.Join(names, ", ")) > printable.Columns/2 {
		names = []string{names[0], "…", names[len(names)-1]} // writeMachines has listed them all
	}
	return strings.TrimSuffix(fmt.Sprintf("%d machines: %s", r.Hosts, strings.Join(names, ", ")), ": ")
}

// describeNetwork names the transport of the results, and what carried it.
func describeNetwork(results []Result) string {
	first := &results[0]
	text := fmt.Sprintf("IPv%d %s", first.IP, first.Transport)
	if slices.ContainsFunc(results, func(r Result) bool { return r.Echo && !r.engine().baseline && r.Transport != first.Transport }) {
		text += " (round trip: unicast)"
	}
	switch {
	case first.Lab:
		return text + " between network namespaces"
	case first.Machines == 0:
		return text + " on loopback"
	}
	text += first.describeCard()
	// The uncertainty of the clocks matters only if a message is timed from its sender to another host.
	timedByTwo := filter(pointers(results), func(r *Result) bool { return r.Rate > 0 && r.timesOthers() && !r.crashed() })
	if _, _, most := spread(timedByTwo, func(r *Result) float64 { return r.ClockUncertaintyUS }); most > 0 {
		text += "; delivery times ±" + span(most)
	}
	return text
}

// describeCard names the network card of the machines, or the slowest if they differ. It returns "" if the run has failed.
func (r *Result) describeCard() string {
	var cards []Card
	for _, h := range r.PerHost {
		if h.Card != nil {
			cards = append(cards, *h.Card)
		}
	}
	if cards == nil {
		return ""
	}
	slowest := fleet.Card(slices.MinFunc(cards, func(a, b Card) int { return cmp.Compare(a.Mbps, b.Mbps) }))
	if len(slices.Compact(cards)) > 1 {
		return ", slowest " + slowest.String()
	}
	return ", " + slowest.String()
}

// firstLookNotes explains the table.
func firstLookNotes(results []Result) string {
	if results[0].Hosts < 3 {
		return aboutFirstLook + " To measure the pause after a crash, use 3 hosts or more."
	}
	return aboutFirstLook
}

// batchingNotes says how well a flood was batched, and by which means.
func (r *Result) batchingNotes() []string {
	if r.Wrong() != nil || r.sentData == 0 {
		return nil
	}
	messages := 0.
	for _, h := range r.PerHost {
		messages += float64(h.Sent)
	}
	var features []string
	add := func(name string, used bool) {
		if used {
			features = append(features, name+" yes")
		} else {
			features = append(features, name+" no")
		}
	}
	add("sendmmsg", !r.portable)
	add("recvmmsg", !r.portable)
	add("GSO", r.GSO == "on")
	add("GRO", r.GRO == "on")
	return []string{
		fmt.Sprintf("Batching at %d bytes: %.1f messages per datagram, and %.1f datagrams per system call when sending, %.1f when receiving.",
			r.Size, messages/float64(r.sentData), ratio(float64(r.sentDatagrams), float64(r.sendCalls)), r.DatagramsPerReceive),
		"In use: " + strings.Join(features, ", ") + ".",
	}
}

// writeFirstLook writes the warnings first, so that the figures stay on the screen however many there are.
func writeFirstLook(w io.Writer, results []Result) {
	if len(results) == 0 {
		return
	}
	first := &results[0]
	if warnings := caveats(results, (*Result).plainTitle); warnings != nil {
		fmt.Fprintln(w)
		writeWrapped(w, "", warnings...)
	}
	fmt.Fprintln(w)
	writeWrapped(w, "", "Stampede "+first.Version+": "+first.describeHosts(), describeNetwork(results))
	for _, cells := range slices.Insert(firstLookRows(results), 0, firstLookHead) {
		io.WriteString(w, table.Widths{-40, 11, 11, 12}.Line(cells[0], cells[1], cells[2], cells[3]))
	}
	fmt.Fprintln(w)
	writeWrapped(w, "", firstLookNotes(results))
	writeWrapped(w, "", first.batchingNotes()...)
	writeChecked(w, results)
}

func firstLookSection(results []Result) webpage.Section {
	first := &results[0]
	t := webpage.Table{Head: firstLookHead, Text: strings.Join(append(first.batchingNotes(), firstLookNotes(results)), " ")}
	for _, cells := range firstLookRows(results) {
		t.Rows = append(t.Rows, pageCells(cells))
	}
	return webpage.Section{Title: "A first look", Text: first.describeHosts() + "; " + describeNetwork(results), Tables: []webpage.Table{t}}
}
