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
	for i, reason := range r.Repeated {
		notes = append(notes, fmt.Sprintf("try %d was repeated: %s", i+1, reason))
	}
	if r.Kill != "" && r.Error == "" {
		notes = append(notes, fmt.Sprintf("configuration changes after %s: %d", r.fault(), r.Changes))
	}
	notes = append(notes, r.idleNote()...)
	if r.BackupS > 0 {
		notes = append(notes, fmt.Sprintf("the backup took %.1f s", r.BackupS))
	}
	notes = append(notes, r.fallbackNote()...)
	if r.LackedCPU != "" {
		notes = append(notes, r.LackedCPU)
	}
	return notes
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

func (r *Result) fallbackNote() []string {
	if r.SocketFallback == "" {
		return nil
	}
	return []string{fmt.Sprintf("measured with socket udp, not %s: %s", r.asked.Socket, r.SocketFallback)}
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
		if repeated += len(r.Repeated); r.Kill != "" && r.Error == "" {
			crashes[r.Changes]++
		}
	}
	var counts []string
	for _, changes := range slices.Sorted(maps.Keys(crashes)) {
		counts = append(counts, fmt.Sprintf("%d in %d of %d runs", changes, crashes[changes], w.runs))
	}
	if counts != nil {
		notes = append(notes, "configuration changes after "+w.fault()+": "+strings.Join(counts, ", "))
	}
	notes = append(notes, w.idleNote()...)
	if n := slices.IndexFunc(w.repetitions, func(r *Result) bool { return r.SocketFallback != "" }); n >= 0 {
		notes = append(notes, w.repetitions[n].fallbackNote()...)
	}
	if repeated > 0 {
		notes = append(notes, fmt.Sprintf("tries that were repeated, and are not counted: %d", repeated))
	}
	return notes
}

// caveats returns a sentence for each reason to distrust the figures of all runs.
func caveats(results []Result) (sentences []string) {
	repeated, lacked := 0, 0
	for i := range results {
		repeated += min(1, len(results[i].Repeated))
		lacked += min(1, len(results[i].LackedCPU))
	}
	if repeated > 0 {
		sentences = append(sentences, fmt.Sprintf("%d of %d runs took more than one try. The figures are those of the last try.", repeated, len(results)))
	}
	if lacked > 0 {
		sentences = append(sentences, fmt.Sprintf("In %d of %d runs the hosts lacked CPU time, which makes the figures worse. "+
			"Stop other programs, or lift limits on CPU time, and measure again.", lacked, len(results)))
	}
	return sentences
}

func writeCaveats(w io.Writer, results []Result) {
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
