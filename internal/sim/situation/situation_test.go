package situation

import (
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stampede/internal/sim"
	"stampede/internal/testkit/testenv"
)

func TestNameBecomesAScript(t *testing.T) {
	s, err := Parse("busy20/pauses50/sequencer/join/second/5/unicast/away3/safe/last/link100/queue20/packets9000/adapt6/1s")
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(`wait \d+us`).ReplaceAllString(s.Script(7), "wait")
	const want = `processors 1 2 3 4 5
seed 7
defaults all
network delay 40us jitter 8us
port all rate 100000 queue 250000 packets 9000
set transport unicast
path 1-5 2-5 3-5 4-5 delay 1.5ms jitter 150µs
start 1 3 4 5
wait
load 5 safe size 64 rate 2000
load 1 2 3 4 safe size 64 rate 20
wait
starve 1 every 1s runs 950ms
wait 6s
start 2
measure 3 4 5 for 1s
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestBadNameIsRefusedWithItsCause(t *testing.T) {
	for name, want := range map[string]string{
		"":                                  `"" is not a part`,
		"even/los30/all":                    `"los30" is not a part`,
		"even/loss0/all":                    `"loss0" is not a part`,
		"even/none/all/1":                   `"1" is not a part`,
		"even/crash":                        `a place must follow the condition "crash"`,
		"even/crash/5":                      `a place must follow the condition "crash"`,
		"crash/follower":                    "no load",
		"even/crash/two/2":                  "no host is left",
		"even/loss200/all":                  "not a percentage",
		"even/crash/host4":                  "no processor 4",
		"flood/sender4":                     "no processor 4",
		"even/twocrashes/two":               "no processor 4",
		strings.Repeat("even/", 50) + "all": "at most 200 bytes",
	} {
		if _, err := Parse(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestOnlyASecondFaultMakesASituationExtraordinary(t *testing.T) {
	for name, want := range map[string]bool{
		"even/none/all":                       true,
		"even/loss2/all":                      true,
		"even/crash/follower/leave/second/5":  true,
		"even/crash/follower/loss10/second/5": false,
	} {
		if s, err := Parse(name); err != nil || s.IsOrdinary() != want {
			t.Errorf("%s: error %v, or it is ordinary: %v", name, err, !want)
		}
	}
}

func TestDrawsAreValidAndCoverEachDimension(t *testing.T) {
	testenv.OnRequest(t)
	const draws = 4000
	rng := rand.New(rand.NewPCG(1, 0))
	seen, ordinary := map[string]bool{}, 0
	for range draws {
		s, err := Parse(Draw(rng))
		if err != nil {
			t.Fatal(err)
		}
		if s.IsOrdinary() {
			ordinary++
		}
		for word := range strings.SplitSeq(s.Name, "/") {
			seen[word] = true
			seen[strings.TrimRight(word, "0123456789.")] = true
		}
	}
	if ordinary < draws*3/4 || ordinary > draws*19/20 {
		t.Errorf("%d of %d are ordinary", ordinary, draws)
	}
	wanted := strings.Fields("2 32 unicast safe fifo unordered first last leave join crash host2 stock link25000 port130 rack0.02 zones0.5 zones5")
	for stem := range graded {
		wanted = append(wanted, stem)
	}
	if missing := slices.DeleteFunc(wanted, func(word string) bool { return seen[word] || word == "adapt" || word == "oneholder" }); len(missing) > 0 {
		t.Errorf("no situation has %v", missing)
	}
}

func TestMostDrawnFloodsAndBurstsHaveFastLinks(t *testing.T) {
	for _, kind := range []string{`^\w*flood`, `^\w*flood.*/(crash|pause|down)`, `^soleflood.*/sequencer/.*/sender1/`, `^(\w*bursts|large|bulk)`} {
		rng := rand.New(rand.NewPCG(1, 0))
		isKind, isFast := regexp.MustCompile(kind), regexp.MustCompile(`/link\d{4}`)
		all, fast := 0, 0
		for range 10_000 {
			if name := Draw(rng); isKind.MatchString(name) {
				all++
				if isFast.MatchString(name) {
					fast++
				}
			}
		}
		if fast <= all/2 {
			t.Errorf("%s: %d of %d have at least 1 Gbit/s", kind, fast, all)
		}
	}
}

func TestBusiestLinkLimitsAFlood(t *testing.T) {
	for name, mbit := range map[string]float64{
		"flood/5":                          1000,
		"flood/5/unicast":                  250, // The sender's link carries four copies.
		"flood/lastlink400":                400,
		"flood/5/unicast/lastlink400":      250,
		"flood/5/unicast/lastlink400/last": 100,
		"pair/5/unicast":                   500,
		"floods/5":                         1000,
		"allflood/5":                       1250, // A host does not receive its own fifth.
		"allflood/5/unicast":               1250,
	} {
		s, err := Parse(name + "/link1000")
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Utilization(mbit * payloadFraction); math.Abs(got-1) > 1e-9 {
			t.Errorf("%s: %g Mbit/s are %g of what the links allow", name, mbit, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("flood/loss2.5/sequencer/down20/second/5/unicast/zones2/last/link30/queue5/1s")
	f.Add("soleflood/neighbors200/loss1/host2/stock/rack0.02/sender2/link25000/lastlink10000/port128/warm20/30ms")
	f.Add("large/none/all/remote/2")
	f.Fuzz(func(t *testing.T, name string) {
		s, err := Parse(name)
		if err != nil {
			return
		}
		if _, err := sim.Parse(name, s.Script(2)); err != nil {
			t.Error(err)
		}
	})
}
