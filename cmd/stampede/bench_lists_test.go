package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"stampede/bench"
	"stampede/internal/testkit/testenv"
)

func TestBenchShowsListsAsTheyWereRead(t *testing.T) {
	lists := map[string]string{
		"--loss=0,01":           "0 | 1",
		"--receive-buffer=1,4M": "1 | 4000000",
		"--size=1 KiB, 64 100":  "1024 | 64 | 100",
		"--busy-poll=Off,50us":  "0s | 50µs",
		"--senders=ALL, 1":      "all | 1",
		"--zero-copy=ON off":    "true | false",
		"--socket=UDP raw":      "udp | raw",
	}
	o := run(t, slices.AppendSeq([]string{"bench", "--engine=Raw, stampede", "--hosts=0"}, maps.Keys(lists))...)
	for arg, want := range lists {
		if !strings.Contains(o.stderr, "list: "+want+"\n") || !strings.Contains(o.stderr, "hosts 0 is not") {
			t.Errorf("%s: %s", arg, o.stderr)
		}
	}
}

func TestBenchComparesVariantsAndSavedResults(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedLinux(t)
	dir := t.TempDir()
	o := run(t, brief("--size", "200k", "--hosts", "2", "--zero-copy=off,on", "--receive-batch", "4", "--repeat", "1", "--record", dir)...)
	all := resultsOf(t, o)
	if len(all) != 2 || all[0].ZeroCopy || !all[1].ZeroCopy || all[1].NotInEffect != nil || !strings.Contains(o.stderr, "verdict") {
		t.Errorf("%+v\n%s", all, o.stderr)
	}
	if o := run(t, "bench", "--compare", dir, testenv.TempFile(t, "new.json", o.stdout)); o.status != 0 || !strings.Contains(o.stdout, "+0.0 %") {
		t.Errorf("%+v", o)
	}
}

func TestBenchRefusesImpossibleLists(t *testing.T) {
	wantRefused(t, "bench", wrongUsage, map[string]string{
		"--socket udp,tcp":             `socket "tcp" is none of`,
		"--hosts 2, 3":                 "in quotes",
		"--socket udp, raw":            "in quotes",
		"--hosts 2,x":                  "not a number",
		"--zero-copy off,on":           "follows a switch with =",
		"--zero-copy --via serve":      "needs --via receive",
		"--zero-copy=off,on":           "nothing would be compared: messages below",
		"--via poll --wait block,spin": "nothing would be compared",
		"--lab=off,on":                 "lab with a list",
		"--suite loss --loss 1,2":      "it sets that itself",
		"--compare a":                  "takes two saved results",
		"--compare a b --size 64":      "nothing is measured",
	})
}

func TestBenchDoesNotReplaceItsInput(t *testing.T) {
	path := testenv.TempFile(t, "old.json", "text")
	for _, line := range []string{"--compare F b --report F", "--compare a F --report F", "--against F --csv F", "--key F --json F"} {
		wantRefused(t, "bench", wrongUsage, map[string]string{strings.ReplaceAll(line, "F", path): "would replace"})
	}
}

func TestRoundsAreShortUnlessARunNeedsLonger(t *testing.T) {
	for line, seconds := range map[string]float64{"--pause 0,100ms": 1, "--pause 100ms,800ms --detect 3s": 3, "--rate 0.5 --seal off,on": 3} {
		f := &benchFlags{request: bench.Request{Base: bench.Default()}}
		var c cobra.Command
		f.define(c.Flags())
		takeLists(&c)
		testenv.Must(t, c.ParseFlags(strings.Fields(line)))
		plan, err := f.plan(t.Context(), c.Flags())
		testenv.Must(t, err)
		if got := plan.Runs[0].Duration; got.Seconds() != seconds {
			t.Errorf("%s: %v", line, got)
		}
	}
}

func TestDurationsInAListAreNotAddedUp(t *testing.T) {
	c, _, err := root().Find([]string{"bench"})
	if err != nil {
		t.Fatal(err)
	}
	pause := c.Flags().Lookup("pause")
	for text, want := range map[string]string{
		"50ms 100ms": "50ms,100ms", "300ms 1s": "300ms,1s", "0 50ms": "0s,50ms", "50ms off": "50ms,0s",
		"50 ms": "50ms", "2 seconds": "2s", "1m 30s": "1m30s",
	} {
		err := pause.Value.Set(text)
		if got := strings.Join(valuesOf(pause), ","); err != nil || got != want {
			t.Errorf("%q is read as %s, %v; want %s", text, got, err, want)
		}
	}
}
