package fuzzer

import (
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

func guidedTargets(t *testing.T) []Target {
	testenv.Long(t) // it compiles packages for fuzzing
	testenv.Real(t)
	if !canInstrument {
		t.Skip("Go fuzzes without coverage on this architecture")
	}
	targets, err := Targets(t.Context(), "../../fuzz", "")
	testenv.Must(t, err)
	return targets
}

func TestTooFewCountersAreNoticedBeforeFuzzing(t *testing.T) {
	targets := guidedTargets(t)
	f := fuzzer{scratch: t.TempDir()}
	if err := f.buildGuided(t.Context(), &targets[0], 100); err == nil || !strings.Contains(err.Error(), "raise engineCounters") {
		t.Errorf("the error is %v", err)
	}
}

// This fails if a release of Go changes the internals that the guidance uses, or a target does not call reportCoverage.
func TestCoverageGuidesEachTargetOfPackageFuzz(t *testing.T) {
	targets := guidedTargets(t)
	var out strings.Builder
	f := fuzzer{out: &out, scratch: t.TempDir(), cache: t.TempDir()}
	if _, err := f.instrument(t.Context(), &targets[0]); err != nil || out.Len() > 0 {
		t.Fatalf("%v\n%s", err, &out)
	}
	for _, target := range targets {
		log, err := f.search(t.Context(), &target, budget{wall: 300 * time.Millisecond}, "-test.parallel=1")
		testenv.Must(t, err)
		if log.exit != nil || log.coverage == 0 {
			t.Errorf("%s: %v, coverage %d\n%s%s", target.name, log.exit, log.coverage, log.text, log.workers)
		}
	}
}
