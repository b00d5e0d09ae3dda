package bench

import (
	"regexp"
	"testing"

	"stampede/bench/internal/worker"
)

// The counts are like those of real runs, in which host 1 is the sequencer.
func TestHostThatLosesDatagramsIsNamed(t *testing.T) {
	type counts [3]uint64
	for name, c := range map[string]struct {
		missed, retransmitted counts
		want                  string
	}{
		"healthy":          {counts{}, counts{}, "^$"},
		"a few by chance":  {counts{0, 9, 0}, counts{9, 0, 0}, "^$"},
		"what arrives":     {counts{0, 0, 549}, counts{559, 165, 0}, "^host 3 loses 15 % of the datagrams that are sent to it$"},
		"what it sends":    {counts{175, 167, 0}, counts{41, 4, 361}, "^host 3 loses about 17 % of the datagrams that it sends$"},
		"both directions":  {counts{204, 169, 590}, counts{581, 189, 316}, "^host 3 loses 16 % of the datagrams that are sent to it$"},
		"all hosts":        {counts{110, 180, 170}, counts{250, 100, 100}, `^host 1 loses 5.2 % .* also lost at host 2 \(5 %\), host 3 \(4.7 %\)$`},
		"all but one host": {counts{0, 540, 540}, counts{770, 150, 150}, "unless all other hosts lose what is sent to them$"},
	} {
		r := pacedResult(func(host int, o *worker.Outcome, _ *worker.Client) {
			o.State = &worker.State{SentData: 1000, Kept: counts{2100, 3600, 3600}[host-1], Missed: c.missed[host-1], Retransmits: c.retransmitted[host-1]}
		})
		loss := findLoss([]Result{r})
		if !regexp.MustCompile(c.want).MatchString(loss.text) {
			t.Errorf("%s: %q", name, loss.text)
		}
		wantShown(t, r, "They were retransmitted", loss.text != "")
		if _, bad := summaryOf(t, []Result{r}); bad != (loss.text != "") {
			t.Errorf("%s: the page begins in red: %t", name, bad)
		}
	}
}

func TestLossThatTheRunHasCausedIsNoFaultOfAHost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Result)
		missed uint64 // number missed out of 1000
		named  bool
	}{
		"at a rate":         {func(*Result) {}, 20, true},
		"asked for":         {func(r *Result) { r.Loss = 15 }, 150, false},
		"after a crash":     {func(r *Result) { r.Kill = killMember }, 150, false},
		"congestion":        {func(r *Result) { r.Rate = 0 }, 20, false},
		"overload":          {func(r *Result) { r.RateNotReached = true }, 20, false},
		"heavy, in a flood": {func(r *Result) { r.Rate = 0 }, 150, true},
	} {
		r := pacedResult(func(_ int, o *worker.Outcome, _ *worker.Client) {
			o.State = &worker.State{Kept: 1000, Missed: c.missed}
		})
		c.change(&r)
		if loss := findLoss([]Result{r}); (loss.text != "") != c.named {
			t.Errorf("%s: %q", name, loss.text)
		}
	}
}

func TestPausesAreBlamedOnlyOnEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		pauses worker.Pauses
		missed uint64
		blamed bool
	}{
		"long pauses":              {worker.Pauses{Longest: 12e6, Total: 60e6}, 0, true},
		"the same beside loss":     {worker.Pauses{Longest: 12e6, Total: 60e6}, 600, false},
		"pauses of half the delay": {worker.Pauses{Longest: 5.5e6, Total: 60e6}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := pacedResult(func(host int, o *worker.Outcome, k *worker.Client) {
				k.Own, k.All = worker.Bars{{42e3, 1900}, {10e6, 100}}, nil
				if host == 2 {
					o.Pauses, o.State = c.pauses, &worker.State{Kept: 4000, Missed: c.missed}
				}
			})
			wantShown(t, r, "pauses explain the p99", c.blamed)
		})
	}
}
