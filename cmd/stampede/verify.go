package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"stampede/internal/verify"
)

const (
	statusNotChecked = 2  // exit status of verify if the traces could not be checked
	violationsShown  = 20 // most violations that stampede verify prints as text; further ones are only counted
)

func verifyVerb() *cobra.Command {
	var asJSON bool
	var options verify.Options
	c := &cobra.Command{
		Use:   "verify FILE...",
		Short: "Check whether recorded traces keep all promises",
		Long: `Read the traces of all processors of one run, which --trace records, and check
every promise. For each broken promise, print which processor did what, and the
lines that show it. A file can contain several lives and processors.

The exit status is 0 if all promises were kept, 1 if one was broken, and 2 if the
traces could not be checked.`,
		Example: `  stampede verify 1.jsonl 2.jsonl 3.jsonl`,
		Args: func(_ *cobra.Command, paths []string) error {
			if len(paths) == 0 {
				return exitError{errors.New("verify: name at least one trace file"), statusNotChecked}
			}
			return nil
		},
		RunE: func(c *cobra.Command, paths []string) error {
			var report *verify.Report
			err := interruptibly(c.Context(), func() (err error) {
				report, err = verify.Files(c.Context(), paths, options)
				return err
			})
			if err == nil {
				err = printReport(c.OutOrStdout(), report, asJSON)
			}
			if err != nil {
				return exitError{err, statusNotChecked}
			}
			if n := len(report.Violations) + report.More; n > 0 {
				return fmt.Errorf("verify: promises are broken, violations: %d", n)
			}
			return nil
		},
	}
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return exitError{err, statusNotChecked} })
	c.Flags().BoolVar(&asJSON, "json", false, "print the report as a JSON object")
	c.Flags().BoolVar(&options.Exact, "exact", false, "the traces of crashed lives are complete, as those of a simulator are")
	return c
}

func printReport(w io.Writer, r *verify.Report, asJSON bool) error {
	if asJSON {
		return writeObject(w, r)
	}
	for _, path := range r.Torn {
		fmt.Fprintf(w, "%s ends with an incomplete line, which was skipped\n", path)
	}
	for _, id := range r.Untraced {
		fmt.Fprintf(w, "processor %d has no trace; it is taken for one that failed\n", id)
	}
	for i := range r.Violations[:min(len(r.Violations), violationsShown)] {
		fmt.Fprintln(w, r.Violations[i].String())
	}
	if more := max(len(r.Violations)-violationsShown, 0) + r.More; more > 0 {
		fmt.Fprintf(w, "and %d more violations\n", more)
	}
	result := "every promise is kept"
	if len(r.Violations) > 0 {
		result = "promises are broken"
	}
	_, err := fmt.Fprintf(w, "%s: %d events, %d processors, %d lives, %d configurations, %d messages, %d deliveries\n",
		result, r.Events, r.Processors, r.Lives, r.Configurations, r.Messages, r.Deliveries)
	return err
}
