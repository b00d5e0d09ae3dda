package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"stampede/internal/sim/situation"
)

// A report collects the findings of a search.
type report struct {
	revision   string
	otherSeeds bool
	accepted   []exception
	findings   [numVerdicts][]finding
}

// command returns the command that repeats a finding.
func (r *report) command(f finding) string {
	flags := "-only " + f.Name
	if r.otherSeeds {
		flags += " -other-seeds"
	}
	return "go run ./internal/sim/search " + flags + " " + r.revision
}

func (r *report) add(f finding) { r.findings[f.verdict] = append(r.findings[f.verdict], f) }

func (r *report) compared() int {
	return len(r.findings[similar]) + len(r.findings[better]) + len(r.findings[worse])
}

// withFigures returns a new slice of the findings to which the yardsticks have been applied.
func (r *report) withFigures() []finding {
	return slices.Concat(r.findings[similar], r.findings[better], r.findings[worse], r.findings[measured])
}

// summary returns the counts in one line.
func (r *report) summary() string {
	counts := fmt.Sprintf("%d compared: %d worse, %d better; %d broken, %d not comparable",
		r.compared(), len(r.findings[worse]), len(r.findings[better]),
		len(r.findings[broken])+len(r.findings[brokenBefore]), len(r.findings[unavailable]))
	if n := len(r.findings[measured]); n > 0 {
		counts += fmt.Sprintf(", %d only measured", n)
	}
	return counts
}

// severe returns the number of findings that fail the search.
func (r *report) severe() (n int) {
	for _, f := range slices.Concat(r.findings[broken], r.findings[worse]) {
		if f.isSevere() && reasonFor(&f, r.accepted) == "" {
			n++
		}
	}
	return n
}

// print lists the broken promises, the worse situations with the worst first, and the yardsticks.
func (r *report) print(out io.Writer) {
	for _, f := range r.findings[broken] {
		fmt.Fprintf(out, "BROKEN %s\n\t%s\n\t%s\n", f.Name, f.reason, r.command(f))
	}
	for _, f := range r.findings[brokenBefore] {
		fmt.Fprintf(out, "broken %s (%s fails there, too)\n\t%s\n\t%s\n", f.Name, r.revision, f.reason, r.command(f))
	}
	slices.SortFunc(r.findings[worse], func(a, b finding) int {
		return cmp.Or(cmp.Compare(b.severity(), a.severity()), strings.Compare(a.Name, b.Name))
	})
	for _, f := range r.findings[worse] {
		label, remark := "worse", ""
		switch reason := reasonFor(&f, r.accepted); {
		case reason != "":
			remark = "; accepted: " + reason
		case f.isSevere():
			label = "WORSE"
		case !f.IsOrdinary():
			remark = "; it has two faults"
		case f.HasSlowLinks():
			remark = "; its links are slow"
		}
		fmt.Fprintf(out, "%s ×%s %s\n\t%s (medians of %d%s)\n", label, situation.Format(f.severity(), 2), f.Name, describe(f.losses), f.seeds, remark)
		if f.gains != nil {
			fmt.Fprintf(out, "\tbetter: %s\n", describe(f.gains))
		}
		fmt.Fprintf(out, "\t%s\n", r.command(f))
	}
	for _, f := range r.findings[unavailable] {
		firstLine, _, _ := strings.Cut(f.reason, "\n")
		fmt.Fprintf(out, "%s cannot run %s\n\t%s\n", r.revision, f.Name, firstLine)
	}
	for _, f := range r.findings[unfinished] {
		fmt.Fprintf(out, "unfinished at seed %d: %s\n", f.seeds, f.Name)
	}
	r.printUtilizations(out)
	r.printLatencies(out)
	fmt.Fprintf(out, "against %s, %s\n", r.revision, r.summary())
}

// yardstickLines is the number of situations that each yardstick lists.
const yardstickLines = 10

// printUtilizations lists the healthy floods with the lowest utilization. It shows what is slow in both revisions.
func (r *report) printUtilizations(out io.Writer) {
	floods := slices.DeleteFunc(r.withFigures(), func(f finding) bool { return !f.IsHealthyFlood() })
	if len(floods) == 0 {
		return
	}
	slices.SortFunc(floods, func(a, b finding) int {
		return cmp.Or(cmp.Compare(a.utilization, b.utilization), strings.Compare(a.Name, b.Name))
	})
	fmt.Fprintln(out, "healthy floods that get the smallest fraction of what their links allow:")
	for _, f := range floods[:min(len(floods), yardstickLines)] {
		fmt.Fprintf(out, "\t%.2f %s\n", f.utilization, f.Name)
	}
}

// printLatencies lists the steady loads with the highest p99 among those that have a promise for it.
func (r *report) printLatencies(out io.Writer) {
	loads := slices.DeleteFunc(r.withFigures(), func(f finding) bool { return f.p99 == 0 })
	if len(loads) == 0 {
		return
	}
	slices.SortFunc(loads, func(a, b finding) int {
		return cmp.Or(cmp.Compare(b.p99, a.p99), strings.Compare(a.Name, b.Name))
	})
	late := 0
	for _, f := range loads {
		if f.p99 > situation.PromisedP99 {
			late++
		}
	}
	fmt.Fprintf(out, "steady loads with the highest p99 in ms (%d of %d exceed the promised %v):\n", late, len(loads), situation.PromisedP99)
	for _, f := range loads[:min(len(loads), yardstickLines)] {
		fmt.Fprintf(out, "\t%s %s\n", situation.Format(1000*f.p99.Seconds(), 3), f.Name)
	}
}

func describe(changes []change) string {
	var texts []string
	for _, c := range changes {
		texts = append(texts, c.String())
	}
	return strings.Join(texts, ", ")
}
