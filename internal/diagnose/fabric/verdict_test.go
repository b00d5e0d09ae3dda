package fabric

import (
	"errors"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

func healthy(Test, int, int) (lost, rate float64) { return 0, 1 }

// change changes all links of a result that touch a host, or all links if it is -1.
func change(r *Result, host int, f func(test Test, from, to int, l *Link)) {
	for test, pairs := range r.Tests {
		for from := range pairs {
			for to := range pairs {
				if from != to && (host < 0 || from == host || to == host) {
					f(Test(test), from, to, &pairs[from][to])
				}
			}
		}
	}
}

// slower makes a host's links slower. The network holds their datagrams only if it is the limit.
func slower(r *Result, host int, share float64, network bool) {
	change(r, host, func(_ Test, _, _ int, l *Link) {
		if l.Rate *= share; network {
			l.Ceiling *= share
		}
	})
}

// summary returns what is printed after the table, on one line.
func summary(t *testing.T, r *Result) string {
	var text strings.Builder
	testenv.Must(t, r.Print(&text))
	_, rest, _ := strings.Cut(text.String(), "\n\n")
	return strings.Join(strings.FieldsFunc(rest, func(c rune) bool { return c == '\n' }), " | ")
}

// port returns a reading of a card that has received so many packets.
func port(packets uint64, counters map[string]uint64) Card {
	return Card{Ports: []string{"eth0"}, Received: packets, Counters: counters}
}

func TestErrorsHaveLimits(t *testing.T) {
	for name, c := range map[string]struct {
		errors []uint64 // number of errors in each pass, which has a million packets
		bad    bool
	}{
		"one error":                {[]uint64{1}, false},
		"many errors":              {[]uint64{100}, true},
		"one error in a long test": {append(make([]uint64, 20), 1), false},
		"one burst in a long test": {append(make([]uint64, 20), 15), false},
		"a few in each pass":       {slices.Repeat([]uint64{4}, 10), true},
	} {
		limits, total := DefaultLimits(), uint64(0)
		h := &history{limits: &limits, burnIn: true}
		for _, n := range c.errors {
			r := resultOf(3, rand.New(rand.NewPCG(1, 0)), healthy)
			r.Hosts[2].setCard(port(0, map[string]uint64{"eth0/" + crcErrors: total}), port(1e6, map[string]uint64{"eth0/" + crcErrors: total + n}))
			total += n
			h.add(r, time.Time{})
		}
		r := h.verdict()
		if text := summary(t, r); (r.BadHosts() != nil) != c.bad || strings.Contains(text, "replace its cable") != c.bad || !strings.Contains(text, "have grown") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestUntestedHostsHaveTheirCause(t *testing.T) {
	for said, want := range map[string]string{
		strings.Repeat("@ a banner ", 100) + "Host key verification failed.":                "verification failed.: verify its ssh host key",
		"srun: error: Unable to create step: Requested node configuration is not available": "include it in the allocation",
		"Access denied by pam_slurm_adopt: you have no active jobs on this node":            "include it in the allocation",
		"ssh: Could not resolve hostname n":                                                 "correct its name",
		"me@n: Permission denied (publickey).":                                              "without a password",
		"ssh: connect to host n port 22: Connection timed out":                              "check that it runs",
	} {
		r := verdictOf(1, false, 0)
		absent := slices.Repeat([]Host{{Name: "off", Absent: errors.New("Connection refused")}}, 2*mostAlike)
		r.addAbsent(append(absent, Host{Name: "n", Absent: errors.New(said)}))
		if text := summary(t, r); r.BadHosts() != nil || !strings.Contains(text, want) || !strings.Contains(text, "| not tested, ") {
			t.Errorf("bad are %v: %s", r.BadHosts(), text)
		}
	}
}

func TestVerdict(t *testing.T) {
	speeds := func(r *Result, all, third float64) {
		for i := range r.Hosts {
			r.Hosts[i].Speed = all
		}
		r.Hosts[2].Speed = third
	}
	for name, c := range map[string]struct {
		wanted float64
		fault  func(r *Result)
		bad    string
		want   string // all that is printed after the table
	}{
		"healthy": {10e9, func(r *Result) { speeds(r, 10e9, 10e9) }, "", "all 8 hosts are fine"},
		"link at 10 of 25": {0, func(r *Result) { speeds(r, 25e9, 10e9); slower(r, 2, 0.4, true) },
			"node3", "node3 has a link that runs at 10 Gbit/s, most others at 25 Gbit/s: [^|]*"},
		"all slow without --speed": {0, func(r *Result) { speeds(r, 25e9, 25e9) }, "", `most hosts reach 39.. % of their link.s speed[^|]* \| all 8 hosts are fine`},
		"one faster link":          {0, func(r *Result) { speeds(r, 10e9, 100e9) }, "", "all 8 hosts are fine"},
		"all links slow":           {25e9, func(r *Result) { speeds(r, 10e9, 10e9) }, "", "no link runs at more than 10 Gbit/s, and 25 Gbit/s are wanted: [^|]*"},
		"all ports slow":           {25e9, func(r *Result) { speeds(r, 25e9, 25e9) }, "", "most hosts reach at most .*, and 25 Gbit/s are wanted: [^|]*"},
		"all CPUs slow": {10e9, func(r *Result) { slower(r, -1, 0.4, false) },
			"", `note: most hosts reach .* CPUs .* \| no fault is proven[^|]*`},
		"slow CPU": {0, func(r *Result) { slower(r, 2, 0.1, false) }, "", `note: node3 .* CPU seems to be the limit[^|]* \| no fault is proven[^|]*`},
		"slow CPU beside a slow port": {0, func(r *Result) { slower(r, 2, 0.3, true); slower(r, 3, 0.3, false) },
			"node3", `note: node4 .* CPU [^|]* \| node3 receives at most[^|]*`},
		"rates that spread": {0, func(r *Result) {
			change(r, -1, func(_ Test, from, _ int, l *Link) { l.Rate, l.Ceiling = 1e9*float64(6+from), 1e9*float64(6+from) })
		}, "", "all 8 hosts are fine"},
		"other traffic": {0, func(r *Result) {
			r.Hosts[2].Other.In = 9e9
			slower(r, 2, 0.1, false)
			change(r, 2, func(_ Test, _, _ int, l *Link) { l.Crowded, l.Received, l.TripUS = l.Sent/10, l.Sent-l.Sent/10, 5000 })
		}, "", `note: node3 carried other traffic on eth0, 9 Gbit/s in and 0 Mbit/s out, and lost [\d.]+ % beside it[^|]* \| no fault is proven[^|]*`},
		"two MTUs": {0, func(r *Result) {
			for from := range 4 {
				r.Hosts[from].Datagram, r.Hosts[from].MTU = 8972, 9000
				for to := range r.Hosts {
					r.add(UnicastFull, from, to, Link{Sent: 10, Received: 10 * (1 - to/4)})
				}
			}
		}, "node5 node6 node7 node8", "the MTU of node5, node6, node7, node8 is 1500, and that of 4 other hosts 9000, so long datagrams are lost: [^|]*"},
		"no link": {0, func(r *Result) {
			r.Hosts[2].NoLink = true
			change(r, 2, func(_ Test, _, _ int, l *Link) { *l = Link{Sent: l.Sent} })
		}, "node3", "node3 has no link on eth0: [^|]*"},
		"a deaf host, and no multicast": {0, func(r *Result) {
			change(r, -1, func(test Test, _, to int, l *Link) {
				if to == 2 || isMulticast(test) {
					*l = Link{Sent: l.Sent}
				}
			})
		}, "node3", `node3 receives nothing: [^|]* \| no host hears the multicast[^|]*`},
		"old errors": {0, func(r *Result) {
			old := port(0, map[string]uint64{"eth0/" + crcErrors: 500})
			r.Hosts[2].setCard(old, old)
		}, "", "all 8 hosts are fine"},
		"new errors": {0, func(r *Result) {
			r.Hosts[2].setCard(port(0, map[string]uint64{"eth0/rx_symbol_err_phy": 5}), port(1e6, map[string]uint64{"eth0/rx_symbol_err_phy": 9, "eth0/" + carrierFlaps: 1}))
		}, "node3", `note: .*rx_symbol_err_phy from 5 to 9 \| node3 lost its link once: [^|]*`},
		"a port that joins a bond": {0, func(r *Result) {
			r.Hosts[2].setCard(port(0, nil), port(1e6, map[string]uint64{"eth1/" + crcErrors: 500, "eth1/" + carrierFlaps: 1}))
		}, "", "all 8 hosts are fine"},
		"a virtual interface among cards": {0, func(r *Result) {
			speeds(r, 25e9, 10e9)
			for i := range r.Hosts {
				r.Hosts[i].Physical = i != 2
			}
			change(r, -1, func(_ Test, _, _ int, l *Link) { l.Rate, l.Ceiling = 2*l.Rate, 2*l.Ceiling })
		}, "", "all 8 hosts are fine"},
		"duplicates that arrive": {0, func(r *Result) {
			change(r, 2, func(_ Test, _, to int, l *Link) {
				if to == 2 {
					l.Duplicates = l.Received
				}
			})
		}, "node3", "node3 receives 100 % more datagrams than were sent, as duplicates: [^|]*"},
		"duplicates of multicast that leave": {0, func(r *Result) {
			change(r, 2, func(test Test, from, _ int, l *Link) {
				if from == 2 && isMulticast(test) {
					l.Duplicates = l.Received
				}
			})
		}, "node3", "node3 sends, and .* more arrives, as duplicates: [^|]*"},
		"a loop": {0, func(r *Result) { change(r, -1, func(_ Test, _, _ int, l *Link) { l.Duplicates = l.Received }) }, "", "all hosts receive duplicates: [^|]*"},
		"a firewall before unusual ports": {0, func(r *Result) {
			r.Ports.Unusual = true
			change(r, 2, func(_ Test, _, _ int, l *Link) { *l = Link{Sent: l.Sent} })
		}, "", "node3 receives nothing, [^|]*"},
		"many broken pairs": {0, func(r *Result) {
			change(r, -1, func(_ Test, from, to int, l *Link) {
				if to == (from+1)%8 {
					*l = Link{Sent: l.Sent}
				}
			})
		}, "", "node2 receives nothing of node1, and likewise on 7 more links[^|]*"},
		"a lossy uplink": {0, func(r *Result) {
			change(r, -1, func(test Test, from, to int, l *Link) {
				if test == UnicastSingle && from < 4 && to >= 4 {
					l.Losses, l.Received = 50, l.Sent-50
				}
			})
		}, "", "node., node., node., node. lose datagrams: look at the switch or uplink[^|]*"},
	} {
		r, limits := resultOf(8, rand.New(rand.NewPCG(1, 0)), healthy), DefaultLimits()
		limits.Wanted = c.wanted
		c.fault(r)
		r.Findings, r.Notes = Judge(r, &limits)
		if got := summary(t, r); !regexp.MustCompile("^"+c.want+"$").MatchString(got) || strings.Join(r.BadHosts(), " ") != c.bad {
			t.Errorf("%s: bad are %v: %s", name, r.BadHosts(), got)
		}
	}
}

func TestVerdictIsBounded(t *testing.T) {
	testenv.NotShort(t)
	r := resultOf(3, rand.New(rand.NewPCG(1, 0)), healthy)
	var absent []Host
	for i := range 500 {
		absent = append(absent, Host{Name: "dead" + word(i), Absent: errors.New(strings.Repeat("no route\n", 500))})
	}
	r.addAbsent(absent)
	if v := r.Verdict(); strings.Count(v, "\n") != mostAlike+1 || len(v) > 2500 || len(r.Untested) != 500 {
		t.Error(v)
	}
}

// verdictOf returns the verdict on passes in which the third host loses these shares.
func verdictOf(seed uint64, burnIn bool, shares ...float64) *Result {
	limits, chance := DefaultLimits(), rand.New(rand.NewPCG(seed, 0))
	h := &history{limits: &limits, burnIn: burnIn}
	for _, share := range shares {
		h.add(resultOf(8, chance, func(_ Test, _, to int) (float64, float64) {
			if to == 2 {
				return share, 1
			}
			return 0, 1
		}), time.Time{})
	}
	return h.verdict()
}

func TestPasses(t *testing.T) {
	for _, c := range []struct {
		burnIn bool
		shares []float64
		want   string
	}{
		{false, []float64{0.02, 0.02, 0.02}, `^note: to tell [^|]* \| node3 loses [\d.]+ % of what arrives: [^|]*$`},
		{false, []float64{0.02, 0, 0.02}, `\| node3 loses [\d.]+ % of what arrives, in two of three passes: [^|]*$`},
		{false, []float64{0.02, 0, 0}, `note: node3 loses [12][\d.]* % of what arrives, in one of three passes.* \| no fault is proven`},
		{true, []float64{0, 0, 0.02, 0, 0}, `^timeline of 5 passes: .* pass 1: no fault .* pass 3: node3 loses .* pass 4: no fault \| note: to tell [^|]* \| node3 loses [12].* in one of 5 passes: `},
		{true, []float64{0, 0.02, 0, 0, 0, 0, 0.02}, `\| node3 loses (1.9|2).* in two of 7 passes: `},
		{true, []float64{0, 0, 0, 0}, `pass 1: no fault \| all 8 hosts are fine$`},
	} {
		if got := summary(t, verdictOf(1, c.burnIn, c.shares...)); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%v: %s", c.shares, got)
		}
	}
}

// One pass sees too little of one loss in 10,000, and three see enough.
func TestRareLoss(t *testing.T) {
	for seed := range uint64(100) {
		if r := verdictOf(seed, false, 1e-4, 1e-4, 1e-4); len(r.Findings) != 1 || strings.Join(r.BadHosts(), " ") != "node3" {
			t.Errorf("seed %d: %s", seed, summary(t, r))
		}
	}
}

func TestFiles(t *testing.T) {
	r := verdictOf(1, false, 0.02)
	r.addAbsent([]Host{{Name: "=dead", Absent: errors.New("no route")}})
	var csv strings.Builder
	testenv.Must(t, r.WriteCSV(&csv))
	if !regexp.MustCompile(`^host,address,.*,findings\n(node[12],.*,\n){2}node3,.*,loss\n(.*\n){5}'=dead,+absent\n$`).MatchString(csv.String()) {
		t.Error(&csv)
	}
}

// A fault of a link can only lower its rate, so that rate still shows how fast both ports are.
func TestRateOverALossyLinkCounts(t *testing.T) {
	r := resultOf(3, rand.New(rand.NewPCG(1, 0)), func(_ Test, from, to int) (lost, rate float64) {
		switch {
		case to == 2:
			return 0.02, 1
		case from == 1:
			return 0, 0.3
		}
		return 0, 1
	})
	limits := DefaultLimits()
	findings, notes := Judge(r, &limits)
	if len(findings) != 1 || !strings.HasPrefix(findings[0].String(), "node3 loses ") || len(notes) > 0 {
		t.Errorf("findings are %v and notes %v; want only the loss at node3", findings, notes)
	}
}
