package ledger

import (
	"testing"
	"time"
)

func TestOnlyATimeThatStandsDuringServiceIsRefused(t *testing.T) {
	const step = 100 * time.Millisecond
	standsAt := func(from, length time.Duration) func(time.Duration) time.Duration {
		return func(at time.Duration) time.Duration { return min(at, max(from, at-length)) }
	}
	for name, c := range map[string]struct {
		agreed          func(sent time.Duration) time.Duration
		latency, outage time.Duration // the outage begins after ten seconds
		right           bool
	}{
		"nine tenths":           {agreed: func(at time.Duration) time.Duration { return at * 9 / 10 }, right: true},
		"a third":               {agreed: func(at time.Duration) time.Duration { return at / 3 }},
		"stands for good":       {agreed: standsAt(10*time.Second, time.Hour)},
		"stands for a while":    {agreed: standsAt(10*time.Second, 5*time.Second)},
		"stands, slow answers":  {agreed: standsAt(0, time.Hour), latency: 3 * step / 2},
		"stands in an outage":   {agreed: standsAt(10*time.Second, 20*time.Second), outage: 20 * time.Second, right: true},
		"results come too late": {agreed: standsAt(0, time.Hour), latency: time.Hour, right: true},
	} {
		var p pace
		var err error
		for at := step; at < time.Minute && err == nil; at += step {
			if at == 10*time.Second {
				at += c.outage
			}
			sent := time.Unix(0, 0).Add(at)
			err = p.observe(sent, sent.Add(c.latency), int64(c.agreed(at)))
		}
		if (err == nil) != c.right {
			t.Errorf("%s: %v", name, err)
		}
	}
}
