package fuzzer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"stampede/wire/layout"
)

// examine returns a report about a target that has failed, or "". The report begins with the cause. starved is true if
// only the machine was too busy: Go ends a worker whose input takes 10 s, even if the worker had no CPU in that time.
func (f *fuzzer) examine(ctx context.Context, t *Target, log *fuzzLog) (report string, starved bool) {
	output := "\n" + fuzzDebug.ReplaceAllString(string(log.text), "") + log.workers + "\n"
	m := fuzzInput.FindStringSubmatch(output)
	switch {
	case m == nil && !log.seeded.Load():
		return "\nThe target did not finish its seeds.\n" + output, false
	case m == nil && log.exit != nil:
		return fmt.Sprintf("\nThe target ends with %v.\n%s", log.exit, output), false
	case m == nil:
		return "", false
	}
	path := filepath.Join(t.dir, "testdata/fuzz", t.name, m[3])
	isNew := strings.HasPrefix(m[1], "Failing")
	text, err := f.repeat(ctx, t, m[3], "-test.v")
	switch {
	case err == nil && strings.Contains(log.workers, "panic: deadlocked!"):
		if isNew {
			os.Remove(path)
		}
		return "\nWorkers hang again and again, but not with any input alone.\n" + output, true
	case err == nil:
		return fmt.Sprintf("\nA worker has failed, but alone, its input does not fail: %s\n%s", path, output), false
	case isNew && !strings.Contains(output, "terminated unexpectedly"): // Go cannot shrink what ends a worker
		path = f.shrink(ctx, t, path)
		text, err = f.repeat(ctx, t, filepath.Base(path), "-test.v")
	}
	input := filepath.Base(path)
	return fmt.Sprintf("\n%sTo repeat it: go test -v -run '^%s$/^%s$' %s\n\n", f.describe(ctx, t, input, text, err), t.name, input, t.pkg), false
}

// testFrame matches the lines that package testing prints around the messages of a failed test.
var testFrame = regexp.MustCompile(`(?m)^( *--- FAIL: .*|FAIL|coverage: .*)\n`)

// describe says how an input fails. verbose and exit are the results of repeating it with -v.
func (f *fuzzer) describe(ctx context.Context, t *Target, input, verbose string, exit error) string {
	var cause string
	switch {
	case errors.Is(exit, errHang):
		cause = fmt.Sprintf("The input hangs: it ran for %v of CPU time, or slept for %v.", f.hang.cpu, f.hang.idle)
	case strings.Contains(verbose, "out of memory") || strings.Contains(verbose, "cannot allocate memory"):
		cause = "The input needs more than 2 GiB of memory."
	default:
		// Without -v, a target leaves out the steps before its failure.
		if brief, _ := f.repeat(ctx, t, input); strings.Contains(brief, "--- FAIL: ") {
			return testFrame.ReplaceAllString(brief, "") + "\n" + cmp.Or(lastDatagram(brief), lastDatagram(verbose))
		}
		cause = fmt.Sprintf("The process ends with %v.", exit)
	}
	return cause + "\n\n" + verbose + "\n" + lastDatagram(verbose)
}

// repeat runs a target with one input that fails.
func (f *fuzzer) repeat(ctx context.Context, t *Target, input string, flags ...string) (string, error) {
	var log bytes.Buffer
	c := f.command(ctx, t, &log, append(flags, "-test.run=^"+t.name+"$/^"+regexp.QuoteMeta(input)+"$")...)
	err := runWithin(c, f.hang)
	return log.String(), err
}

// shrink makes a failing input smaller, and returns the path of the result. Go does so only with inputs in its
// cache, so this one is moved to an empty cache.
func (f *fuzzer) shrink(ctx context.Context, t *Target, path string) string {
	f.say("%s: making the failing input smaller", t.name)
	defer f.say("")
	cache := filepath.Join(f.scratch, "failing")
	moved := filepath.Join(cache, t.name, filepath.Base(path))
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(moved), 0o755)
	}
	if err == nil {
		err = os.WriteFile(moved, text, 0o644)
	}
	if err != nil || os.Remove(path) != nil {
		return path
	}
	defer os.Remove(moved)
	var log bytes.Buffer
	f.command(ctx, t, &log, "-test.fuzz=^"+t.name+"$", "-test.run=^$", "-test.fuzztime=1m", "-test.fuzzminimizetime=30s", "-test.fuzzcachedir="+cache).Run()
	if m := fuzzInput.FindStringSubmatch(log.String()); m != nil && strings.HasPrefix(m[1], "Failing") {
		return filepath.Join(filepath.Dir(path), m[3])
	}
	os.WriteFile(path, text, 0o644)
	return path
}

var fuzzDatagram = regexp.MustCompile(`datagram ([0-9a-f]+)`)

// lastDatagram returns the fields of the last datagram that a target has printed, "" if there is none. It uses only
// package layout, because package wire may have the fault that was found.
func lastDatagram(log string) string {
	all := fuzzDatagram.FindAllStringSubmatch(log, -1)
	if all == nil {
		return ""
	}
	b, err := hex.DecodeString(all[len(all)-1][1])
	if err != nil {
		return ""
	}
	var text bytes.Buffer
	fmt.Fprintln(&text, "The last datagram, with the offset and size of each field:")
	root, err := layout.Read(b)
	root.Print(&text)
	if err != nil {
		fmt.Fprintln(&text, err)
	}
	fmt.Fprintln(&text)
	return text.String()
}
