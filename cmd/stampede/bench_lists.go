package main

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/bench"
)

// listValue lets a flag take several values with commas or spaces between them.
type listValue struct {
	pflag.Value          // parses one value
	flag        string   // the name of the flag
	values      []string // each value in its standard form, such as 64000 for 64k
}

// takeLists lets the settings of a run take lists.
func takeLists(c *cobra.Command) {
	spellFlags(c)
	var settings pflag.FlagSet
	new(bench.Scenario).Flags(&settings)
	settings.VisitAll(func(setting *pflag.Flag) {
		if f := c.Flags().Lookup(setting.Name); f.Name != "cpus" { // a single value of --cpus has commas
			f.Value = &listValue{Value: f.Value, flag: f.Name}
		}
	})
}

var (
	switchList  = regexp.MustCompile(`(?i)^(off|on|false|true)[, ]`)
	paddedGroup = regexp.MustCompile(`\d[, ]0\d\d($|[^\d])`)
)

// offIsZero are the numeric flags whose feature is switched off by 0.
var offIsZero = []string{"busy-poll", "rate", "loss", "pause", "join", "reads", "call-timeout", "link-loss", "link-rate", "slow-port", "bulk-tcp"}

const listHint = "write a list without spaces, or put it in quotes"

func (l *listValue) Set(text string) error {
	if l.flag == "size" && strings.Contains(text, ":") { // The commas of a mix are within one value.
		l.values = nil
		return l.add(text)
	}
	if paddedGroup.MatchString(text) {
		return errors.New("a comma separates the values of a list, as does a space: write thousands without one")
	}
	l.values = nil
	for part := range strings.SplitSeq(strings.ToLower(text), ",") {
		words := strings.Fields(part)
		if len(words) < 2 || l.isOneValue(strings.Join(words, " ")) {
			words = []string{strings.TrimSpace(part)}
		}
		for _, word := range words {
			if err := l.add(word); err != nil {
				return err
			}
		}
	}
	return nil
}

// oneDuration matches a number with its unit, or several whose units descend.
var oneDuration = regexp.MustCompile(`^[^ ]+ \pL+$|^([\d.]+ ?h ?)?([\d.]+ ?m ?)?([\d.]+ ?s ?)?([\d.]+ ?ms ?)?([\d.]+ ?[uµμ]s ?)?([\d.]+ ?ns)?$`)

// isOneValue reports whether a text with spaces is a single value, such as "1 MiB" or "1m 30s".
func (l *listValue) isOneValue(text string) bool {
	if l.Type() == "duration" && !oneDuration.MatchString(text) {
		return false // the parser would add up "50ms 100ms"
	}
	return l.Type() != "string" && l.Value.Set(text) == nil
}

// add parses one value, and appends it to the list.
func (l *listValue) add(word string) error {
	switch {
	case word == "" && l.Type() != "string":
		return errors.New("a value is missing: " + listHint)
	case word == "all" && l.flag == "senders": // the number depends on the hosts of each run
		l.values = append(l.values, word)
		return l.Value.Set("0")
	case word == "on" && l.Type() == "bool":
		word = "true"
	case (word == "off" || word == "none") && (l.Type() == "bool" || slices.Contains(offIsZero, l.flag)):
		word = "0"
	}
	if err := l.Value.Set(word); err != nil {
		return err
	}
	l.values = append(l.values, l.String())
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

// writeLists shows the lists as they were read, because 0,01 or 2,500 may have been meant as one number.
func writeLists(w io.Writer, lists []bench.List) {
	for _, l := range lists {
		fmt.Fprintf(w, "--%s is a comma-separated list: %s\n", l.Flag, strings.Join(l.Values, " | "))
	}
}
