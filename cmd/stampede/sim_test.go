package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/sim"
	"stampede/internal/testkit/testenv"
)

func TestSimRunsRandomWorlds(t *testing.T) {
	o := run(t, "sim", "--seeds", "5", "--seed", "1")
	if o.status != 0 || !strings.HasPrefix(o.stdout, "first seed 1\n5 worlds in ") || !strings.Contains(o.stdout, "\ncoverage, in worlds (times): ") {
		t.Errorf("%+v", o)
	}
}

func TestSimEndsTheLogOfAWorldWithAVerdict(t *testing.T) {
	o := run(t, "sim", "--seeds", "1", "--seed", "3", "--verbose")
	lines := strings.Split(strings.TrimSpace(o.stdout), "\n")
	if o.status != 0 || !strings.Contains(o.stdout, " enters RG{") || !strings.HasPrefix(lines[len(lines)-1], "seed 3: every promise is kept: ") {
		t.Errorf("%+v", o)
	}
}

// After Ctrl-C the error says so, and not what Go calls it.
func TestInterruptedSim(t *testing.T) {
	g := startVerb(t, program(t, "sim", "--seeds", "1000000"))
	g.line(t)
	g.signal(t, os.Interrupt)
	if o := g.end(t); o.status != failed || o.stderr != "stampede: interrupt signal received\n" {
		t.Errorf("%+v", o)
	}
}

func TestSimChoosesARandomSeed(t *testing.T) {
	first, second := run(t, "sim", "--seeds", "1", "--print"), run(t, "sim", "--seeds", "1", "--print")
	if first.status != 0 || !strings.HasPrefix(first.stdout, "first seed ") || first.stdout == second.stdout {
		t.Errorf("%+v\n%+v", first, second)
	}
}

func TestSimPrintsScriptsThatItCanRun(t *testing.T) {
	o := run(t, "sim", "--seeds", "1", "--seed", "3", "--print")
	_, script, _ := strings.Cut(o.stdout, "\n")
	path := testenv.TempFile(t, "w.sim", script)
	if o := run(t, "sim", path); o.status != 0 || !strings.HasPrefix(o.stdout, path+": passed, ") {
		t.Errorf("%+v", o)
	}
	if o := run(t, "sim", "-v", path); o.status != 0 || !strings.Contains(o.stdout, " enters RG{") {
		t.Errorf("%+v", o)
	}
}

const wrongScript = `processors 1 2
start all
until all together
begin
send 1 agreed a
until all delivered a
expect 2: b
`

func TestSimReportsWhichScriptFails(t *testing.T) {
	path := testenv.TempFile(t, "w.sim", wrongScript)
	o := run(t, "sim", path)
	if o.status != 1 || !strings.HasPrefix(o.stdout, path+":7: expect, at ") || !strings.Contains(o.stderr, "1 of 1 scripts failed") {
		t.Errorf("%+v", o)
	}
	succeeds(t, "sim", "--rewrite", path)
	text, err := os.ReadFile(path)
	if want := strings.Replace(wrongScript, "2: b", "2: a", 1); err != nil || string(text) != want {
		t.Errorf("%v: rewritten is %q", err, text)
	}
	wantRefused(t, "sim", failed, map[string]string{path + "x": "no such file"})
	wantRefused(t, "sim", wrongUsage, map[string]string{
		"--hosts=-1": "--hosts -1 is not from 1 to 200", "--hosts=0": "--hosts 0 is not", "--seeds=0": "must be at least 1", "--fast": "unknown flag",
	})
	if err := os.WriteFile(path, []byte("processors 1\njump\n"), 0o666); err != nil {
		t.Fatal(err)
	}
	if o := run(t, "sim", path); o.status != 1 || !strings.Contains(o.stderr, path+`:2: unknown command "jump"`) {
		t.Errorf("%+v", o)
	}
}

func TestSimWritesTheFilesOfAFailedWorld(t *testing.T) {
	s, err := sim.Parse("w", wrongScript+"wait 1ms\nsend 2 safe z\n")
	if err != nil {
		t.Fatal(err)
	}
	res := new(sim.Runner).Run(s, sim.Options{})
	f := simFlags{dir: t.TempDir(), shrinkRuns: 100}
	var out bytes.Buffer
	if err := f.report(&out, &sim.FailedWorld{Seed: 9, Script: s, Failure: res.Failure}); err == nil || err.Error() != "sim: seed 9 failed: expect" {
		t.Errorf("%v: %s", err, out.String())
	}
	base := filepath.Join(f.dir, "seed-9")
	for _, path := range []string{base + ".sim", base + ".small.sim"} {
		if o := run(t, "sim", path); o.status != 1 || !strings.Contains(o.stdout, ": expect, at ") {
			t.Errorf("%s: %+v", path, o)
		}
	}
	if o := run(t, "verify", "--exact", base+".jsonl"); o.status != 0 || !strings.HasPrefix(o.stdout, "every promise is kept: ") {
		t.Errorf("%+v", o)
	}
	small, err := os.ReadFile(base + ".small.sim")
	if err != nil || bytes.Count(small, []byte("\n")) > 4 {
		t.Errorf("%v: %s", err, small)
	}
}
