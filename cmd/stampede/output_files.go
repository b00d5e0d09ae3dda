package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"stampede/internal/files/outfile"
)

// writesResults annotates a flag whose value is a file for results.
const writesResults = "writes-results"

// markOutputs annotates flags with writesResults.
func markOutputs(c *cobra.Command, flags ...string) {
	for _, name := range flags {
		c.Flags().SetAnnotation(name, writesResults, nil)
	}
}

// retireOutputs moves the results of an earlier run out of the way of a command that was refused, and
// adds that to its error. It reads the arguments itself, because parsing ends at the first wrong flag.
func retireOutputs(verb *cobra.Command, arg []string, refusal error) error {
	for i, word := range arg {
		name, path, joined := strings.Cut(word, "=")
		flag := verb.Flags().Lookup(strings.TrimPrefix(name, "--"))
		if flag == nil || !strings.HasPrefix(name, "--") {
			continue
		}
		if !joined && i+1 < len(arg) {
			path = arg[i+1]
		}
		if _, ok := flag.Annotations[writesResults]; !ok || path == "-" {
			continue
		}
		found, err := outfile.Retire(path)
		if found {
			err = fmt.Errorf("%s was from an earlier run, and is now %[1]s%s", path, outfile.Stale)
		}
		refusal = errors.Join(refusal, err)
	}
	return refusal
}
