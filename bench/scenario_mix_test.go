package bench

import (
	"math"
	"slices"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

func TestMixIsReadAsPeopleWriteIt(t *testing.T) {
	for text, want := range map[string]string{
		"200:90,8k:10":          "200:90,8000:10",
		"8 KiB : 10 %, 200:90%": "200:90,8192:10",
		"1k:5":                  "1000",
		"200:90,8k":             "is not a size with a whole weight",
		"200:0.9,8k:0.1":        "is not a size with a whole weight",
		"200:90,8k:0":           "the weight 0",
		"16:1,200:1":            "and 16 is not",
		"1G:1,200:1":            "and 1000000000 is not",
		"1k:1,1000:2":           "1000 bytes twice",
		"1k:1,2k:1,3k:1,4k:1,5k:1,6k:1,7k:1,8k:1,9k:1": "at most 8 sizes",
	} {
		s := Default()
		if err := s.set("size", text); err != nil && !strings.Contains(err.Error(), want) || err == nil && s.sizes() != want {
			t.Errorf("%q gives %s, %v; want %q", text, s.sizes(), err, want)
		}
	}
}

func FuzzMix(f *testing.F) {
	f.Add("200:90,8k:10")
	f.Add("64MiB:1e6, 24:1%")
	f.Fuzz(func(t *testing.T, text string) {
		s, again := Default(), Default()
		if s.set("size", text) != nil || s.Mix == "" {
			return
		}
		if err := again.set("size", s.Mix); err != nil || again != s || s.Size > s.largest() || s.validate() != nil {
			t.Errorf("%q gives %+v, and then %+v: %v", text, s, again, err)
		}
	})
}

func TestMixIsRefusedWhereOnlyOneSizeWouldBeSent(t *testing.T) {
	for _, line := range []string{"engine=raw", "engine=roundtrip", "engine=raft-packed", "echo=true hosts=2 senders=2 rate=100"} {
		s := shortWith(t, line)
		s.Mix = "200:9,8000:1"
		if err := s.validate(); err == nil || !strings.HasPrefix(err.Error(), "size 200:9,8000:1 with") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestSuiteLoadSkipsTheRunsThatHaveNoGroupsOrMix(t *testing.T) {
	for want, change := range map[int]func(*Scenario){1: func(s *Scenario) { s.Groups = 8 }, 3: func(s *Scenario) { s.setMix("200:9,8k:1") }} {
		plan := planOf(t, func(q *Request) {
			q.Suites = []string{loadSuite}
			change(&q.Base)
		})
		if len(plan.Runs) != want || plan.LeftOut != nil {
			t.Errorf("%d runs, and %q", len(plan.Runs), plan.LeftOut)
		}
	}
}

func mixedWith(t *testing.T, line string) Scenario {
	t.Helper()
	s := shortWith(t, line)
	s.Mix = "200:3,2000:1"
	testenv.Must(t, s.validate())
	return s
}

func TestRunWithAMixTimesEachSizeByItsWeight(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"via=serve", "via=poll groups=4", "goroutines=4", "rate=2000 groups=4 compress=s2"} {
		s := mixedWith(t, line)
		r := runOnce(t, &s, newHub(s.Hosts).start)
		testenv.Must(t, r.Wrong())
		short, long := float64(r.PerSize[0].LatencyUS.count()), float64(r.PerSize[1].LatencyUS.count())
		if short+long != float64(r.LatencyAllUS.count()) || s.Rate > 0 && math.Abs(short/long-3) > 0.3 {
			t.Errorf("%s: %g short and %g long messages were timed, and %d in all", line, short, long, r.LatencyAllUS.count())
		}
	}
}

// All hosts get the same, so that only the comparison with the mix can show the fault.
func TestMessageWithTheOtherSizeOfAMixIsDamaged(t *testing.T) {
	t.Parallel()
	s := mixedWith(t, "rate=2000")
	h := newHub(s.Hosts)
	h.wrong = func(_, n int, e evs.Event) []evs.Event {
		if n > 10 && len(e.Payload) == 2000 {
			e.Payload = slices.Concat(e.Payload[:192], e.Payload[1992:])
		}
		return []evs.Event{e}
	}
	if r := runOnce(t, &s, h.start); r.Damaged == 0 || r.verdict() != runWrong {
		t.Errorf("%d damaged: %v", r.Damaged, r.Wrong())
	}
}

func TestSavedMixMatchesOnlyTheSameMix(t *testing.T) {
	run := func(sizes string) Result {
		s := Default().named()
		testenv.Must(t, s.set("size", sizes))
		return resultOf(s, 1234.5, 0)
	}
	for before := range savedFormats {
		for now := range savedFormats {
			g := Gate{earlier: saveAndRead(t, before, run("200:1,400:1"))}
			for sizes, want := range map[string]bool{"400:1,200:1": true, "300": false, "100:1,500:1": false} { // The mean is the same.
				if c := g.compare(saveAndRead(t, now, run(sizes))); c.matched != want {
					t.Errorf("%s, then %s with %s: %q", before, now, sizes, c.notes)
				}
			}
		}
	}
}
