package main

import (
	"regexp"
	"slices"
	"strings"
)

// lastRelease is the commit with which the search compares by default. At each release, update it and empty
// the list accepted.
const lastRelease = "7ef4a4cf"

// An exception accepts that some columns of some situations are worse than in the last release, up to a bound.
type exception struct {
	names   string  // a regular expression, because the search seldom draws the same name twice
	columns string  // names of columns, separated by spaces
	factor  float64 // how many times as bad each may be
	reason  string

	// These narrow the exception further, unless they are 0.
	worst       float64 // the worst value that the columns may now have
	utilization float64 // the fraction of its links that a flood must now fill
}

// accepted lists the findings that do not fail the search. The changelog names those that users would notice.
var accepted = []exception{}

// covers reports whether the exception accepts one of the losses of a finding.
func (e exception) covers(f *finding, c change) bool {
	applies := regexp.MustCompile(e.names).MatchString(f.Name) && slices.Contains(strings.Fields(e.columns), c.column.Name)
	tooBad := c.factor() > e.factor || e.worst > 0 && c.column.Sign*(c.to-e.worst) > 0
	return applies && !tooBad && f.utilization >= e.utilization
}

// reasonFor returns the reasons why a list accepts all severe losses of a finding, or "". A broken promise is never accepted.
func reasonFor(f *finding, list []exception) string {
	var reasons []string
	for _, c := range f.severeLosses() {
		i := slices.IndexFunc(list, func(e exception) bool { return e.covers(f, c) })
		if i < 0 || f.Starves(c.column, c.to) {
			return ""
		}
		if !slices.Contains(reasons, list[i].reason) {
			reasons = append(reasons, list[i].reason)
		}
	}
	return strings.Join(reasons, "; ")
}
