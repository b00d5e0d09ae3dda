package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/internal/text/spelling"
)

// spelled lets a flag take numbers and durations as people write them: --size 64k, --duration "2 min".
type spelled struct {
	pflag.Value
	unit time.Duration // unit assumed for a duration that is given as a bare number; 0 = the user must write a unit
}

func (s spelled) Set(text string) error {
	if s.Value.Set(text) == nil {
		return nil
	}
	if s.Type() == "intSlice" {
		words := spelling.List(text)
		for i, word := range words {
			n, err := spelling.Whole(word)
			if err != nil {
				return fmt.Errorf("%q %w", word, err)
			}
			words[i] = strconv.FormatInt(n, 10)
		}
		return s.Value.Set(strings.Join(words, ","))
	}
	if s.Type() == "duration" {
		d, err := spelling.Duration(text, s.unit)
		if err != nil {
			return fmt.Errorf("it %w", err)
		}
		return s.Value.Set(d.String())
	}
	n, err := spelling.Number(text)
	if err != nil {
		return fmt.Errorf("it %w", err)
	}
	if s.Value.Set(strconv.FormatFloat(n, 'f', -1, 64)) != nil {
		return fmt.Errorf("it is out of range, or not a whole number")
	}
	return nil
}

func isSetting(f *pflag.Flag) bool {
	_, is := f.Value.(*setting)
	return is
}

// spellFlags makes the flags for numbers and durations spelled. A duration without a unit is in seconds if the default is a second or more, or
// if the flag is a timeout.
func spellFlags(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if isSetting(f) {
			return // package conf reads it
		}
		switch f.Value.(type) {
		case spelled, *listValue:
			return // takeLists has done it
		}
		switch f.Value.Type() {
		case "int", "int32", "int64", "uint", "uint16", "uint32", "uint64", "float64", "intSlice":
			f.Value = spelled{f.Value, 0}
		case "duration":
			s := spelled{f.Value, 0}
			if f.DefValue == "0s" {
				f.DefValue = "0" // pflag hides it in the help
			}
			if d, _ := time.ParseDuration(f.DefValue); d >= time.Second || f.Name == "timeout" {
				s.unit = time.Second
			}
			f.Value = s
		}
	})
}
