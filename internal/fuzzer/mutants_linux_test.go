package fuzzer

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

var (
	chosen   = flag.String("mutants", "", "pattern for the names of the mutants to try; by default a few")
	cpuLimit = flag.Duration("mutants.cpu", time.Minute, "CPU time for a mutant, for all targets of its package together")
)

// The fuzz targets find 95 % of the planted bugs that change behaviour, and survivors.txt explains all others.
func TestMutantsAreFound(t *testing.T) {
	testenv.Long(t)
	pattern, dirs := regexp.MustCompile(*chosen), slices.Sorted(maps.Keys(decoders))
	if *chosen == "" {
		pattern, dirs = regexp.MustCompile(`^wire\.(Frame.decodeFragment|frameCheck.fragment: n)`), []string{"wire"}
	}
	reasons := readSurvivors(t)
	total := map[string]int{}
	for _, dir := range dirs {
		targets, err := Targets(t.Context(), "../../"+dir, "")
		testenv.Must(t, err)
		names, overlay := mutate(t, &targets[0])
		if !slices.ContainsFunc(names, pattern.MatchString) {
			continue
		}
		c, counts := newCampaign(t, targets, overlay), map[string]int{}
		for i, name := range names {
			if !pattern.MatchString(name) {
				continue
			}
			equivalent := strings.HasPrefix(reasons[name], "Equivalent")
			outcome, cpu := c.try(i+1, equivalent)
			t.Logf("%-10s %5.1f s  %s", outcome, cpu.Seconds(), name)
			if outcome == "survived" && reasons[name] == "" || equivalent && outcome != "equivalent" {
				t.Errorf("%s: the outcome is %q, and survivors.txt says %q", name, outcome, reasons[name])
			}
			counts[outcome]++
			total[outcome]++
		}
		t.Logf("%s: %v", dir, counts)
	}
	found := total["seeds"] + total["fuzzing"]
	t.Logf("found %d of the %d mutants that change behaviour: %v", found, found+total["survived"], total)
	if len(total) == 0 || found < 19*total["survived"] {
		t.Error("want 95 %")
	}
}

// readSurvivors returns the reasons why mutants are not found, by their names.
func readSurvivors(t *testing.T) map[string]string {
	text, err := os.ReadFile("testdata/survivors.txt")
	testenv.Must(t, err)
	reasons, reason := map[string]string{}, ""
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "\t") {
			reason = line
			continue
		}
		last := strings.LastIndex(line, ": ") + 2
		for change := range strings.FieldsSeq(line[last:]) {
			reasons[line[1:last]+change] = reason
		}
	}
	return reasons
}

// campaign tries the mutants of one package.
type campaign struct {
	t       *testing.T
	targets []Target
	overlay string
	// Most mutants fail on the seeds, with which each run of stampede fuzz begins. These run several times faster
	// in a build without the fuzzer's counters.
	plain, counting *fuzzer
	lastSeed        string // pattern for the seed that has found the last mutant
}

func newCampaign(t *testing.T, targets []Target, overlay string) *campaign {
	// The target with boundary values finds most, so it saves time if it goes first.
	i := slices.IndexFunc(targets, func(t Target) bool { return t.name == "FuzzFields" || t.name == "FuzzBoundaries" })
	targets[0], targets[i] = targets[i], targets[0]
	c := &campaign{t: t, targets: targets, overlay: overlay}
	c.plain = c.build()
	if failed, _ := c.runSeeds(0); failed {
		t.Fatalf("the seeds of %s fail without a mutant", targets[0].pkg)
	}
	return c
}

func (c *campaign) build(flags ...string) *fuzzer {
	f := &fuzzer{scratch: c.t.TempDir(), hang: defaultHang}
	testenv.Must(c.t, f.build(c.t.Context(), &c.targets[0], append(flags, c.overlay)...))
	return f
}

func selectMutant(id int) []string { return []string{fmt.Sprint("MUTANT=", id), "GOMAXPROCS=1"} }

var failedSeed = regexp.MustCompile(`--- FAIL: (Fuzz\w+)/(\S+)`)

// runSeeds runs the seeds of all targets. Neighbouring mutants often fail on the same one, so that goes first.
func (c *campaign) runSeeds(id int) (failed bool, cpu time.Duration) {
	c.plain.env = selectMutant(id)
	for _, seeds := range []string{cmp.Or(c.lastSeed, "^$"), "^Fuzz"} {
		var out strings.Builder
		cmd := c.plain.command(c.t.Context(), &c.targets[0], &out, "-test.run="+seeds, "-test.failfast")
		err := runWithin(cmd, defaultHang)
		if cmd.ProcessState == nil {
			c.t.Fatal(err)
		}
		if m := failedSeed.FindStringSubmatch(out.String()); m != nil {
			c.lastSeed = "^" + m[1] + "$/^" + m[2] + "$"
		}
		if cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(); err != nil {
			return true, cpu
		}
	}
	return false, cpu
}

// try says what has found a mutant, and in how much CPU time. One that is said to be equivalent gets only the seeds.
func (c *campaign) try(id int, equivalent bool) (outcome string, cpu time.Duration) {
	failed, cpu := c.runSeeds(id)
	if failed {
		return "seeds", cpu
	} else if equivalent {
		return "equivalent", cpu
	}
	// As in stampede fuzz, each target gets the same share.
	for _, target := range c.targets {
		if cpu >= *cpuLimit {
			break
		}
		found, spent := c.fuzz(id, target)
		if cpu += spent; found && cpu <= *cpuLimit {
			return "fuzzing", cpu
		}
	}
	return "survived", cpu
}

// fuzz fuzzes a mutant from the shipped corpus. It is found by an input that fails with it, and passes without it.
func (c *campaign) fuzz(id int, target Target) (found bool, cpu time.Duration) {
	if c.counting == nil {
		c.counting = c.build("-fuzz=.")
	}
	t, f, shipped := c.t, c.counting, filepath.Join(target.dir, "testdata")
	target.dir, f.cache, f.env = t.TempDir(), t.TempDir(), selectMutant(id)
	if err := os.CopyFS(filepath.Join(target.dir, "testdata"), os.DirFS(shipped)); !os.IsNotExist(err) {
		testenv.Must(t, err)
	}
	for share := *cpuLimit / time.Duration(len(c.targets)); cpu < share; {
		log, err := f.search(t.Context(), &target, budget{cpu: share - cpu})
		testenv.Must(t, err)
		cpu += log.cpu
		m := fuzzInput.FindStringSubmatch(string(log.text))
		if m == nil {
			break
		}
		if _, err := f.repeat(t.Context(), &target, m[3]); err == nil {
			continue // the worker has starved
		}
		f.env = selectMutant(0)
		if text, err := f.repeat(t.Context(), &target, m[3]); err != nil {
			t.Fatalf("an input fails without a mutant:\n%s", text)
		}
		return true, cpu
	}
	return false, cpu
}
