package chaos

import (
	"fmt"
	"io"
	"slices"
	"time"

	"stampede/internal/text/table"
)

// Print writes a line for each fault and for each kind of fault, and the outcome.
func (r *Result) Print(w io.Writer) error {
	var faults, byKind table.Table
	if len(r.Done) > 0 {
		faults.Row("at", "for", "what", "longest silence", "after its end")
	}
	for i := range r.Done {
		d := &r.Done[i]
		text := longestOf(d.Silences)
		for _, s := range d.Silences[min(1, len(d.Silences)):] {
			text += fmt.Sprintf(", %.1f at %d", float64(s.Last)/1e6, s.Host)
		}
		faults.Row(fmt.Sprintf("%.3f s", d.At.Seconds()), d.Last, &d.Fault, text, longestOf(d.Later))
	}
	for k, kind := range kinds {
		n, during, later, unanswered := 0, durations{}, durations{}, durations{}
		for i := range r.Done {
			if d := &r.Done[i]; d.Kind == Kind(k) {
				n++
				during.add(d.Silences)
				later.add(d.Later)
				unanswered = append(unanswered, d.Unanswered)
			}
		}
		if n == 0 {
			continue
		}
		service := ""
		if r.Calls != nil {
			service = fmt.Sprint("service without an answer ", unanswered)
		}
		byKind.Row(kind.word, fmt.Sprint(n, " times"), fmt.Sprint("longest silence ", during), fmt.Sprintf("after %s %v", kind.end, later), service)
	}
	io.WriteString(w, faults.String()+byKind.String())
	if r.Calls != nil {
		fmt.Fprintf(w, "service: %v\n", r.Calls)
	}
	if r.Outside != nil {
		fmt.Fprintf(w, "outside: %v\n", r.Outside)
	}
	if r.Stops > 0 {
		fmt.Fprintf(w, "orderly stops that have lost no successful send: %d\n", r.Stops)
	}
	if r.Excused > 0 {
		fmt.Fprintf(w, "configuration events that are not held against the links, because the machine had stopped a process: %d\n", r.Excused)
	}
	_, err := fmt.Fprintf(w, "together %v after the start and %v after the last fault\n", r.Formed.Round(time.Millisecond), r.Healed.Round(time.Millisecond))
	return err
}

// longestOf describes the first of silences, which are sorted.
func longestOf(all []Silence) string {
	if len(all) == 0 {
		return "-"
	}
	more := ""
	if all[0].Open {
		more = "more than "
	}
	return fmt.Sprintf("%s%s at host %d", more, milliseconds(all[0].Last), all[0].Host)
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%.1f ms", float64(d)/1e6) }

// durations are printed as their median and their maximum.
type durations []time.Duration

// add adds the longest of silences, which are sorted, if there is one.
func (s *durations) add(silences []Silence) {
	if len(silences) > 0 {
		*s = append(*s, silences[0].Last)
	}
}

func (s durations) String() string {
	if len(s) == 0 {
		return "unknown"
	}
	sorted := slices.Sorted(slices.Values(s))
	return fmt.Sprintf("p50 %s, max %s", milliseconds(sorted[(len(s)-1)/2]), milliseconds(sorted[len(s)-1]))
}
