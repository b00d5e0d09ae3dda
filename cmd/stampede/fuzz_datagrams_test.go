package main

import (
	"encoding/json"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// The same seed gives the same datagrams, and dump has a verdict for each line. They reach far into a decoder.
func TestFuzzPrintsMutatedDatagrams(t *testing.T) {
	testenv.OnRequest(t)
	const count = 2000
	o := run(t, "fuzz", "--datagrams", "2000", "--seed", "1")
	if again := run(t, "fuzz", "--datagrams", "2000", "--seed", "1"); o.status != 0 || o != again {
		t.Fatalf("status %d, or another output: %s", o.status, o.stderr)
	}
	verdicts, lines := map[string]int{}, 0
	for line := range strings.Lines(run(t, "dump", "--json", testenv.TempFile(t, "mutated", o.stdout)).stdout) {
		var d struct{ Verdict string }
		testenv.Must(t, json.Unmarshal([]byte(line), &d))
		verdicts[d.Verdict]++
		lines++
	}
	if lines != count || verdicts["ok"] < count/10 || verdicts["bad_body"] < count/10 || len(verdicts) < 8 {
		t.Errorf("%d verdicts: %v", lines, verdicts)
	}
	wantRefused(t, "fuzz", 2, map[string]string{"--datagrams 1 --time 1s": "goes only with --seed"})
}
