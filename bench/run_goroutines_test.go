package bench

import (
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

func TestRunWithGoroutinesCountsEachMessageOnce(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"goroutines=20 size=1350", "goroutines=3 via=events size=4 guarantee=fifo senders=1"} {
		t.Run(line, func(t *testing.T) {
			s := shortWith(t, line)
			testenv.Must(t, s.validate())
			r := runOnce(t, &s, newHub(s.Hosts).start)
			testenv.Must(t, r.Wrong())
			wantPlausible(t, &s, &r)
		})
	}
}

func TestFaultAmongGoroutinesIsFound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replace          func(first, second evs.Event) []evs.Event
		lost, duplicates uint64
	}{
		"swapped": {replace: func(a, b evs.Event) []evs.Event { return []evs.Event{b, a} }},
		"lost":    {replace: func(a, _ evs.Event) []evs.Event { return []evs.Event{a} }, lost: 1},
		"twice":   {replace: func(a, b evs.Event) []evs.Event { return []evs.Event{a, b, b} }, duplicates: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := shortWith(t, "goroutines=8 senders=1 size=1350")
			h := newHub(s.Hosts)
			var first evs.Event
			h.wrong = func(host, n int, e evs.Event) []evs.Event {
				switch {
				case host == 3 && n == 100:
					first = e
					return nil
				case host == 3 && n == 101:
					return c.replace(first, e)
				}
				return []evs.Event{e}
			}
			b := newTestBench(h.start)
			if c.lost > 0 { // The run waits so long for the lost message.
				testenv.NotShort(t)
				b.stalled = 3 * time.Second
			}
			wantWrong(t, b.run(t.Context(), &site{}, &s), c.lost, c.duplicates, false)
		})
	}
}

func TestImpossibleGoroutinesAreRefused(t *testing.T) {
	for line, want := range map[string]string{
		"goroutines=-1":                                     "goroutines -1 is not within 1 to 100000",
		"goroutines=100001":                                 "goroutines 100001 is not within",
		"goroutines=2 engine=raw":                           "goroutines 2 with engine raw",
		"goroutines=2 engine=replica":                       "use --clients",
		"goroutines=2 engine=stampede-cpg lab=true":         "goroutines 2 with engine stampede-cpg",
		"goroutines=2 via=libevs":                           "goroutines 2 with via libevs",
		"goroutines=2 via=serve":                            "goroutines 2 with via serve",
		"goroutines=2 via=poll":                             "goroutines 2 with via poll",
		"goroutines=2 via=daemon-poll":                      "goroutines 2 with via daemon-poll",
		"goroutines=2 rate=100":                             "goroutines 2 with a rate",
		"goroutines=2 load=50":                              "goroutines 2 with a rate",
		"goroutines=2 echo=true hosts=2 senders=2 rate=100": "goroutines 2 with a rate or echo",
		"goroutines=2 groups=2":                             "goroutines 2 with groups 2",
		"goroutines=1000 via=daemon clients=101":            "goroutines 1000 with clients 101",
		"goroutines=1000 size=2000000":                      "goroutines 1000 with size 2000000",
	} {
		s := shortWith(t, line)
		if err := s.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the error is %v, want %q", line, err, want)
		}
	}
	s := shortWith(t, "goroutines=1 engine=raw")
	testenv.Must(t, s.validate())
}

func TestEarlierResultsCountAsRunsWithOneGoroutine(t *testing.T) {
	wantEarlierRunsWithOne(t, "goroutines")
}

func TestVariantsOfGoroutinesReceiveAlike(t *testing.T) {
	plan := planOf(t, func(q *Request) { q.Lists = []List{{"goroutines", []string{"1", "1000"}}} })
	goroutines := map[int]bool{}
	for _, s := range plan.Runs {
		goroutines[max(1, s.compile().Goroutines)] = true
		if s.via() != viaReceive {
			t.Errorf("%s does not use Receive", s.Name)
		}
	}
	if !goroutines[1] || !goroutines[1000] {
		t.Errorf("the runs have these numbers of goroutines: %v", goroutines)
	}
}
