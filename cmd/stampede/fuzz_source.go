package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"stampede/internal/text/printable"
	"stampede/internal/text/table"
	"stampede/wire/layout"
)

// fuzzTarget is a function that "go test -fuzz" runs.
type fuzzTarget struct{ pkg, dir, name string }

// String returns the target as the arguments of stampede fuzz name it.
func (t *fuzzTarget) String() string {
	dir := t.dir
	if here, err := os.Getwd(); err == nil {
		if relative, err := filepath.Rel(here, dir); err == nil {
			dir = strings.TrimSuffix("./"+relative, "/.")
		}
	}
	return dir + " " + t.name
}

// fuzzTargets returns the targets in the packages that a pattern names. If name is not "", it returns
// only the target of this name.
func fuzzTargets(ctx context.Context, pattern, name string) (all []fuzzTarget, err error) {
	const each = `{{$.ImportPath}}|{{$.Dir}}|{{.}}{{"\n"}}{{end}}`
	list := exec.CommandContext(ctx, "go", "list", "-f", "{{range .TestGoFiles}}"+each+"{{range .XTestGoFiles}}"+each, pattern)
	var problem bytes.Buffer
	list.Stderr = &problem
	files, err := list.Output()
	if err != nil {
		return nil, badUsage(fmt.Errorf("run this in a clone of the repository, or name a --target: go list: %w: %s", err, bytes.TrimSpace(problem.Bytes())))
	}
	for line := range strings.Lines(string(files)) {
		file := strings.Split(strings.TrimSpace(line), "|")
		if len(file) != 3 {
			continue // an empty line ends the files of a package
		}
		source, err := parser.ParseFile(token.NewFileSet(), filepath.Join(file[1], file[2]), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, d := range source.Decls {
			f, ok := d.(*ast.FuncDecl)
			if ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Fuzz") && (name == "" || name == f.Name.Name) {
				all = append(all, fuzzTarget{file[0], file[1], f.Name.Name})
			}
		}
	}
	if len(all) == 0 {
		return nil, badUsage(fmt.Errorf("%s in %s", strings.TrimSpace("there is no fuzz target "+name), pattern))
	}
	return all, nil
}

// sourceFuzzer runs fuzz targets in turn.
type sourceFuzzer struct {
	out      io.Writer
	live     io.Writer // terminal on which the line of progress is shown; nil if standard error is not a terminal
	scratch  string    // path of a temporary directory that is removed after the fuzzing
	cache    string    // path of the directory in which "go test -fuzz" caches interesting inputs
	built    string    // import path of the package whose test binary was built last; "" before the first build
	findings int
}

// fuzzSource runs the fuzz targets of the module in the working directory, for duration together. what may name a
// package, and one of its targets.
func fuzzSource(ctx context.Context, out io.Writer, duration time.Duration, what []string) error {
	pattern, name := "./...", ""
	if len(what) > 0 {
		pattern = what[0]
	}
	if len(what) > 1 {
		name = what[1]
	}
	targets, err := fuzzTargets(ctx, pattern, name)
	if err != nil {
		return err
	}
	f := sourceFuzzer{out: out}
	if printable.IsTerminal(os.Stderr) {
		f.live = os.Stderr
	}
	cache, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	f.cache = filepath.Join(strings.TrimSpace(string(cache)), "fuzz")
	if f.scratch, err = os.MkdirTemp("", "stampede-fuzz-"); err != nil {
		return err
	}
	defer os.RemoveAll(f.scratch)
	each := max(duration/time.Duration(len(targets)), time.Second).Round(time.Second)
	fmt.Fprintf(out, "targets: %d, %v each\n\n%s", len(targets), each, fuzzWidths.Line("target", "inputs", "inputs/s", "coverage", "findings"))
	for i := range targets {
		if err := f.fuzz(ctx, &targets[i], each); ctx.Err() != nil {
			return errInterrupted
		} else if err != nil {
			return err
		}
	}
	if f.findings > 0 {
		return fmt.Errorf("%d of %d targets failed", f.findings, len(targets))
	}
	return nil
}

var fuzzWidths = table.Widths{-36, 11, 9, 8, 8}

func (f *sourceFuzzer) binary() string { return filepath.Join(f.scratch, "test") }

// fuzz runs one target, and prints a line about it.
func (f *sourceFuzzer) fuzz(ctx context.Context, t *fuzzTarget, duration time.Duration) error {
	if f.built != t.pkg {
		f.say("%s: building", t.name)
		// -fuzz makes the compiler count what runs. Vetting and debugging information would only cost time.
		build := exec.CommandContext(ctx, "go", "test", "-c", "-fuzz", ".", "-vet=off", "-ldflags=-s -w", "-o", f.binary(), t.pkg)
		if text, err := build.CombinedOutput(); err != nil {
			f.say("")
			return fmt.Errorf("go test -c %s: %w\n%s", t.pkg, err, text)
		}
		f.built = t.pkg
	}
	log := fuzzLog{show: func(l *fuzzLog) {
		f.say("%s: %s of %v, %d inputs, coverage %d, findings %d", t.name, l.elapsed, duration, l.inputs, l.coverage, f.findings)
	}}
	// Without -test.fuzzminimizetime, a worker spends up to a minute on each new input to shorten it.
	run := f.command(ctx, t, &log, "-test.fuzz=^"+t.name+"$", "-test.run=^$", "-test.fuzztime="+duration.String(), "-test.fuzzminimizetime=20x",
		"-test.fuzzcachedir="+filepath.Join(f.cache, t.pkg))
	err := run.Run()
	f.say("")
	if run.ProcessState == nil {
		return err
	}
	log.read(log.text)
	seconds := (run.ProcessState.UserTime() + run.ProcessState.SystemTime()).Seconds()
	report, failed := "", 0
	if err != nil && ctx.Err() == nil {
		if report = f.examine(ctx, t, string(log.text)); report != "" {
			failed = 1
		}
	}
	f.findings += failed
	inputs, rate := "?", "?" // a target that fails at once does not say how many there were
	if log.inputs > 0 {
		inputs, rate = strconv.Itoa(log.inputs), fmt.Sprintf("%.0f", float64(log.inputs)/seconds)
	}
	fmt.Fprint(f.out, fuzzWidths.Line(t, inputs, rate, log.coverage, failed), report)
	return nil
}

