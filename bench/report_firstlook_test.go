package bench

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"stampede/bench/internal/worker"
)

func quickRuns(t *testing.T, firstLook bool) []Scenario {
	return planOf(t, func(q *Request) {
		q.Suites = []string{"quick"}
		q.FirstLook = firstLook
	}).Runs
}

func TestFirstLookKeepsTheRunsOfTheQuickSuiteInPlace(t *testing.T) {
	quick, all := quickRuns(t, false), quickRuns(t, true)
	if len(all) != len(quick)+len(firstLookLines) || !slices.Equal(all[:len(quick)], quick) {
		t.Errorf("%+v", all)
	}
}

func TestFirstLookFitsOneScreenOnABusyMachine(t *testing.T) {
	var results []Result
	for _, s := range quickRuns(t, true) {
		r := resultOf(s, 12_345_678, 80)
		if s.engine().baseline {
			r = resultOf(s, 123_456_789, 40)
		}
		r.Version = "0.6.0+0123456789ab.dirty"
		r.GapMS = 4
		r.LackedCPU = "lacked CPU time"
		r.PerHost = []HostResult{{Sent: 2200, Delivered: 12_345_678}}
		r.addState(&worker.State{Wait: s.Wait, GSO: "on", GRO: "off", SentData: 100, SentDatagrams: 120, SendCalls: 4, ReceivedDatagrams: 50, ReceiveCalls: 2})
		results = append(results, r)
	}
	var out strings.Builder
	writeFirstLook(&out, results)
	lines := strings.Split(out.String(), "\n")
	if slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > 80 }) ||
		regexp.MustCompile(`sequencer|flood|train|processor|member|configuration`).MatchString(out.String()) {
		t.Errorf("a long line, or a term of the glossary:\n%s", &out)
	}
	screen := strings.Join(strings.Fields(strings.Join(lines[max(0, len(lines)-24):], " ")), " ")
	for _, want := range []string{
		"lacked CPU", "3 processes", "64 bytes 12,345,678 123,456,789", "80 µs 40 µs", "crash notice 4 ms", "22.0 messages per datagram",
		"30.0 datagrams per system call when sending, 25.0", "sendmmsg yes, recvmmsg yes, GSO yes, GRO no", "Checked in all 9 runs",
	} {
		if strings.Count(screen, want) != 1 {
			t.Errorf("%q is not on the screen once:\n%s", want, &out)
		}
	}
}
