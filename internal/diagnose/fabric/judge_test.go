package fabric

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// world says how a simulated network treats what one host sends to another one: the share that is lost, and
// the rate, as a share of the usual one. Hosts count from 0.
type world func(test Test, from, to int) (lost, rate float64)

// resultOf returns what the tests would show in a world.
func resultOf(n int, chance *rand.Rand, w world) *Result {
	var all []HostResult
	for i := range n {
		all = append(all, HostResult{Name: fmt.Sprint("node", i+1), Datagram: 1472, Interface: "eth0", MTU: 1500})
	}
	r := newResult(all)
	for test := range UnicastAlone + 1 {
		count := 10
		switch test {
		case UnicastSingle:
			count = singlesToHost / (n - 1)
		case MulticastSingle, Incast:
			count = max(multicastsToHost/(n-1), 100)
		case UnicastFull:
			continue
		case UnicastTrains, MulticastTrains:
			count = 2000
		}
		for from := range n {
			for to := range n {
				if from == to {
					continue
				}
				lost, rate := w(test, from, to)
				l := Link{Sent: count, Rate: 1e10 * rate * (0.3 + 0.7*chance.Float64()), TripUS: 50 + 50*chance.Float64()}
				for i := 0; i < count && lost > 0; i++ {
					if chance.Float64() < lost {
						l.Losses++
					}
				}
				l.Received = count - l.Losses
				if test == UnicastAlone { // the port is the limit
					l.Rate, l.Ceiling = 1e10*rate*(0.95+0.05*chance.Float64()), 1.1e10*rate
				}
				r.add(test, from, to, l)
			}
		}
	}
	return r
}

func isMulticast(test Test) bool {
	return test == MulticastShort || test == MulticastFull || test == MulticastSingle || test == MulticastTrains || test == AfterQuiet
}

// Each fault is put down to the host that has it, and nobody else is named.
func TestJudgeNamesTheHost(t *testing.T) {
	when := func(is bool) float64 {
		if is {
			return 1
		}
		return 0
	}
	for _, c := range []struct {
		want string // the beginning of the only finding, as a regular expression
		w    world
	}{
		{"", func(Test, int, int) (float64, float64) { return 0, 1 }},
		{"node3 receives nothing, and is heard by nobody", func(_ Test, from, to int) (float64, float64) { return when(from == 2 || to == 2), 1 }},
		{"node3 hears nobody's multicast", func(test Test, _, to int) (float64, float64) { return when(isMulticast(test) && to == 2), 1 }},
		{"node3 multicasts, and nobody hears it", func(test Test, from, _ int) (float64, float64) { return when(isMulticast(test) && from == 2), 1 }},
		{"no host hears the multicast", func(test Test, _, _ int) (float64, float64) { return when(isMulticast(test)), 1 }},
		{`\(node1, node2\) and \(node3, node4`, func(test Test, from, to int) (float64, float64) {
			return when(isMulticast(test) && (from < 2) != (to < 2)), 1
		}},
		{"node3 receives no full datagrams", func(test Test, _, to int) (float64, float64) {
			return when(test != UnicastShort && test != MulticastShort && to == 2), 1
		}},
		{"node3 loses ", func(_ Test, _, to int) (float64, float64) { return 0.02 * when(to == 2), 1 }},
		{"node3 loses 0", func(_ Test, _, to int) (float64, float64) { return 0.002 * when(to == 2), 1 }},
		{"node3 sends, and ", func(_ Test, from, _ int) (float64, float64) { return 0.02 * when(from == 2), 1 }},
		{"node3 loses ", func(_ Test, from, to int) (float64, float64) { return 0.02 * when(from == 2 || to == 2), 1 }},
		{"node4 loses ", func(_ Test, from, to int) (float64, float64) { return 0.05 * when(from == 2 && to == 3), 1 }},
		{"all hosts lose", func(Test, int, int) (float64, float64) { return 0.02, 1 }},
		{`node3 loses [\d.]+ % of what arrives at full speed`, func(test Test, _, to int) (float64, float64) {
			return 0.045 * when(to == 2 && (test == UnicastTrains || test == MulticastTrains)), 1
		}},
		{"node3 receives at most", func(_ Test, _, to int) (float64, float64) { return 0, 1 - 0.95*when(to == 2) }},
		{"node3 receives at most .* and sends at most", func(_ Test, from, to int) (float64, float64) { return 0, 1 - 0.6*when(from == 2 || to == 2) }},
		{"node3 sends at most", func(_ Test, from, _ int) (float64, float64) { return 0, 1 - 0.35*when(from == 2) }},
		{"", func(_ Test, from, _ int) (float64, float64) { return 0, 1 - 0.1*when(from == 2) }},
		{"no host receives anything.*firewalls", func(Test, int, int) (float64, float64) { return 1, 1 }},
		{"node3 receives nothing: look at its firewall", func(_ Test, _, to int) (float64, float64) { return when(to == 2), 1 }},
	} {
		for _, n := range []int{4, 8, 33} {
			seed := uint64(n) // chance must not decide whether this test passes
			r := resultOf(n, rand.New(rand.NewPCG(seed, 0)), c.w)
			limits := DefaultLimits()
			all, _ := Judge(r, &limits)
			if c.want == "" && len(all) == 0 || c.want != "" && len(all) == 1 && regexp.MustCompile("^"+c.want).MatchString(all[0].String()) {
				continue
			}
			t.Errorf("%d hosts, seed %d: %v, want %q", n, seed, all, c.want)
		}
	}
}

