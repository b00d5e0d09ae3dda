package bench

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// List has several values for a setting. Sizes and rates give different workloads, which are only shown side by side.
// The values of any other setting give variants of one run, which are compared with the first.
type List struct {
	Flag   string   // the name of one of Scenario.Flags
	Values []string // the values as on the command line. A value that is named twice shows the noise of the hosts
}

// maxVariants limits the combinations of all lists that give variants.
const maxVariants = 256

// lists returns the lists that have several values: those of workloads, and those of variants.
func (q *Request) lists() (workloads, variants []axis) {
	words := func(list any) []string { return strings.Fields(strings.Trim(fmt.Sprint(list), "[]")) }
	for _, l := range append([]List{{"size", words(q.Sizes)}, {"rate", words(q.Rates)}}, q.Lists...) {
		a := axis{flag: l.Flag, values: l.Values, varies: true, compared: l.Flag != "size" && l.Flag != "rate"}
		switch {
		case len(l.Values) < 2:
		case a.compared:
			variants = append(variants, a)
		default:
			workloads = append(workloads, a)
		}
	}
	return workloads, variants
}

// applyLists checks the lists, and gives Base the first value of each.
func (q *Request) applyLists() error {
	fewestHosts := maxHosts
	hitsMember := false
	for i, l := range q.Lists {
		switch {
		case slices.ContainsFunc(q.Lists[:i], func(other List) bool { return other.Flag == l.Flag }):
			return fmt.Errorf("%s has two lists", l.Flag)
		case slices.Contains([]string{"lab", "echo", "engine", "load"}, l.Flag):
			return fmt.Errorf("%s with a list: such runs are not variants of each other", l.Flag)
		case (l.Flag == "zero-copy" || l.Flag == "goroutines") && strings.EqualFold(q.Base.Via, "auto"):
			q.Base.Via = "receive" // auto would choose Receive for some of the values, and Serve for the others
		}
		for _, value := range slices.Backward(l.Values) {
			if err := q.Base.set(l.Flag, value); err != nil {
				return fmt.Errorf("%s: %w", l.Flag, err)
			}
			switch l.Flag {
			case "hosts":
				fewestHosts = min(fewestHosts, q.Base.Hosts)
			case "kill", "pause":
				hitsMember = hitsMember || q.Base.hitsMember()
			}
		}
	}
	q.healthySenders = 0
	if hitsMember && !q.Base.hasGateway() {
		q.healthySenders = max(1, min(fewestHosts, q.Base.Hosts)-1)
		q.Base.Senders = cmp.Or(q.Base.Senders, q.healthySenders)
	}
	_, variants := q.lists()
	count := 1
	for _, a := range variants {
		count *= len(a.values)
		if count > maxVariants {
			return fmt.Errorf("%s: the lists give more than %d variants", a.flag, maxVariants)
		}
	}
	return nil
}

// findPossibleBase looks for a value in the lists that makes Base valid, and reports whether it has found one.
// A suite leaves out the impossible values of a list, even if they come first.
func (q *Request) findPossibleBase() bool {
	first := q.Base
	for _, l := range q.Lists {
		for _, value := range l.Values {
			if q.Base.set(l.Flag, value) == nil && q.validateBase() == nil {
				return true
			}
		}
		q.Base = first
	}
	return false
}

// checkVariants returns an error if it is known before measuring that no two variants of any run can be compared.
func checkVariants(runs []Scenario) (err error) {
	for _, variants := range groupBy(runs, func(s Scenario) string { return s.VariantOf }) {
		effective := map[string]bool{}
		for _, s := range variants {
			r := newResult(&s, Environment{})
			ignored := filter(slices.Sorted(maps.Keys(r.NotInEffect)), func(flag string) bool { return s.varies(flag) })
			if len(ignored) > 0 {
				err = cmp.Or(err, fmt.Errorf("%s has no effect, so nothing would be compared: %s", ignored[0], r.NotInEffect[ignored[0]]))
				continue
			}
			effective[s.Variant] = true
			if len(effective) > 1 {
				return nil
			}
		}
	}
	return err
}

// label returns the word for value i in Scenario.Name and Scenario.Variant. A value that came before gets a number.
func (a *axis) label(i int) string {
	label := a.flag + "=" + strings.ToLower(a.values[i])
	earlier := filter(a.values[:i], func(v string) bool { return strings.EqualFold(v, a.values[i]) })
	if a.compared && len(earlier) > 0 {
		label += fmt.Sprint("#", len(earlier)+1)
	}
	return label
}

// varied returns the settings in Variant, by the names of their flags.
func (s *Scenario) varied() map[string]string {
	settings := map[string]string{}
	for label := range strings.FieldsSeq(s.Variant) {
		flag, value, _ := strings.Cut(label, "=")
		settings[flag], _, _ = strings.Cut(value, "#")
	}
	return settings
}

func (s *Scenario) isRoundOfVariant() bool { return s.Variant != "" && s.Repetition > 0 }

// varies reports whether the variants of the run differ in one of these flags.
func (s *Scenario) varies(flags ...string) bool {
	return slices.ContainsFunc(flags, func(flag string) bool { return strings.Contains(" "+s.Variant, " "+flag+"=") })
}

// withDefaults returns s with the default for each of the given flags.
func (s Scenario) withDefaults(flags map[string]string) Scenario {
	for flag := range flags {
		s.set(flag, Default().get(flag)) // cannot fail, because every default is valid
	}
	return s
}
