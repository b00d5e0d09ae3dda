package bench

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"stampede/internal/text/printable"
)

// notes returns what a reader must know beside the figures of a run. Every output for people has them.
func (r *Result) notes() (notes []string) {
	if r.RateNotReached {
		unit, offered := r.unit()
		reached := offered * ratio(r.DeliveredPerS, r.OfferedPerS)
		notes = append(notes, fmt.Sprintf("rate not reached: %s of %s %s/s", grouped(reached), grouped(offered), unit))
	} else if r.stalled() {
		notes = append(notes, fmt.Sprintf("only %.0f %% of the rate came in the measured time, and the rest came late", 100*r.DeliveredPerS/r.OfferedPerS))
	}
	if r.diskExplainsTail() && !r.withinBound() {
		notes = append(notes, r.diskNote())
	}
	if h := r.mostPaused(); r.pausesExplainTail() {
		notes = append(notes, fmt.Sprintf("pauses explain the p99: %s stood still for up to %s, %s in all",
			h.label(), span(h.LongestPauseMS*1e3), span(h.PausedMS*1e3)))
	}
	if i := slices.IndexFunc(r.PerHost, HostResult.storesInMemory); i >= 0 {
		notes = append(notes, fmt.Sprintf("not on disk: %s has its data on %s; set TMPDIR to a directory on a disk",
			r.PerHost[i].label(), r.PerHost[i].FileSystem))
	}
	notes = append(notes, r.linkNotes()...)
	for i, reason := range r.Repeated {
		notes = append(notes, fmt.Sprintf("try %d was repeated: %s", i+1, reason))
	}
	if r.countsChanges() {
		notes = append(notes, fmt.Sprintf("configuration changes after %s: %d", r.fault(), r.Changes))
	}
	notes = append(notes, r.idleNote()...)
	if r.BackupS > 0 {
		notes = append(notes, fmt.Sprintf("the backup took %.1f s", r.BackupS))
	}
	notes = append(notes, r.fallbackNotes()...)
	if r.LackedCPU != "" {
		notes = append(notes, r.LackedCPU)
	}
	return notes
}

func (r *Result) diskNote() string {
	return "limited by the disk: a write with its sync has a p99 of " + span(r.diskP99())
}

func (h HostResult) storesInMemory() bool { return h.FileSystem == "tmpfs" || h.FileSystem == "ramfs" }

func (r *Result) linkNotes() (notes []string) {
	if k := r.Link; k != nil {
		share := fmt.Sprintf("%.0f %% of the link", k.SharePercent)
		if r.BulkTCP > 0 {
			share += fmt.Sprintf(", TCP %.0f %%", k.TCPPercent)
		}
		notes = append(notes, fmt.Sprintf("%s; %s packets dropped, %.1f %% at the worst port",
			share, grouped(float64(k.Dropped)), k.DroppedPercent))
	}
	what, l := "small message", r.ProbeUS
	if l == nil {
		what, l = "bare datagram", r.ProbeUDPUS
	}
	if l != nil {
		p99 := briefP99.cell(&row{Result: &Result{LatencyUS: l}})
		notes = append(notes, fmt.Sprintf("a %s beside it: p50 %s, p99 %s, %d timed", what, span(l.P50), p99, l.Count))
	}
	return notes
}

// fileSystems returns the types of the file systems on which services had their data.
func fileSystems(results []Result) string {
	var names []string
	for i := range results {
		for _, h := range results[i].PerHost {
			if h.FileSystem != "" && !slices.Contains(names, h.FileSystem) {
				names = append(names, h.FileSystem)
			}
		}
	}
	return strings.Join(names, ", ")
}

// countsChanges reports whether the run has a fault after which it counts the changes of the configuration.
func (r *Result) countsChanges() bool {
	return r.Kill != "" && r.Error == "" && r.engine().client != consensus
}

// fault names what Kill has done.
func (r *Result) fault() string {
	if r.breaksLink() {
		return "the failure of link 1"
	}
	return "the crash"
}