// Losses of which the host has received the remains are put down to what computes checksums.
func TestJudgeTellsDamageFromLoss(t *testing.T) {
	limits := DefaultLimits()
	for want, fault := range map[string]func(from, to int) bool{
		"node3 receives":   func(_, to int) bool { return to == 2 },
		"node3 sends, and": func(from, _ int) bool { return from == 2 },
	} {
		r := resultOf(8, rand.New(rand.NewPCG(1, 0)), func(_ Test, from, to int) (float64, float64) {
			if fault(from, to) {
				return 0.02, 1
			}
			return 0, 1
		})
		for _, p := range r.Tests {
			for from := range p {
				for to := range p[from] {
					p[from][to].Damaged = p[from][to].Losses
				}
			}
		}
		if all, _ := Judge(r, &limits); len(all) != 1 || all[0].Topic != "damage" || !strings.HasPrefix(all[0].Found, want) {
			t.Errorf("%v, want %s", all, want)
		}
	}
}

// Two faults are told apart.
func TestJudgeNamesTwoHosts(t *testing.T) {
	limits := DefaultLimits()
	all, _ := Judge(resultOf(8, rand.New(rand.NewPCG(1, 0)), func(test Test, from, to int) (float64, float64) {
		switch {
		case to == 1 && isMulticast(test):
			return 1, 1
		case from == 4:
			return 0.03, 1
		}
		return 0, 1
	}), &limits)
	if len(all) != 2 || all[0].Hosts[0] != "node2" || all[1].Hosts[0] != "node5" {
		t.Errorf("%v", all)
	}
}

// That there is no multicast does not hide a bad cable.
func TestJudgeLooksBehindMulticast(t *testing.T) {
	limits := DefaultLimits()
	all, _ := Judge(resultOf(8, rand.New(rand.NewPCG(1, 0)), func(test Test, _, to int) (float64, float64) {
		switch {
		case isMulticast(test):
			return 1, 1
		case to == 4:
			return 0.03, 1
		}
		return 0, 1
	}), &limits)
	if len(all) != 2 || all[0].Topic != "multicast" || all[1].Topic != "loss" || all[1].Hosts[0] != "node5" {
		t.Errorf("%v", all)
	}
}

func TestJudgeAfterSilence(t *testing.T) {
	for want, forgets := range map[string]func(to int) bool{
		"node4 hears nobody's multicast any more after a silence: its port forgets who listens":                      func(to int) bool { return to == 3 },
		"after a silence no host hears the multicast of others any more: the switches forget who listens: they need": func(int) bool { return true },
	} {
		r := resultOf(5, rand.New(rand.NewPCG(1, 0)), func(test Test, _, to int) (float64, float64) {
			if test == AfterQuiet && forgets(to) {
				return 1, 1
			}
			return 0, 1
		})
		if all := judgeQuiet(r); len(all) != 1 || !strings.HasPrefix(all[0].String(), want) {
			t.Errorf("%v, want %s", all, want)
		}
	}
}

// Datagrams that are lost in a row are one loss for the judge, but the reader compares the verdict with the table.
func TestVerdictStatesTheLossOfTheTable(t *testing.T) {
	r := resultOf(3, rand.New(rand.NewPCG(1, 2)), func(Test, int, int) (float64, float64) { return 0, 1 })
	for _, test := range []Test{UnicastSingle, MulticastSingle} {
		for from := range 2 {
			r.add(test, from, 2, Link{Sent: 1_000_000, Received: 800_000, Losses: 100_000})
		}
	}
	findings, _ := Judge(r, new(DefaultLimits()))
	lostIn := r.columns()[slices.IndexFunc(r.columns(), func(c column) bool { return c.title == "lost in" })]
	if want := "node3 loses " + lostIn.cell(2, "") + " %"; len(findings) != 1 || !strings.HasPrefix(findings[0].Found, want) {
		t.Errorf("%+v, want %q", findings, want)
	}
}
