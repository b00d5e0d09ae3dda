package ci

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// alone are the packages whose tests count system calls, and also flood and spin. Even the steps in the background
// would sometimes preempt them, so nothing else runs meanwhile.
var alone = []string{"sock"}

// apart are the packages whose tests fail if floods or spinning take the CPUs. They run before the others.
var apart = []string{"evs/corosync", "internal/suites/pacemaker", "internal/suites/differential", "internal/suites/networks"}

// slowest are the other packages that start first, so that none of them runs alone at the end.
var slowest = []string{"cmd/stampede", "evs/libevs", "evs", "evs in a lab", "evs/replica", "bench", "evs/python"}

// TestPostponed runs the tests that earlier steps have postponed, from the binaries that those have compiled. The
// README's tests run as its reader, except for those that need root.
func TestPostponed(t *testing.T) {
	testenv.NeedRoot(t)
	top, err := filepath.Abs(root)
	testenv.Must(t, err)
	var r *reader
	jobs := map[string][]testenv.Job{} // by package
	for _, job := range testenv.Jobs(t, filepath.Join(scratch(t), "postponed")) {
		clone := top
		if job.User != 0 {
			if r == nil {
				r = newReader(t)
			}
			clone = r.path("home/reader/stampede")
		}
		pkg, err := filepath.Rel(clone, job.Dir)
		testenv.Must(t, err)
		if slices.Contains(job.Env, "CI_STEP=sockets") {
			pkg += " in a lab" // these jobs have no examples, so they need not wait for the package's others
		}
		jobs[pkg] = append(jobs[pkg], job)
	}

	runPackage := func(pkg string, jobs []testenv.Job) {
		for _, job := range jobs { // one after the other, because examples use fixed ports
			if job.User == 0 {
				runJob(t, pkg, job)
				continue
			}
			for _, rest := range r.runJob(t, pkg, job) {
				rest.User, rest.Dir, rest.Env = 0, filepath.Join(top, pkg), nil
				var parts sync.WaitGroup
				for _, part := range splitOffBenchmarks(rest) {
					parts.Go(func() { runJob(t, pkg, part) })
				}
				parts.Wait()
			}
		}
	}
	slots := make(chan struct{}, 2*runtime.NumCPU()) // these tests wait for about half of the time
	runGroup := func(group []string) {
		var running sync.WaitGroup
		for _, pkg := range group {
			list := jobs[pkg]
			delete(jobs, pkg)
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				runPackage(pkg, list)
			})
		}
		running.Wait()
	}
	signalBackground(syscall.SIGSTOP)
	runGroup(alone)
	signalBackground(syscall.SIGCONT)
	runGroup(apart)
	runGroup(slices.Concat(slowest, slices.Sorted(maps.Keys(jobs))))
}

// signalBackground sends a signal to the steps that run in the background, if there are any.
func signalBackground(s syscall.Signal) {
	if group, err := strconv.Atoi(os.Getenv("CI_BACKGROUND")); err == nil {
		syscall.Kill(-group, s) // It fails only if they have ended.
	}
}

var benchTest = regexp.MustCompile(`^Test\w*(Bench|Suite)`)

// splitOffBenchmarks gives the tests of the verb bench a job of their own. They run one at a time, so that the tests of
// the program would otherwise end long after all others.
func splitOffBenchmarks(job testenv.Job) (parts []testenv.Job) {
	tests := map[bool][]string{}
	for _, name := range job.Tests {
		isBench := strings.HasSuffix(job.Dir, "cmd/stampede") && benchTest.MatchString(name)
		tests[isBench] = append(tests[isBench], name)
	}
	for _, job.Tests = range tests {
		parts = append(parts, job)
	}
	return parts
}

// runJob runs a job as the reader, and returns what is left for root.
func (r *reader) runJob(t *testing.T, pkg string, job testenv.Job) []testenv.Job {
	rest := filepath.Join(filepath.Dir(job.Program), "rest")
	testenv.Must(t, errors.Join(os.Mkdir(rest, 0o755), os.Chown(rest, job.User, -1)))
	job.Env = append(job.Env, testenv.PostponeTo+"="+rest)
	runJob(t, pkg, job, r.launcher(job.Dir)...)
	return testenv.Jobs(t, rest)
}

// runJob runs a job, and prints its result as go test would.
func runJob(t *testing.T, pkg string, job testenv.Job, launcher ...string) {
	start, verdict := time.Now(), "ok  "
	out, cpu, err := outputOf(job, launcher...)
	if err != nil {
		t.Fail()
		verdict = fmt.Sprintf("%s%v\nFAIL", withoutPassed(out), err)
	}
	step := "readme"
	for _, v := range job.Env {
		if name, ok := strings.CutPrefix(v, "CI_STEP="); ok {
			step = name
		}
	}
	fmt.Printf("%s\t%s\t%.1fs\t%.1fs of CPU\t%d passed, as user %d, for step %s\n",
		verdict, pkg, time.Since(start).Seconds(), cpu.Seconds(), strings.Count(out, "\n--- PASS"), job.User, step)
}

// outputOf runs a job, and returns its verbose output and its CPU time, with that of the children that it has waited
// for. It is an error if one of the job's tests does not run.
func outputOf(job testenv.Job, launcher ...string) (string, time.Duration, error) {
	var patterns []string
	for _, name := range job.Tests {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")+"$")
	}
	command := slices.Concat(launcher, []string{job.Program}, job.Args, []string{"-test.v"})
	if patterns != nil {
		command = append(command, "-test.run="+strings.Join(patterns, "|"))
	}
	cmd := exec.CommandContext(untilSignal(), command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = job.Dir, job.Env, time.Minute
	text, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		return "", 0, err
	}
	out := string(text)
	for _, name := range job.Tests {
		if !strings.Contains(out, "=== RUN   "+name+"\n") {
			err = cmp.Or(err, fmt.Errorf("--- FAIL: %s was postponed, and has not run: does its name change?", name))
		}
	}
	return out, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), err
}

var notFailed = regexp.MustCompile(`--- (?:PASS|SKIP): (\S+)`)

// withoutPassed removes the tests that have not failed from verbose output.
func withoutPassed(out string) string {
	passed := map[string]bool{}
	for _, m := range notFailed.FindAllStringSubmatch(out, -1) {
		passed[m[1]] = true
	}
	var kept strings.Builder
	test := "" // to which the line belongs
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) >= 3 && (f[0] == "===" || f[0] == "---") {
			test = f[2]
		} else if !strings.HasPrefix(line, "    ") {
			test = ""
		}
		if !passed[test] {
			kept.WriteString(line)
		}
	}
	return kept.String()
}
