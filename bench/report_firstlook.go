package bench

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"stampede/internal/text/table"
	"stampede/internal/text/webpage"
)

// The first look is what stampede bench shows without flags. It fits a screen of 80 × 24, and avoids the project's own terms.

const aboutFirstLook = "Rates count what each process receives. That of plain UDP has the same batching, " +
	"but no ordering and no work for each message. p50 is the median."

var firstLookHead = []string{"", "Stampede", "plain UDP"}

// plainFigure says what a run of the first look measures.
func (s *Scenario) plainFigure() string {
	switch {
	case s.killed() > 0:
		return "pause after kill -9 of the leader, with crash notice"
	case s.Echo:
		return "round trip with busy polling, p50"
	case s.Rate == 0:
		return fmt.Sprintf("messages/s of %s bytes", grouped(float64(s.Size)))
	case s.Via == "serve":
		return fmt.Sprintf("delivery to a callback at %s messages/s, p50", grouped(s.offered()))
	}
	return fmt.Sprintf("delivery at %s messages/s, p50", grouped(s.offered()))
}

func (s *Scenario) plainTitle() string {
	title, _, _ := strings.Cut(s.plainFigure(), ", ")
	if s.engine().baseline {
		return title + " on plain UDP"
	}
	return title
}

func (r *row) plainValue() string {
	switch {
	case r.right < r.runs:
		return "WRONG"
	case r.crashed():
		return span(r.GapMS * 1e3)
	case r.Rate == 0:
		return grouped(r.DeliveredPerS)
	case r.RateNotReached || r.LatencyUS.count() == 0:
		return "overloaded"
	}
	return span(r.slower((*Latency).p50))
}

// firstLookRows returns the rows below firstLookHead.
func firstLookRows(results []Result) (rows [][]string) {
	for _, engines := range groupBy(summarize(results), func(r row) string { return r.plainFigure() }) {
		cells := []string{engines[0].plainFigure(), "", ""}
		for _, r := range engines {
			if r.engine().baseline {
				cells[2] = r.plainValue()
			} else {
				cells[1] = r.plainValue()
			}
		}
		rows = append(rows, cells)
	}
	return rows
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
	fmt.Fprintf(w, "\nStampede %s: %d processes on this machine's %d cores\n", first.Version, first.Hosts, first.Cores)
	for _, cells := range slices.Insert(firstLookRows(results), 0, firstLookHead) {
		io.WriteString(w, table.Widths{-53, 11, 11}.Line(cells[0], cells[1], cells[2]))
	}
	fmt.Fprintln(w)
	writeWrapped(w, "", aboutFirstLook)
	writeWrapped(w, "", first.batchingNotes()...)
	writeChecked(w, filter(results, func(r Result) bool { return !r.engine().baseline }))
}

func firstLookSection(results []Result) webpage.Section {
	t := webpage.Table{Head: firstLookHead, Text: aboutFirstLook}
	for _, cells := range firstLookRows(results) {
		t.Rows = append(t.Rows, pageCells(cells))
	}
	return webpage.Section{Title: "A first look", Text: strings.Join(results[0].batchingNotes(), " "), Tables: []webpage.Table{t}}
}
