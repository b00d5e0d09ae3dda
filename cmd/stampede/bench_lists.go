package main

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/bench"
)

// listValue lets a flag take several values with commas between them.
type listValue struct {
	pflag.Value          // parses one value
	text        string   // the list as the user has written it
	values      []string // each value in its standard form, such as 64000 for 64k
}

// takeLists lets the settings of a run take lists.
func takeLists(c *cobra.Command) {
	spellFlags(c)
	var settings pflag.FlagSet
	new(bench.Scenario).Flags(&settings)
	settings.VisitAll(func(setting *pflag.Flag) {
		if f := c.Flags().Lookup(setting.Name); f.Name != "cpus" { // a single value of --cpus has commas
			f.Value = &listValue{Value: f.Value}
		}
	})
}

var (
	switchList  = regexp.MustCompile(`^(off|on|false|true),`)
	paddedGroup = regexp.MustCompile(`\d,0\d\d($|[^\d])`)
	thousands   = regexp.MustCompile(`^[1-9]\d?\d?(,\d\d\d)+(\.\d+)?$`)
	powerOfTwo  = regexp.MustCompile(`,(128|256|512)$`)
)

func (l *listValue) Set(text string) error {
	if paddedGroup.MatchString(text) {
		return errors.New("a comma separates the values of a list: write thousands without one")
	}
	l.text = text
	l.values = nil
	for word := range strings.SplitSeq(text, ",") {
		word = strings.TrimSpace(word)
		if l.Type() == "bool" && (word == "off" || word == "on") {
			word = strconv.FormatBool(word == "on")
		}
		if err := l.Value.Set(word); err != nil {
			return err
		}
		l.values = append(l.values, l.String())
	}
	return nil
}

// valuesOf returns the values that the user has given a flag that takes a list.
func valuesOf(f *pflag.Flag) []string {
	if l, ok := f.Value.(*listValue); ok {
		return l.values
	}
	return nil
}

// listsOf returns the flags that have several values, in the order of their definition.
func listsOf(flags *pflag.FlagSet) (lists []bench.List) {
	flags.VisitAll(func(f *pflag.Flag) {
		if values := valuesOf(f); len(values) > 1 {
			lists = append(lists, bench.List{Flag: f.Name, Values: values})
		}
	})
	return lists
}

// warnOfCommas names the lists that may have been meant as one number. They cannot be refused: 100,500 is a usual list.
// One that ends in a power of two, such as 64,128, leaves no doubt.
func warnOfCommas(c *cobra.Command) {
	c.Flags().Visit(func(f *pflag.Flag) {
		if l, ok := f.Value.(*listValue); ok && thousands.MatchString(l.text) && !powerOfTwo.MatchString(l.text) {
			fmt.Fprintf(c.ErrOrStderr(), "--%s %s: the comma was read as a list of %s.\nIf you meant one number, leave out the comma.\n",
				f.Name, l.text, strings.Join(l.values, " and "))
		}
	})
}
