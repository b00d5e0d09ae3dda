package ci

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// TestSample has a subtest of each kind, for TestRunnerRunsEachTestOnce.
func TestSample(t *testing.T) {
	if os.Getenv("SAMPLE") == "" {
		t.Skip("another test runs it")
	}
	t.Run("a", func(t *testing.T) { t.Log("<simulated>") })
	t.Run("a|b/(c", func(t *testing.T) { testenv.Real(t); t.Log("<real>") })
	t.Run("a+", func(t *testing.T) {
		testenv.Real(t)
		if os.Getenv("SAMPLE") != "root" {
			testenv.Skip(t, "needs root")
		}
		t.Error("<root>")
	})
}

func TestRunnerRunsEachTestOnce(t *testing.T) {
	job := testenv.Job{Program: os.Args[0], Tests: []string{"TestSample"}, Env: []string{"SAMPLE=reader"}}
	ran := func(out string) string { return fmt.Sprint(regexp.MustCompile(`<\w+>`).FindAllString(out, -1)) }
	for _, pass := range [][2]string{{testenv.PostponeReal + "=1", "[<simulated>]"}, {testenv.PostponeReal + "=0", "[<real>]"}} {
		dir := t.TempDir()
		job.Env = append(job.Env, pass[0], testenv.PostponeTo+"="+dir)
		out, _, err := outputOf(job)
		if err != nil || ran(out) != pass[1] || ran(withoutPassed(out)) != "[]" {
			t.Fatalf("with %s, want only %s to run and pass: %v\n%s", pass[0], pass[1], err, out)
		}
		job = testenv.Jobs(t, dir)[0]
	}
	job.Env = append(job.Env, "SAMPLE=root")
	if out, _, err := outputOf(job); err == nil || ran(out) != "[<root>]" || ran(withoutPassed(out)) != "[<root>]" {
		t.Errorf("want only <root> to run and fail: %v\n%s", err, out)
	}
	job.Tests = []string{"TestSample/renamed"}
	if out, _, err := outputOf(job); err == nil {
		t.Errorf("a postponed test that does not run is no error:\n%s", out)
	}
}

func TestRunnerGoesOnAndNamesAllFailedSteps(t *testing.T) {
	const script = `. ./steps.sh
		step_first() { echo '--- FAIL: TestX'; false; echo unreachable; }
		step_hidden() { false | cat; echo unreachable; }
		step_last() { echo 'try 1' >>"$RETRY_LOG"; }
		background hidden; run first; await_background; run last`
	r := execute(script, exec.Command("bash", "-euo", "pipefail", "-c", script))
	r.want(t, r.status == 1 && strings.Count(r.stdout, "FAILED: step") == 2, "status 1 and two failed steps")
	r.want(t, !strings.Contains(r.stdout, "unreachable"), "each step to end at its first failure")
	for _, text := range []string{"FAILED: step first\n--- FAIL: TestX", "FAILED: step hidden", "again: 1\ntry 1"} {
		r.wantInOutput(t, text)
	}
}
