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

// summary returns the counts in one line.
func (r *report) summary() string {
	return fmt.Sprintf("%d compared: %d worse, %d better; %d broken, %d not comparable",
		r.compared(), len(r.findings[worse]), len(r.findings[better]),
		len(r.findings[broken])+len(r.findings[brokenBefore]), len(r.findings[unavailable]))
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

// print lists the broken promises, and then the worse situations, the worst first.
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
		}
		var changes []string
		for _, c := range f.changes {
			changes = append(changes, c.String())
		}
		fmt.Fprintf(out, "%s ×%s %s\n\t%s (medians of %d%s)\n\t%s\n",
			label, situation.Format(f.severity(), 2), f.Name, strings.Join(changes, ", "), f.seeds, remark, r.command(f))
	}
	for _, f := range r.findings[unavailable] {
		firstLine, _, _ := strings.Cut(f.reason, "\n")
		fmt.Fprintf(out, "%s cannot run %s\n\t%s\n", r.revision, f.Name, firstLine)
	}
	for _, f := range r.findings[unfinished] {
		fmt.Fprintf(out, "unfinished at seed %d: %s\n", f.seeds, f.Name)
	}
	fmt.Fprintf(out, "against %s, %s\n", r.revision, r.summary())
}