func (r *Result) idleNote() []string {
	if r.IdleCPUPercent == 0 {
		return nil
	}
	return []string{fmt.Sprintf("each host takes %.2f %% of a core, and receives %s datagrams/s", r.IdleCPUPercent, grouped(r.IdleDatagramsPerS))}
}

// fallbackNotes names the settings that were not in effect.
func (r *Result) fallbackNotes() (notes []string) {
	others := maps.Clone(r.NotInEffect)
	if r.SocketFallback != "" {
		notes = append(notes, fmt.Sprintf("measured with socket udp, not the one that was asked for: %s", r.SocketFallback))
		delete(others, "socket")
	}
	return append(notes, r.effectNotes(others)...)
}

// remarks returns the notes, after the reason why the run has no figures if there is one.
func (r *Result) remarks() []string {
	if err := r.Wrong(); err != nil {
		return append([]string{err.Error()}, r.notes()...)
	}
	if r.DeliveredPerS == 0 {
		return append([]string{"nothing was delivered in the measured time"}, r.notes()...)
	}
	return r.notes()
}

// notesOfAll is Result.notes for all repetitions of a run.
func (w *row) notesOfAll() (notes []string) {
	crashes, repeated := map[uint64]int{}, 0
	for _, r := range w.repetitions {
		if repeated += len(r.Repeated); r.countsChanges() {
			crashes[r.Changes]++
		}
	}
	if missed := missedRates(w.repetitions); missed > 0 {
		notes = append(notes, fmt.Sprintf("rate not reached in %d of %d runs", missed, w.runs))
	}
	var counts []string
	for _, changes := range slices.Sorted(maps.Keys(crashes)) {
		counts = append(counts, fmt.Sprintf("%d in %d of %d runs", changes, crashes[changes], w.runs))
	}
	if counts != nil {
		notes = append(notes, "configuration changes after "+w.fault()+": "+strings.Join(counts, ", "))
	}
	notes = append(notes, w.idleNote()...)
	if n := slices.IndexFunc(w.repetitions, func(r *Result) bool { return r.fallbackNotes() != nil }); n >= 0 {
		notes = append(notes, w.repetitions[n].fallbackNotes()...)
	}
	if repeated > 0 {
		notes = append(notes, fmt.Sprintf("tries that were repeated, and are not counted: %d", repeated))
	}
	return notes
}

// caveats returns a sentence for each reason to distrust the figures of all runs.
func caveats(results []Result) (sentences []string) {
	add := func(text string, applies func(*Result) bool) {
		if n := len(filter(pointers(results), applies)); n > 0 {
			sentences = append(sentences, fmt.Sprintf(text, n, len(results)))
		}
	}
	add("%d of %d runs took more than one try. The figures are those of the last try.",
		func(r *Result) bool { return len(r.Repeated) > 0 })
	add("In %d of %d runs the hosts lacked CPU time, which makes the figures worse. "+
		"Stop other programs, or lift limits on CPU time, and measure again.",
		func(r *Result) bool { return r.LackedCPU != "" })
	add("In %d of %d runs the rate was not reached. Their latency is left out, because it only grows with --duration.",
		func(r *Result) bool { return r.RateNotReached && r.Suite != loadSuite })
	add("In %d of %d runs the p99 comes from pauses of the hosts.", (*Result).pausesExplainTail)
	add("In %d of %d runs the data of a service was in memory, not on disk.",
		func(r *Result) bool { return slices.ContainsFunc(r.PerHost, HostResult.storesInMemory) })
	return sentences
}

func writeCaveats(w io.Writer, results []Result) {
	if names := fileSystems(results); names != "" {
		writeWrapped(w, "", "The services had their data on "+names+".")
	}
	if sentences := caveats(results); sentences != nil {
		fmt.Fprintln(w)
		writeWrapped(w, "", sentences...)
	}
}

// writeWrapped writes each paragraph in lines that fit a terminal.
func writeWrapped(w io.Writer, indent string, paragraphs ...string) {
	for _, text := range paragraphs {
		for line := range printable.Wrap(text, printable.Columns-len(indent)) {
			fmt.Fprintln(w, indent+line)
		}
	}
}
