package main

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/internal/testkit/testenv"
	"stampede/internal/text/printable"
)

// verbs returns the verbs that users see, and this program.
func verbs() (all []*cobra.Command) {
	c := root()
	for v := range allVerbs(c) {
		if v == c || v.IsAvailableCommand() {
			all = append(all, v)
		}
	}
	return all
}

func TestEveryVerbHasLongHelpWithAnExample(t *testing.T) {
	if len(verbs()) < 20 {
		t.Errorf("only %d verbs were found", len(verbs()))
	}
	for _, v := range verbs() {
		if v.Short == "" || strings.HasSuffix(v.Short, ".") || len(v.Long) <= len(v.Short) {
			t.Errorf("%s: short help %q, long %q", v.CommandPath(), v.Short, v.Long)
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(v.Example, "&&\n", "&&"), "\n") {
			if !strings.HasPrefix(line, "  ") || !strings.Contains(line, v.CommandPath()) {
				t.Errorf("%s: example %q", v.CommandPath(), line)
			}
		}
	}
}

func TestHelpFitsOnATerminal(t *testing.T) {
	for _, arg := range []string{"", "help", "bench --suite list"} {
		wantNarrow(t, arg, run(t, strings.Fields(arg)...).stdout)
	}
	for _, v := range verbs() {
		var b strings.Builder
		pageOf(v).writeHelp(&b)
		wantNarrow(t, v.CommandPath(), b.String())
	}
	if lines := strings.Count(run(t).stdout, "\n"); lines > 23 { // and a prompt
		t.Errorf("the first screen has %d lines", lines)
	}
}

// wantNarrow checks that no line is longer than that of a terminal.
func wantNarrow(t *testing.T, what, text string) {
	t.Helper()
	if text == "" {
		t.Errorf("%s: nothing was printed", what)
	}
	for line := range strings.Lines(strings.ReplaceAll(text, "\t", "        ")) {
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > printable.Columns {
			t.Errorf("%s: a line is longer than a terminal: %s", what, line)
		}
	}
}

// A verb with many flags has all of them in groups, and the groups name no others.
func TestManyFlagsAreInGroups(t *testing.T) {
	unknown := map[string][]string{}
	for verb, groups := range flagGroups {
		for _, g := range groups {
			unknown[verb] = append(unknown[verb], strings.Fields(g.names)...)
		}
	}
	for _, v := range verbs() {
		const many = 15
		count, rest := 0, []string{}
		v.LocalFlags().VisitAll(func(f *pflag.Flag) {
			count++
			if !slices.ContainsFunc(flagGroups[v.Name()], func(g flagGroup) bool { return slices.Contains(strings.Fields(g.names), f.Name) }) {
				rest = append(rest, f.Name)
			}
			unknown[v.Name()] = slices.DeleteFunc(unknown[v.Name()], func(name string) bool { return name == f.Name })
		})
		if count > many && len(rest) > 0 {
			t.Errorf("%s: flags without a group: %s", v.CommandPath(), rest)
		}
	}
	for verb, names := range unknown {
		// Verbs that take settings share their groups, and some have only a part of the flags.
		names = slices.DeleteFunc(names, func(name string) bool {
			return name == "dev" || name == "corosync-conf" || strings.HasPrefix(name, "daemon-")
		})
		if len(names) > 0 {
			t.Errorf("%s has no flags %s", verb, names)
		}
	}
}

// Examples, in the help and in the manual, name verbs and flags that exist.
func TestExamplesParse(t *testing.T) {
	for _, v := range verbs() {
		for line := range strings.SplitSeq(v.Example, "\n") {
			parse(t, line)
		}
	}
	files, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range append(files, "../../README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for i, block := range strings.Split(string(text), "```") {
			for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", "")) {
				words := strings.Fields(line)
				if i%2 == 1 && len(words) > 1 && strings.TrimPrefix(words[0], "./") == "stampede" {
					parse(t, line)
				}
			}
		}
	}
}

// parse reads a line of a shell as stampede would.
func parse(t *testing.T, line string) {
	t.Helper()
	_, words, _ := strings.Cut(line, "stampede ")
	for _, end := range []string{"|", "<", ">", "&", "#", "'", " -- "} {
		words, _, _ = strings.Cut(words, end)
	}
	c := root()
	c.InitDefaultCompletionCmd()
	c, rest, err := c.Find(strings.Fields(words))
	if err == nil {
		err = c.ParseFlags(rest)
	}
	if err != nil && !strings.HasPrefix(err.Error(), "flag needs an argument") { // it was in quotes
		t.Errorf("%s: %v", strings.TrimSpace(line), err)
	}
}

var update = flag.Bool("update", false, "write the tables of docs/cli.md")

func TestEveryVerbHasAManualPage(t *testing.T) {
	testenv.NotShort(t)
	all := verbs() // not in parallel: it sets a variable of cobra
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "man")
	if o := run(t, "man", "--dir", dir); o.status != 0 || o.stdout+o.stderr != "" {
		t.Fatalf("%+v", o)
	}
	for _, v := range all {
		name := strings.ReplaceAll(v.CommandPath(), " ", "-")
		text, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if err != nil {
			t.Error(err)
			continue
		}
		plain := strings.ReplaceAll(string(text), `\`, "")
		for _, want := range []string{name + " - " + v.Short, ".SH SYNOPSIS", ".SH DESCRIPTION", ".SH EXAMPLE"} {
			if !strings.Contains(plain, want) {
				t.Errorf("%s.1 has no %q", name, want)
			}
		}
		v.Flags().VisitAll(func(f *pflag.Flag) {
			if !strings.Contains(plain, "--"+f.Name) {
				t.Errorf("%s.1 has no --%s", name, f.Name)
			}
		})
		if groff, err := exec.LookPath("groff"); err == nil {
			if out, err := exec.Command(groff, "-k", "-man", "-Tutf8", "-ww", "-z", filepath.Join(dir, name+".1")).CombinedOutput(); err != nil || len(out) > 0 {
				t.Errorf("%s.1: %v: %s", name, err, out)
			}
		}
	}
}

func TestManRefuses(t *testing.T) {
	wantRefused(t, "man", failed, map[string]string{"--dir /dev/null/x": "/dev/null"})
	wantRefused(t, "man", wrongUsage, map[string]string{"nonsense": `no verb "nonsense"`, "recv --dir x": "it writes all pages"})
}

// Without the program man, the text is printed.
func TestManWithoutMan(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if o := run(t, "man", "replica", "status"); o.status != 0 || !strings.Contains(o.stdout, "stampede replica status") {
		t.Errorf("%+v", o)
	}
}
