package sim

import (
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

func TestFencedWorlds(t *testing.T) {
	search(t, Search{First: *firstSeed, Seeds: min(seedCount(6), max(*seeds, 100)), Shape: Shape{Fenced: 100}})
}

func TestRareFencedWorlds(t *testing.T) {
	for name, seed := range map[string]uint64{
		"an Ack arrives with the Install":       447,
		"old datagrams arrive after a pause":    481,
		"one that goes alone ends the majority": 5012,
		"ids fall after restarts":               5947,
	} {
		t.Run(name, func(t *testing.T) {
			search(t, Search{First: seed, Seeds: 1, Shape: Shape{Fenced: 100, Lies: 20, Attacks: 20}})
		})
	}
}

func TestOneFaultKeepsFencedWinnersTogether(t *testing.T) {
	runSeeds(t, 12, func(seed uint64) string { return oneFault(seed, 3+int(seed%4)) })
}

func TestOneFaultKeepsManyFencedWinnersTogether(t *testing.T) {
	testenv.Long(t)
	var r Runner
	for seed := range uint64(3) {
		s := parse(t, oneFault(seed, 32))
		if f := r.Run(s, Options{}).Failure; f != nil {
			t.Errorf("%v\n%s", f, s.Text())
		}
	}
}

// oneFault writes a world in which the largest minority crashes, pauses or is cut off, and the others must see one change.
func oneFault(seed uint64, processors int) string {
	g := newGenerator(seed, Shape{Hosts: processors})
	g.detect = pick(g, 300*ms, time.Second, 3*time.Second) // idle members rest with the longer ones
	g.line("defaults")
	for _, setting := range []string{"detect " + g.detect.String(), "formation listed", "transport unicast", "fenced on"} {
		g.line("set %s", setting)
	}
	g.maybe(30, "set fenced off of ID") // as in a rolling upgrade
	g.line("start all")
	g.line("until all together")
	g.maybe(30, "load ID agreed rate 50")
	losers := g.some((g.n-1)/2, g.ids)
	winners := g.others(losers...)
	fault := 1500*ms + g.within(g.detect)
	g.at(fault, "begin")
	g.at(fault, "%s %s", []string{"crash", "pause", "partition " + list(winners) + " |"}[seed%3], list(losers))
	g.length = fault + 2*g.detect
	g.at(g.length, "require %[1]s in {%[2]s} and %[1]s counts events 2", list(winners), strings.ReplaceAll(list(winners), " ", ","))
	g.at(g.length, "stop")
	return g.text()
}
