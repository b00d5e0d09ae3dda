package evstest_test

import (
	"context"
	"os"
	"os/exec"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// mistakes are tests that must fail, with a text that says why.
var mistakes = map[string]struct {
	text string
	f    func(t *testing.T, c *evstest.Cluster)
}{
	"unknown": {"there is no processor 4: Handle or Config make one", func(t *testing.T, c *evstest.Cluster) {
		c.Handle(3, group)
		c.Partition(3, 4)
	}},
	"running": {"processor 1 runs already: Crash or close it first", func(t *testing.T, c *evstest.Cluster) {
		c.Handle(1, group)
		c.Config(1)
	}},
	"zero": {"give every processor a number of its own, from 1", func(t *testing.T, c *evstest.Cluster) { c.Handle(0, group) }},
	"percentage": {"percentages from 0 to 100", func(t *testing.T, c *evstest.Cluster) {
		c.Disturb(evstest.Faults{Loss: 101})
	}},
	"chaos alone": {"Chaos needs at least two processors", func(t *testing.T, c *evstest.Cluster) {
		c.Handle(1, group)
		c.Chaos(time.Second)
	}},
	"own processor": {"processor 1 was started with Config: open the handle with its method Handle", func(t *testing.T, c *evstest.Cluster) {
		p, err := evs.New(c.Config(1))
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.Handle(1, group)
	}},
	"leak":   {"evstest_test.forget(", func(t *testing.T, c *evstest.Cluster) { go forget() }},
	"hang":   {"evstest_test.forget(", func(t *testing.T, c *evstest.Cluster) { forget() }},
	"length": {"the test has taken 10m0s of the cluster's clock", func(t *testing.T, c *evstest.Cluster) { time.Sleep(time.Hour) }},
	"failure": {"repeat this run with EVSTEST_SEED=1 go test -run '^TestMistake$/^failure$'", func(t *testing.T, c *evstest.Cluster) {
		t.Error("the program is wrong")
	}},
	"labeled leak": {"evstest_test.forget(", func(t *testing.T, c *evstest.Cluster) {
		go pprof.Do(t.Context(), pprof.Labels("job", "import"), func(context.Context) { forget() })
	}},
}

// forget waits for something that does not happen.
func forget() { <-make(chan int) }

// TestMistake makes one mistake, if TestMistakes has called it.
func TestMistake(t *testing.T) {
	if os.Getenv("EVSTEST_MISTAKES") == "" {
		t.Skip("TestMistakes calls it")
	}
	for name, m := range mistakes {
		t.Run(name, func(t *testing.T) { evstest.Run(t, m.f) })
	}
}

func TestMistakes(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMistake$")
	cmd.Env = append(os.Environ(), "EVSTEST_MISTAKES=1")
	out, _ := cmd.CombinedOutput()
	parts := strings.Split(string(out), "--- FAIL: TestMistake/")
	for name, m := range mistakes {
		found := false
		for _, p := range parts {
			found = found || strings.HasPrefix(p, strings.ReplaceAll(name, " ", "_")+" ") && strings.Contains(p, m.text)
		}
		if !found {
			t.Errorf("the mistake %q is not reported with %q", name, m.text)
		}
	}
	if t.Failed() {
		t.Logf("%s", out)
	}
}