// say replaces the last line of the terminal. The text must fit into one line there: of a longer one, only the end would be replaced.
func (f *sourceFuzzer) say(format string, arg ...any) {
	if f.live != nil {
		fmt.Fprintf(f.live, "\r\x1b[K"+format, arg...)
	}
}

// command returns the tests of a target's package as a command. Its output goes to w.
func (f *sourceFuzzer) command(ctx context.Context, t *fuzzTarget, w io.Writer, arg ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, f.binary(), append(arg, "-test.paniconexit0")...)
	c.Dir, c.Stdout, c.Stderr = t.dir, w, w
	c.Env = append(os.Environ(), "GODEBUG=fuzzdebug=1") // it prints the coverage
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) }
	c.WaitDelay = 10 * time.Second
	return c
}

// fuzzLog collects the output of a fuzz target, which begins with a line of progress every 3 s.
type fuzzLog struct {
	text             []byte
	show             func(*fuzzLog)
	elapsed          string
	inputs, coverage int
}

var (
	fuzzProgress = regexp.MustCompile(`(?m)^fuzz: elapsed: (\w+), (?:execs: |gathering baseline coverage: )?(\d+)?`)
	fuzzCoverage = regexp.MustCompile(`(?:total|initial coverage) bits: (\d+)`)
	fuzzDebug    = regexp.MustCompile(`(?m)^.* DEBUG .*\n`)
	fuzzInput    = regexp.MustCompile(`(?m)(Failing input written to testdata/fuzz/|^failure while testing seed corpus entry: )(Fuzz\w*)/(\S+)`)
)

func (l *fuzzLog) Write(b []byte) (int, error) {
	l.read(b)
	if l.elapsed != "" {
		l.show(l)
	}
	l.text = append(l.text, b...)
	return len(b), nil
}

// read takes the last numbers in b.
func (l *fuzzLog) read(b []byte) {
	for _, m := range fuzzProgress.FindAllSubmatch(b, -1) {
		l.elapsed = string(m[1])
		if m[2] != nil {
			l.inputs, _ = strconv.Atoi(string(m[2]))
		}
	}
	for _, m := range fuzzCoverage.FindAllSubmatch(b, -1) {
		l.coverage, _ = strconv.Atoi(string(m[1]))
	}
}

// examine returns a report about a target that has failed, or "" if only the machine was too busy. Go takes a worker that
// is busy at the end of the time for a failure, and one that is slow for one that hangs.
func (f *sourceFuzzer) examine(ctx context.Context, t *fuzzTarget, log string) string {
	m := fuzzInput.FindStringSubmatch(log)
	if m == nil {
		if strings.Contains(log, "context deadline exceeded") && !strings.Contains(log, "panic") {
			return ""
		}
		return "\n" + fuzzDebug.ReplaceAllString(log, "") + "\n"
	}
	input := m[3]
	path := filepath.Join(t.dir, "testdata/fuzz", t.name, input)
	isNew := strings.HasPrefix(m[1], "Failing")
	if _, err := f.repeat(ctx, t, input); err == nil {
		if isNew && strings.Contains(log, "process hung") {
			os.Remove(path)
			return ""
		}
		return fmt.Sprintf("\n%s\nAlone, this input does not fail: %s\n\n", fuzzDebug.ReplaceAllString(log, ""), path)
	}
	if isNew {
		path = f.shrink(ctx, t, path)
	}
	text, _ := f.repeat(ctx, t, filepath.Base(path))
	return fmt.Sprintf("\n%s\n%sTo repeat it: go test -v -run '^%s$/^%s$' %s\n\n", text, lastDatagram(text), t.name, filepath.Base(path), t.pkg)
}

// repeat runs a target with one input that fails.
func (f *sourceFuzzer) repeat(ctx context.Context, t *fuzzTarget, input string) (string, error) {
	var log bytes.Buffer
	err := f.command(ctx, t, &log, "-test.run=^"+t.name+"$/^"+regexp.QuoteMeta(input)+"$", "-test.v", "-test.timeout=2m").Run()
	return log.String(), err
}

// shrink makes a failing input smaller, and returns the path of the result. Go does so only with inputs in its
// cache, so this one is moved to an empty cache.
func (f *sourceFuzzer) shrink(ctx context.Context, t *fuzzTarget, path string) string {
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
