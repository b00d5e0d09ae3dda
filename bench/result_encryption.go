package bench

import (
	"fmt"
	"slices"
	"strings"
)

// describeEncryption says which of the runs are encrypted.
func describeEncryption(runs []Scenario) string {
	plain := filter(runs, func(s Scenario) bool { return !s.sealed() })
	if len(plain) == len(runs) {
		return "The traffic is not encrypted."
	}
	var exceptions []string
	if slices.ContainsFunc(plain, func(s Scenario) bool { return !s.engine().unencrypted }) {
		exceptions = append(exceptions, "in the runs with seal=off")
	}
	if unable := filter(plain, func(s Scenario) bool { return s.engine().unencrypted }); len(unable) > 0 {
		names := distinct(unable, func(s Scenario) string { return s.Engine })
		exceptions = append(exceptions, "that of "+strings.Join(names, ", "))
	}
	if slices.ContainsFunc(runs, func(s Scenario) bool { return s.sealed() && s.hasGateway() }) {
		exceptions = append(exceptions, "to and from the outside client")
	}
	if exceptions == nil {
		return "The traffic is encrypted."
	}
	return "The traffic is encrypted, except " + strings.Join(exceptions, ", and ") + "."
}

func scenariosOf(results []Result) (runs []Scenario) {
	for i := range results {
		runs = append(runs, results[i].Scenario)
	}
	return runs
}

// checkEncryption returns an error if most kinds of runs were only encrypted before and are only unencrypted now, or
// the reverse. It needs only the settings, so it can refuse before anything is measured. The comparison finds the rest.
func (g *Gate) checkEncryption(runs []Scenario) error {
	type kind struct {
		engine, sizes string
		paced, echo   bool
	}
	kindOf := func(s *Scenario) kind {
		return kind{engine: s.Engine, sizes: s.sizes(), paced: s.Rate+s.Load > 0, echo: s.Echo}
	}
	earlier := map[kind]map[bool]*Result{} // a run of each kind with and without encryption
	for _, r := range pointers(g.earlier) {
		if r.sealPresumed && g.SealGiven {
			continue
		}
		k := kindOf(&r.Scenario)
		if earlier[k] == nil {
			earlier[k] = map[bool]*Result{}
		}
		earlier[k][r.sealed()] = r
	}
	var different []*Result
	same := 0
	for _, alike := range groupBy(pointers(runs), kindOf) {
		before := earlier[kindOf(alike[0])]
		switch {
		case before == nil, alike[0].engine().unencrypted:
		case slices.ContainsFunc(alike, func(s *Scenario) bool { return before[s.sealed()] != nil }):
			same++
		default:
			different = append(different, before[!alike[0].sealed()])
		}
	}
	if len(different) > same {
		return encryptionError(different[0])
	}
	return nil
}

// encryptionError refuses to compare an earlier run with one that differs in its encryption, and names the flag to give.
func encryptionError(old *Result) error {
	switch {
	case old.sealPresumed:
		return fmt.Errorf("the earlier CSV does not say whether %s was encrypted, which was not the default then: "+
			"measure with --seal off; if it was encrypted, give --against with --seal on", old.title())
	case old.sealed():
		return fmt.Errorf("the earlier runs were encrypted, and these are not (%s): measure with --seal on", old.title())
	}
	return fmt.Errorf("the earlier runs were not encrypted, and these are (%s): measure with --seal off", old.title())
}
