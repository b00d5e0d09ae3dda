package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stampede/internal/text/printable"
)

func manVerb() *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "man [VERB...]",
		Short: "Open the manual page of a verb, or write all pages",
		Long: `Open the manual page of a verb, or of this program. Without the program man, print
the text.

With --dir, write a manual page for this program and for each of its verbs into a
directory, and make the directory if it does not exist. The pages have the date of
the environment variable SOURCE_DATE_EPOCH, if that is set.`,
		Example: `  stampede man recv
  stampede man --dir /usr/local/share/man/man1`,
		ValidArgsFunction: func(c *cobra.Command, arg []string, _ string) (verbs []cobra.Completion, _ cobra.ShellCompDirective) {
			if about, _, err := c.Root().Find(arg); err == nil {
				for _, v := range about.Commands() {
					if v.IsAvailableCommand() {
						verbs = append(verbs, cobra.CompletionWithDesc(v.Name(), v.Short))
					}
				}
			}
			return verbs, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, arg []string) error {
			about, err := findVerb(c.Root(), arg)
			switch {
			case err != nil:
				return badUsage(fmt.Errorf("man: %w", err))
			case dir == "":
				return openManual(about)
			case len(arg) > 0:
				return badUsage(fmt.Errorf("man: %s with --dir: it writes all pages", arg[0]))
			}
			if err := writeManual(c.Root(), dir); err != nil {
				return fmt.Errorf("man: --dir: %w", err)
			}
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", "", "the directory to write to")
	c.MarkFlagDirname("dir")
	return c
}

// openManual shows the manual page of a verb with the program man.
func openManual(c *cobra.Command) error {
	man, err := exec.LookPath("man")
	if err != nil {
		return c.Help()
	}
	dir, err := os.MkdirTemp("", "stampede-man-")
	if err != nil {
		return fmt.Errorf("man: %w", err)
	}
	defer os.RemoveAll(dir)
	if err := writeManual(c, dir); err != nil {
		return fmt.Errorf("man: %w", err)
	}
	show := exec.Command(man, filepath.Join(dir, manualName(c)))
	show.Stdin, show.Stdout, show.Stderr = os.Stdin, printable.Raw(c.OutOrStdout()), printable.Raw(c.ErrOrStderr())
	if err := show.Run(); err != nil {
		return fmt.Errorf("man: %w", err)
	}
	return nil
}

func manualName(c *cobra.Command) string {
	return strings.ReplaceAll(c.CommandPath(), " ", "-") + ".1"
}

// writeManual writes the pages of a verb and of those below it into a directory.
func writeManual(c *cobra.Command, dir string) error {
	date := time.Now()
	if epoch := os.Getenv("SOURCE_DATE_EPOCH"); epoch != "" {
		seconds, err := strconv.ParseInt(epoch, 10, 64)
		if err != nil {
			return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
		}
		date = time.Unix(seconds, 0).UTC()
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var text strings.Builder
	pageOf(c).writeManual(&text, date)
	if err := os.WriteFile(filepath.Join(dir, manualName(c)), []byte(text.String()), 0o644); err != nil {
		return err
	}
	for _, v := range c.Commands() {
		if v.IsAvailableCommand() {
			if err := writeManual(v, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeManual writes the page in the language of man(7).
func (p *page) writeManual(w io.Writer, date time.Time) {
	name := strings.ReplaceAll(p.name, " ", "-")
	fmt.Fprintf(w, ".TH %q 1 %s %q Stampede\n", strings.ToUpper(name), date.Format(time.DateOnly), "stampede "+version())
	fmt.Fprintf(w, ".SH NAME\n%s \\- %s\n.SH SYNOPSIS\n.B %s\n.SH DESCRIPTION\n", name, roff(p.about), roff(p.usage))
	verbatim := func(text string) { fmt.Fprintf(w, ".PP\n.nf\n%s\n.fi\n", roff(text)) }
	for i, text := range p.text {
		switch {
		case isCode(text):
			verbatim(text)
		case i > 0:
			fmt.Fprintf(w, ".PP\n%s\n", roff(text))
		default:
			fmt.Fprintln(w, roff(text))
		}
	}
	for _, part := range p.parts {
		fmt.Fprintf(w, ".SH %s\n", strings.ToUpper(part.title))
		for _, e := range part.entries {
			fmt.Fprintf(w, ".TP\n.B %s\n%s\n", roff(strings.TrimSpace(e.name)), roff(e.about))
		}
	}
	if len(p.examples) > 0 {
		fmt.Fprintln(w, ".SH EXAMPLES")
		verbatim(strings.Join(p.examples, "\n"))
	}
	fmt.Fprintln(w, ".SH SEE ALSO")
	for _, other := range p.others {
		fmt.Fprintf(w, ".BR %s (1)\n", roff(strings.ReplaceAll(other, " ", "-")))
	}
}

// roff returns text in which no character is a command.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	return strings.NewReplacer("\n.", "\n\\&.", "\n'", "\n\\&'").Replace(text)
}
