package bench

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"golang.org/x/perf/benchmath"
)

// contrast is one figure of all variants of a run.
type contrast struct {
	run       string
	variants  []variant
	reference int // index of the variant with which the others are compared: the first that can be, or else 0
}

// variant is a figure of one variant, and its ratio to that of the reference.
type variant struct {
	measure
	name             string
	ratio, low, high float64 // the geometric mean of the rounds' ratios, and its confidence interval; 0 = not known
	verdict          string
	why              string // why the variant has no ratio
	overloaded       int    // number of rounds in which it did not carry the load
}

// The verdicts on settings.
const (
	faster      = "faster"
	slower      = "slower"
	lessCPU     = "less CPU"
	moreCPU     = "more CPU"
	fewerBytes  = "fewer bytes"
	moreBytes   = "more bytes"
	similar     = "similar" // any difference is at most the factor similarWithin
	unsure      = "unsure"  // there may be no difference, or a large one
	differs     = "differs" // significantly, but the runs did not alternate, so the cause is not known
	fewRounds   = "too few rounds"
	notCompared = "not compared"
)

const similarWithin = 1.1

// similarOrUnsure returns the verdict on a ratio that does not differ significantly from 1, given its confidence interval.
func similarOrUnsure(low, high float64) string {
	if low >= 1/similarWithin && high <= similarWithin {
		return similar
	}
	return unsure
}

// maxSpread is the ratio between the ends of a confidence interval that includes 1 beyond which it tells nothing.
const maxSpread = 10

// minRounds is the fewest rounds from which the noise is estimated.
const minRounds = 3

// contrasts compares the variants among the results.
func contrasts(results []Result) (all []contrast) {
	varied := filter(results, func(r Result) bool { return r.Variant != "" })
	for _, runs := range groupBy(varied, func(r Result) [2]string { return [2]string{r.Suite, r.VariantOf} }) {
		variants := groupBy(runs, func(r Result) string { return r.Variant })
		title := runs[0].VariantOf
		if runs[0].Suite == loadSuite {
			title = rateInName.ReplaceAllString(title, "$1")
		}
		figures := groupBy(measures(runs), func(m measure) string { return m.figure })
		// Each verdict has a risk of 1 % to be chance, and all of a run together at most 5 % (Bonferroni).
		risk := min(0.01, 0.05/float64(len(figures)*(len(variants)-1)))
		for _, figure := range figures {
			c := contrast{run: title}
			for _, rounds := range variants {
				c.variants = append(c.variants, newVariant(rounds, figure[0].figure))
			}
			c.judge(risk)
			all = append(all, c)
		}
	}
	return all
}

// judge chooses the reference, and gives the other variants their verdicts.
func (c *contrast) judge(risk float64) {
	first := slices.IndexFunc(c.variants, func(v variant) bool { return v.verdict != notCompared })
	if first < 0 {
		return
	}
	c.reference = first
	reference := &c.variants[first]
	for i := range c.variants {
		switch v := &c.variants[i]; {
		case v.overloaded >= minRounds && 2*v.overloaded > len(v.values): // the reference carried the load in all rounds
			v.verdict = slower
		case v == reference || v.verdict == notCompared:
		case v.equalsByAuto(reference):
			v.exclude("on these hosts it is the same as " + reference.name)
		default:
			v.compareWith(reference, risk)
		}
	}
}

// equalsByAuto reports whether two variants differ only in that one names a value that auto has chosen for the other.
func (v *variant) equalsByAuto(other *variant) bool {
	own, theirs := v.runs[0].varied(), other.runs[0].varied()
	return v.matches(other.measure) && !maps.Equal(own, theirs) &&
		maps.EqualFunc(own, theirs, func(a, b string) bool { return a == b || a == "auto" || b == "auto" })
}

// newVariant takes a figure from all rounds of a variant. The verdict is set only if the figure cannot be compared.
func newVariant(rounds []Result, figure string) variant {
	v := variant{name: rounds[0].Variant, figure: figure}
	for i := range rounds {
		if notes := rounds[i].effectNotes(rounds[i].varied()); notes != nil {
			v.exclude(strings.Join(notes, "; "))
			return v
		}
	}
	found := filter(measures(rounds), func(m measure) bool { return m.figure == figure && m.values != nil })
	switch len(found) {
	case 0:
		v.exclude("no round has this figure")
	case 1:
		v.measure = found[0]
		v.overloaded = len(filter(v.values, func(value float64) bool { return value <= 0 || value == missedRate }))
		if v.overloaded > 0 { // a ratio of the remaining rounds would judge the variant by its best ones
			v.exclude(fmt.Sprintf("it did not carry the load in %d of %d rounds", v.overloaded, len(v.values)))
		}
	default:
		v.exclude("the settings in effect changed between the rounds")
	}
	return v
}

func (v *variant) exclude(why string) {
	v.verdict = notCompared
	v.why = why
}

// compareWith judges v by a paired t-test on the logarithms. The runs of a round are close in time, so the drift of a machine's
// speed cancels in their ratio.
func (v *variant) compareWith(reference *variant, risk float64) {
	var logs []float64
	for i, round := range v.rounds {
		if k := slices.Index(reference.rounds, round); k >= 0 {
			logs = append(logs, math.Log(v.values[i]/reference.values[k]))
		}
	}
	if logs == nil {
		v.exclude("no round has the figure for both it and " + reference.name)
		return
	}
	mean := benchmath.AssumeNormal.Summary(sample(logs), 1-risk)
	v.ratio = math.Exp(mean.Center)
	if len(logs) < minRounds {
		v.verdict = fewRounds
		return
	}
	v.low, v.high = math.Exp(mean.Lo), math.Exp(mean.Hi)
	switch {
	case v.low <= 1 && v.high >= 1 && v.high > maxSpread*v.low:
		v.verdict = fewRounds
		v.low, v.high = 0, 0
	case v.low <= 1 && v.high >= 1:
		v.verdict = similarOrUnsure(v.low, v.high)
	case v.figure == wireFigure && v.ratio < 1:
		v.verdict = fewerBytes
	case v.figure == wireFigure:
		v.verdict = moreBytes
	case v.figure == cpuFigure && v.ratio < 1:
		v.verdict = lessCPU
	case v.figure == cpuFigure:
		v.verdict = moreCPU
	case (v.ratio > 1) == v.isRate:
		v.verdict = faster
	default:
		v.verdict = slower
	}
}
