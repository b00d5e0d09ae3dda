package bench

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

func TestRaftIsNotTakenForItsFormerSetup(t *testing.T) {
	present := floodOf("raft", 0, 100)
	former := present
	former.Setup = ""
	formats := map[string]func(io.Writer, []Result) error{"JSON": WriteJSON, "CSV": WriteCSV}
	saveAndRead := func(format string, r Result) []Result {
		var file bytes.Buffer
		testenv.Must(t, formats[format](&file, []Result{r}))
		results, err := parseResults(file.Bytes())
		testenv.Must(t, err)
		return results
	}
	for before := range formats {
		for now := range formats {
			later := saveAndRead(now, present)
			c := (&Gate{earlier: saveAndRead(before, former)}).compare(later)
			const want = "it has setup=raft-wal+LogCache, and the earlier run setup=BoltDB"
			if c.matched || !strings.Contains(fmt.Sprint(c.notes), want) {
				t.Errorf("%s, then %s: matched is %t, with the notes %q", before, now, c.matched, c.notes)
			}
			c = (&Gate{earlier: saveAndRead(before, present)}).compare(later)
			if !c.matched {
				t.Errorf("%s, then %s: equal setups do not match: %q", before, now, c.notes)
			}
		}
	}
}

func TestReportsNameTheSetupOfRaft(t *testing.T) {
	results := []Result{floodOf("raft", 0, 100)}
	var terminal, benchstat, page strings.Builder
	writeCaveats(&terminal, results)
	testenv.Must(t, WriteBenchstat(&benchstat, results))
	testenv.Must(t, WriteReport(&page, results))
	for _, report := range []string{terminal.String(), benchstat.String(), page.String()} {
		if !strings.Contains(report, "raft-wal") {
			t.Errorf("the setup is missing from:\n%s", report)
		}
	}
}

func TestSetupOfRaftNamesPackingAndStrictReads(t *testing.T) {
	for line, want := range map[string]string{
		"engine=raft":                "raft-wal+LogCache+strict-reads",
		"engine=raft-packed reads=0": "raft-wal+LogCache+packing",
	} {
		s := halfReads(t, "lab=true "+line)
		testenv.Must(t, s.Validate())
		if got := newResult(&s, Environment{}).Setup; got != want {
			t.Errorf("%s: the setup is %q, want %q", line, got, want)
		}
	}
}

func TestEachExternalEngineNamesTheSocketsOfItsServers(t *testing.T) {
	for _, choice := range engines {
		if e := choice.meaning; e.subject == worker.External && e.listensAt == nil {
			t.Errorf("%s could use a server that bench has not started", e.name)
		}
	}
}
