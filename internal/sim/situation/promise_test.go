package situation

import (
	"math/rand/v2"
	"regexp"
	"testing"

	"stampede/internal/sim"
)

func TestLatencyIsPromisedOnlyWithinTheLimits(t *testing.T) {
	changed, lagging := sim.Speed{Changes: 1}, sim.Speed{Lag: 900 * ms}
	for _, c := range []struct {
		what            string
		within, outside string
		run             sim.Speed
	}{
		{what: "distance", within: "even/rack0.2", outside: "even/zones0.5"},
		{what: "slow links", within: "even/link1000", outside: "even/link990"},
		{what: "one slow link", within: "even/slowport100/follower", outside: "even/lastlink100"},
		{what: "overload", within: "steady30000", outside: "steady30000/steady30000"},
		{what: "no majority", within: "even/pauses/two/5", outside: "even/pauses/two/4"},
		{what: "a fault of all", within: "even/none/all", outside: "even/loss2/all"},
		{what: "a fault of measured hosts", within: "even/outage50/second", outside: "even/cut50/second"},
		{what: "a measured slow host", within: "lone/none/all", outside: "lone/far/follower"},
		{what: "hiccups", within: "even", outside: "even/hiccups"},
		{what: "SAFE", within: "even/fifo", outside: "even/safe"},
		{what: "some SAFE", within: "even/unordered", outside: "even/any"},
		{what: "a flood", within: "sole500/neighbors100", outside: "soleflood/neighbors100/link1000"},
		{what: "bursts", within: "varied100", outside: "bursts"},
		{what: "a flood of commands", within: "commands", outside: "stream64"},
		{what: "the first sequencer", within: "even/pauses/second", outside: "even/pauses/sequencer"},
		{what: "the next sequencer", within: "busy/pauses/second/last", outside: "busy/pauses/second/sender2"},
		{what: "a change with a slow member", within: "even/crash/follower", outside: "even/loss80/follower", run: changed},
		{what: "a change with a second fault", within: "even/pause900/second/5", outside: "even/pause900/second/crash/follower/5", run: changed},
		{what: "the history in a crash", within: "steady4000/crash/follower", outside: "steady4500/crash/follower"},
		{what: "the history in an outage", within: "steady2000/outage100/follower/16", outside: "steady2000/outage280/follower/16", run: lagging},
		{what: "the history behind a slow port", within: "steady1000/slowport/follower", outside: "steady2000/slowport/follower", run: lagging},
	} {
		for name, want := range map[string]bool{c.within: true, c.outside: false} {
			if s, err := Parse(name); err != nil || s.PromisesLatency(c.run) != want {
				t.Errorf("%s: %s: error %v, or the promise applies: %v", c.what, name, err, !want)
			}
		}
	}
}

func TestShortOutagesWithinThePromiseAreDrawnOften(t *testing.T) {
	const draws = 2000
	rng := rand.New(rand.NewPCG(1, 0))
	isOutage := regexp.MustCompile(`^steady\d+/(outage|split)`)
	outages := 0
	for range draws {
		name := Draw(rng)
		if !isOutage.MatchString(name) {
			continue
		}
		if s, err := Parse(name); err == nil && s.PromisesLatency(sim.Speed{}) {
			outages++
		}
	}
	if outages < draws/20 {
		t.Errorf("only %d of %d are such outages", outages, draws)
	}
}
