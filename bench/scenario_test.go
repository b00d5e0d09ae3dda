package bench

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"
)

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		change func(*Scenario)
		reason string // part of the error; empty = accepted
	}{
		{func(s *Scenario) {}, ""},
		{func(s *Scenario) { s.Hosts = 0 }, "hosts 0"},
		{func(s *Scenario) { s.Hosts = maxHosts + 1 }, "hosts 65"},
		{func(s *Scenario) { s.Hosts, s.Senders = maxHosts, 1 }, ""},
		{func(s *Scenario) { s.Senders = 0 }, "senders 0"},
		{func(s *Scenario) { s.Senders = 4 }, "senders 4 is not within 1 to hosts, 3"},
		{func(s *Scenario) { s.Size = -1 }, "size -1"},
		{func(s *Scenario) { s.Size = 0 }, ""},
		{func(s *Scenario) { s.Size = 64 << 20 }, ""},
		{func(s *Scenario) { s.Size = 64<<20 + 1 }, "size 67108865"},
		{func(s *Scenario) { s.Guarantee = "atomic" }, `guarantee "atomic" is none of agreed, unordered, fifo, safe`},
		{func(s *Scenario) { s.Guarantee = "" }, "guarantee"},
		{func(s *Scenario) { s.Via = "push" }, "via"},
		{func(s *Scenario) { s.Duration = 0 }, "duration 0s"},
		{func(s *Scenario) { s.Duration = -time.Second }, "duration -1s"},
		{func(s *Scenario) { s.Warmup = 0 }, ""},
		{func(s *Scenario) { s.Warmup = -1 }, "warmup"},
		{func(s *Scenario) { s.Rate = -1 }, "rate -1"},
		{func(s *Scenario) { s.Rate = math.NaN() }, "rate NaN"},
		{func(s *Scenario) { s.Rate = math.Inf(1) }, "rate +Inf"},
		{func(s *Scenario) { s.Rate = maxRate + 1 }, "rate"},
		{func(s *Scenario) { s.Rate = 0.1 }, "no message within a duration of 3s"},
		{func(s *Scenario) { s.Rate, s.Size = 10, 15 }, "size 15 is too small for a rate"},
		{func(s *Scenario) { s.Rate, s.Size = 10, 16 }, ""},
		{func(s *Scenario) { s.Transport = "tcp" }, "transport"},
		{func(s *Scenario) { s.IP = 5 }, "ip 5"},
		{func(s *Scenario) { s.IP = 6 }, ""},
		{func(s *Scenario) { s.IP, s.Transport = 6, "unicast" }, ""},
		{func(s *Scenario) { s.IP, s.Transport = 6, "multicast" }, "the loopback interface carries no IPv6 multicast"},
		{func(s *Scenario) { s.IP, s.Transport, s.Lab = 6, "multicast", true }, ""},
		{func(s *Scenario) { s.Socket = "tcp" }, "socket"},
		{func(s *Scenario) { s.GSO = "maybe" }, "gso"},
		{func(s *Scenario) { s.GRO = "maybe" }, "gro"},
		{func(s *Scenario) { s.Wait = "poll" }, "wait"},
		{func(s *Scenario) { s.Compress = "lz4" }, "compress"},
		{func(s *Scenario) { s.MTU = 575 }, "mtu 575"},
		{func(s *Scenario) { s.CPUs = "0,1" }, ""},
		{func(s *Scenario) { s.CPUs = "0,,1" }, "not the number of a CPU"},
		{func(s *Scenario) { s.CPUs = "-1" }, "not the number of a CPU"},
		{func(s *Scenario) { s.CPUs, s.Engine = "0", "raw" }, "cpus 0 with"},
		{func(s *Scenario) { s.Detect = time.Second }, ""},
		{func(s *Scenario) { s.Kill = "member" }, "the member that fails does not send"},
		{func(s *Scenario) { s.Kill, s.Senders = "member", 1 }, ""},
		{func(s *Scenario) { s.Pause, s.Senders = time.Second, 1 }, "raise --detect"},
		{func(s *Scenario) { s.Pause, s.Senders = time.Minute, 1 }, "half of the duration"},
		{func(s *Scenario) { s.Detect, s.Kill = time.Hour, "sequencer" }, "detect 1h0m0s is not within"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Detect = "corosync-knet", true, 25*time.Millisecond }, "for the engine corosync-knet"},
		{func(s *Scenario) { s.Engine, s.Lab, s.CrashNotice = "stampede-cpg", true, true }, "crash-notice true with engine"},
		{func(s *Scenario) { s.Engine = "stampede-cpg" }, "needs lab or on"},
		{func(s *Scenario) {
			s.Engine, s.Lab, s.Seal, s.Kill, s.Detect = "stampede-cpg", true, "on", "sequencer", time.Second
		}, ""},
		{func(s *Scenario) { s.BusyPoll = time.Microsecond }, "without lab"},
		{func(s *Scenario) { s.BusyPoll, s.Lab = time.Nanosecond, true }, "busy-poll 1ns"},
		{func(s *Scenario) { s.BusyPoll, s.Lab, s.Engine = time.Microsecond, true, "raw" }, "busy-poll 1µs with"},
		{func(s *Scenario) { s.BusyPoll, s.Lab = 50*time.Microsecond, true }, ""},
		{func(s *Scenario) { s.MTU = 576 }, ""},
		{func(s *Scenario) { s.MTU, s.IP = 1279, 6 }, "mtu 1279"},
		{func(s *Scenario) { s.MTU = maxMTU + 1 }, "mtu"},
		{func(s *Scenario) { s.MTU = 9000 }, ""},
		{func(s *Scenario) { s.MTU, s.Lab = 1501, true }, "more than the lab's"},
		{func(s *Scenario) { s.Buffer = -1 }, "receive-buffer -1"},
		{func(s *Scenario) { s.Buffer = 4096 }, ""},
		{func(s *Scenario) { s.Loss = -1 }, "loss -1"},
		{func(s *Scenario) { s.Loss = 100 }, "loss 100"},
		{func(s *Scenario) { s.Loss = math.NaN() }, "loss NaN"},
		{func(s *Scenario) { s.Loss = 99.9 }, ""},
		{func(s *Scenario) { s.Engine = "spread" }, `engine "spread" is none of stampede, replica, replica-memory, raw, roundtrip, stampede-cpg, corosync-udp, corosync-knet, corosync-active, corosync-tuned, raft, raft-packed, etcd`},
		{func(s *Scenario) { s.Engine = "roundtrip" }, ""},
		{func(s *Scenario) { s.Engine, s.Rate = "roundtrip", 10 }, ""},
		{func(s *Scenario) { s.Engine, s.Hosts, s.Senders = "roundtrip", 1, 1 }, "hosts 1 with engine roundtrip"},
		{func(s *Scenario) { s.Engine, s.Size = "roundtrip", 15 }, "size 15 with engine roundtrip"},
		{func(s *Scenario) { s.Engine, s.Loss = "roundtrip", 1 }, "loss 1 with engine roundtrip"},
		{func(s *Scenario) { s.Data = "music" }, "data"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Data = "corosync-udp", true, "text" }, ""},
		{func(s *Scenario) { s.Load = 101 }, "load 101"},
		{func(s *Scenario) { s.Load = math.NaN() }, "load NaN"},
		{func(s *Scenario) { s.Load, s.Engine = 50, "raw" }, "load 50 with engine raw"},
		{func(s *Scenario) { s.Kill = "all" }, "kill"},
		{func(s *Scenario) { s.Links = 2 }, ""},
		{func(s *Scenario) { s.Links = 9 }, "links 9 is not within 1 to 8"},
		{func(s *Scenario) { s.Links, s.Engine = 2, "raw" }, "only Stampede and Corosync knet have several"},
		{func(s *Scenario) { s.Kill, s.Lab = "cable", true }, "kill cable needs --lab and --links 2"},
		{func(s *Scenario) { s.Kill, s.Links = "switch", 2 }, "kill switch needs --lab and --links 2"},
		{func(s *Scenario) { s.Kill, s.Links, s.Lab, s.Via = "ifdown", 2, true, "daemon" }, ""},
		{func(s *Scenario) { s.Kill, s.Links, s.Lab, s.Engine = "cable", 2, true, "corosync-knet" }, ""},
		{func(s *Scenario) { s.LinkLoss, s.Lab = 5, true }, "link-loss 5 needs --lab and --links 2"},
		{func(s *Scenario) { s.Kill = "sequencer" }, ""},
		{func(s *Scenario) { s.Kill, s.Senders = "sequencer", 2 }, ""},
		{func(s *Scenario) { s.Kill, s.Hosts, s.Senders = "sequencer", 2, 2 }, "with 2 hosts: it takes three"},
		{func(s *Scenario) { s.Kill, s.Senders = "sequencer", 1 }, "it is the one that dies"},
		{func(s *Scenario) { s.Kill, s.Duration = "sequencer", 999*time.Millisecond }, "it takes 1s to see what follows"},
		{func(s *Scenario) { s.Kill, s.Engine = "sequencer", "raw" }, "kill sequencer with engine raw"},
		{func(s *Scenario) { s.Kill, s.Engine, s.Lab = "sequencer", "corosync-knet", true }, ""},
		{func(s *Scenario) { s.Kill, s.Via = "sequencer", "daemon" }, "kill sequencer with via daemon"},
		{func(s *Scenario) { s.Kill, s.Via = "sequencer", "libevs" }, "kill sequencer with via libevs"},
		{func(s *Scenario) { s.Clients = 2 }, "clients 2 with via auto"},
		{func(s *Scenario) { s.Clients, s.Via = 2, "daemon" }, ""},
		{func(s *Scenario) { s.Clients, s.Via = 2, "libevs" }, ""},
		{func(s *Scenario) { s.Clients, s.Via = maxClients, "libevs-each" }, ""},
		{func(s *Scenario) { s.Clients, s.Via = maxClients+1, "libevs" }, "clients 1001"},
		{func(s *Scenario) { s.Seal = "maybe" }, `seal "maybe" is none of off, on`},
		{func(s *Scenario) { s.Seal = "on" }, ""},
		{func(s *Scenario) { s.Seal, s.Check = "on", "off" }, "check off with seal on"},
		{func(s *Scenario) { s.Seal, s.Engine, s.Lab = "on", "corosync-knet", true }, ""},
		{func(s *Scenario) { s.Seal, s.NewKey = "off", "on" }, "new-key on with seal off"},
		{func(s *Scenario) { s.Seal, s.NewKey = "on", "on" }, ""},
		{func(s *Scenario) { s.Seal, s.NewKey, s.Duration = "on", "on", time.Millisecond }, "it takes 1s"},
		{func(s *Scenario) { s.Seal, s.NewKey, s.Via = "on", "on", "daemon" }, "new-key on with via daemon"},
		{func(s *Scenario) { s.Forged = "you" }, `forged "you" is none of none, member, stranger`},
		{func(s *Scenario) { s.Forged = "member" }, ""},
		{func(s *Scenario) { s.Forged, s.Transport = "member", "unicast" }, "a stranger overhears nothing"},
		{func(s *Scenario) { s.Forged, s.Rate = "member", 100 }, "it needs a flood"},
		{func(s *Scenario) { s.Forged, s.Engine = "member", "raw" }, "forged member with engine raw"},
		{func(s *Scenario) { s.Check = "maybe" }, "check"},
		{func(s *Scenario) { s.Seal, s.Check = "off", "off" }, ""},
		{func(s *Scenario) { s.Engine = "raw" }, ""},
		{func(s *Scenario) { s.Engine, s.Guarantee = "raw", "safe" }, ""},
		{func(s *Scenario) { s.Engine, s.Loss = "raw", 1 }, "loss 1 with engine raw"},
		{func(s *Scenario) { s.Engine, s.Compress = "raw", "s2" }, "compress s2 with engine raw"},
		{func(s *Scenario) { s.Engine = "corosync-udp" }, "engine corosync-udp needs lab"},
		{func(s *Scenario) { s.Engine, s.Clients = "replica", 1000 }, ""},
		{func(s *Scenario) { s.Engine, s.Kill = "replica", "sequencer" }, ""},
		{func(s *Scenario) { s.Engine, s.Size = "replica-memory", 15 }, "size 15 with engine replica-memory"},
		{func(s *Scenario) { s.Engine, s.Guarantee = "replica", "safe" }, "guarantee safe with engine replica"},
		{func(s *Scenario) { s.Engine, s.Load = "replica", 50 }, "load 50 with engine replica"},
		{func(s *Scenario) { s.Engine, s.Join, s.Senders = "replica", 10, 1 }, ""},
		{func(s *Scenario) { s.Engine, s.Join = "replica", 10 }, "the last one has no callers"},
		{func(s *Scenario) { s.Engine, s.Join = "replica", -1 }, "join -1 is not within"},
		{func(s *Scenario) { s.Engine, s.InFlight, s.Senders, s.Kill = "replica", 10, 1, "sequencer" }, ""},
		{func(s *Scenario) { s.Engine, s.InFlight, s.Senders = "replica", 16385, 1 }, "in-flight 16385 is not within"},
		{func(s *Scenario) { s.Engine, s.InFlight = "replica", 10 }, "in-flight 10 with senders"},
		{func(s *Scenario) { s.Engine, s.InFlight, s.Senders, s.During = "replica", 10, 1, "lunch" }, `during "lunch" is none of`},
		{func(s *Scenario) { s.InFlight, s.Senders = 10, 1 }, "add --engine replica"},
		{func(s *Scenario) { s.Engine, s.Follower = "replica", "hangs" }, "need --in-flight"},
		{func(s *Scenario) { s.Join, s.Senders = 10, 1 }, "join 10 with engine stampede"},
		{func(s *Scenario) { s.Engine = "raft" }, "engine raft needs lab"},
		{func(s *Scenario) { s.Engine, s.Lab = "etcd", true }, "senders 3 with engine etcd"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Senders = "etcd", true, 1 }, ""},
		{func(s *Scenario) { s.Engine, s.Lab = "corosync-knet", true }, ""},
		{func(s *Scenario) { s.Engine, s.Lab, s.Guarantee = "corosync-knet", true, "safe" }, "guarantee safe with engine corosync-knet: agreed is all"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Size = "corosync-udp", true, 1_000_001 }, "size 1000001 with engine corosync-udp"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Transport = "corosync-udp", true, "unicast" }, "transport unicast with"},
		{func(s *Scenario) { s.Engine, s.Lab, s.IP = "corosync-udp", true, 6 }, "ip 6 with"},
		{func(s *Scenario) { s.Engine, s.Lab, s.MTU = "corosync-udp", true, 1000 }, "mtu 1000 with"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Buffer = "corosync-udp", true, 4096 }, "receive-buffer 4096 with"},
		{func(s *Scenario) { s.Engine, s.Lab, s.Loss = "corosync-udp", true, 1 }, "loss 1 with engine corosync-udp"},
	} {
		s := Default()
		c.change(&s)
		err := s.validate()
		switch {
		case c.reason == "" && err != nil:
			t.Errorf("refused: %v", err)
		case c.reason != "" && (err == nil || !strings.Contains(err.Error(), c.reason)):
			t.Errorf("%v, want %q", err, c.reason)
		}
	}
}

func TestTransportOfAuto(t *testing.T) {
	for _, c := range []struct {
		ip   int
		lab  bool
		want bool
	}{{4, false, true}, {6, false, false}, {4, true, true}, {6, true, true}} {
		s := Default()
		s.IP, s.Lab = c.ip, c.lab
		if got := s.multicast(); got != c.want {
			t.Errorf("IPv%d, lab %v: %v", c.ip, c.lab, got)
		}
	}
}

func TestViaOfAuto(t *testing.T) {
	for _, c := range []struct {
		via  string
		rate float64
		want viaMode
	}{{"auto", 0, viaServe}, {"auto", 10, viaReceive}, {"receive", 0, viaReceive}, {"serve", 10, viaServe}} {
		s := Default()
		s.Via, s.Rate = c.via, c.rate
		if got := s.via(); got != c.want {
			t.Errorf("%s at %g/s: %d", c.via, c.rate, got)
		}
	}
}

// ask is a request that lacks nothing.
func ask(change func(*Request)) *Request {
	q := &Request{Base: Default(), Engines: []string{"stampede"}, Repeat: 1, Given: func(string) bool { return false }}
	q.Base.Senders = 0
	if change != nil {
		change(q)
	}
	return q
}

func planOf(t *testing.T, change func(*Request)) *Plan {
	t.Helper()
	p, err := ask(change).Plan()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// briefly writes what distinguishes runs.
func briefly(runs []Scenario, of func(*Scenario) string) string {
	var words []string
	for i := range runs {
		words = append(words, of(&runs[i]))
	}
	return strings.Join(words, ", ")
}

func TestSuitesAreValid(t *testing.T) {
	for _, lab := range []bool{false, true} {
		for _, hosts := range []int{3, 5} {
			for _, suite := range Suites {
				if !lab && strings.HasPrefix(suite.Name, "cpg") {
					continue // all its runs need a lab
				}
				p := planOf(t, func(q *Request) { q.Suites, q.Base.Hosts, q.Base.Lab = []string{suite.Name}, hosts, lab })
				subjects := map[string]bool{}
				for i := range p.Runs {
					s := &p.Runs[i]
					if err := s.validate(); err != nil || s.Suite != suite.Name {
						t.Errorf("%s: %s: %v", suite.Name, s.Name, err)
					}
					subject := fmt.Sprint(s.Name, s.Engine, s.Size, s.Guarantee)
					if subjects[subject] {
						t.Errorf("%s: the name does not tell which run %s is", suite.Name, subject)
					}
					subjects[subject] = true
				}
			}
		}
	}
}

func TestLinesAreCombinations(t *testing.T) {
	p := planOf(t, func(q *Request) { q.Suites, q.Base.Hosts = []string{"flood"}, 2 })
	if len(p.Runs) != 4*4*2 {
		t.Errorf("%d floods of 4 sizes, 4 guarantees and 2 senders", len(p.Runs))
	}
	got := briefly(p.Runs[:5], func(s *Scenario) string { return fmt.Sprint(s.Size, " ", s.Guarantee, " ", s.Name) })
	if want := "64 agreed flood senders=1, 64 agreed flood senders=2, 64 safe flood senders=1, 64 safe flood senders=2, 64 fifo flood senders=1"; got != want {
		t.Errorf("%s", got)
	}
}

func TestAllHostsSendUnlessToldOtherwise(t *testing.T) {
	for senders, want := range map[int]string{0: "1/1, 2/2, 3/3, 4/4, 5/5, 6/6, 7/7, 8/8", 2: "2/2, 2/3, 2/4, 2/5, 2/6, 2/7, 2/8"} {
		p := planOf(t, func(q *Request) { q.Suites, q.Base.Senders = []string{"hosts"}, senders })
		got := briefly(p.Runs, func(s *Scenario) string { return fmt.Sprintf("%d/%d", s.Senders, s.Hosts) })
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestSuitesTakeTurns(t *testing.T) {
	for repeat, want := range map[int]string{
		1: "0 stampede, 0 raw",
		2: "1 stampede, 1 raw, 2 stampede, 2 raw",
	} {
		p := planOf(t, func(q *Request) { q.Engines, q.Repeat = []string{"stampede", "raw"}, repeat })
		if got := briefly(p.Runs, func(s *Scenario) string { return fmt.Sprint(s.Repetition, " ", s.Engine) }); got != want {
			t.Errorf("%d times: %s, want %s", repeat, got, want)
		}
	}
	p := planOf(t, func(q *Request) { q.Suites, q.Repeat = []string{"loss"}, 2 })
	want := "1 64 B 0 %, 1 64 B 1 %, 1 64 B 5 %, 1 1350 B 0 %, 1 1350 B 1 %, 1 1350 B 5 %, 2 64 B 0 %"
	if got := briefly(p.Runs, func(s *Scenario) string { return fmt.Sprintf("%d %d B %g %%", s.Repetition, s.Size, s.Loss) }); !strings.HasPrefix(got, want) {
		t.Errorf("%s", got)
	}
}

// What an engine does not have makes no second run of it.
func TestNoRunTwice(t *testing.T) {
	p := planOf(t, func(q *Request) {
		q.Suites, q.Engines = []string{"latency"}, []string{"stampede", "raw"}
	})
	planned := map[int]int{}
	for _, s := range p.Runs {
		if s.Engine == "raw" && s.Rate == 100 {
			planned[s.Senders]++
		}
	}
	if !maps.Equal(planned, map[int]int{1: 1, 3: 1}) {
		t.Errorf("raw at 100/s was planned so many times, by senders: %v", planned)
	}
}

func TestWhatCannotBeIsLeftOutOfASuite(t *testing.T) {
	p := planOf(t, func(q *Request) { q.Suites, q.Engines = []string{"loss"}, []string{"stampede", "raw"} })
	if len(p.Runs) != 6+2 || len(p.LeftOut) != 2 || !strings.Contains(p.LeftOut[0], "2: loss 1 with engine raw") {
		t.Errorf("%d runs, left out %q", len(p.Runs), p.LeftOut)
	}
}

func TestRequestsAreJudged(t *testing.T) {
	for _, c := range []struct {
		change func(*Request)
		reason string
	}{
		{func(q *Request) { q.Repeat = 0 }, "repeat 0"},
		{func(q *Request) { q.Repeat = MaxRepeat + 1 }, "repeat 1001"},
		{func(q *Request) { q.Engines = nil }, "engine: none"},
		{func(q *Request) { q.Engines = []string{"raw", "raw"} }, "engine raw is named twice"},
		{func(q *Request) { q.Engines = []string{"spread"} }, `engine "spread" is none of`},
		{func(q *Request) { q.Suites = []string{"speed"} }, `suite "speed" is none of quick, flood`},
		{func(q *Request) { q.Suites = []string{"loss", "loss"} }, "suite loss is named twice"},
		{func(q *Request) { q.Suites = []string{"loss", "all"} }, "suite loss is named twice"},
		{func(q *Request) { q.Suites, q.Base.Hosts = []string{"loss"}, 0 }, "hosts 0"},
		{func(q *Request) { q.Suites, q.Engines = []string{"loss"}, []string{"stampede", "corosync-udp"} }, "needs lab"},
		{func(q *Request) { q.Suites, q.Base.Senders = []string{"failover"}, 1 }, "it is the one that dies"},
		{func(q *Request) { q.Suites, q.Base.Duration = []string{"failover"}, time.Millisecond }, "it takes 1s"},
	} {
		if p, err := ask(c.change).Plan(); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%+v, %v, want %q", p, err, c.reason)
		}
	}
}

func TestSuitesDoNotShareTheirFlags(t *testing.T) {
	given := func(flags ...string) func(string) bool {
		return func(flag string) bool { return strings.Contains(strings.Join(flags, " "), flag) }
	}
	for _, c := range []struct {
		suite, flag, reason string
	}{
		{"flood", "size", "size with suite flood"},
		{"flood", "senders", "senders with suite flood"},
		{"flood", "hosts", ""},
		{"hosts", "hosts", "hosts with suite hosts"},
		{"latency", "hosts", ""}, // of the round trip two, and as many as are given
		{"loss", "guarantee", ""},
		{"all", "loss", "loss with suite loss"},
		{"peers", "engine", "engine with suite peers"},
	} {
		_, err := ask(func(q *Request) { q.Suites, q.Given = []string{c.suite}, given(c.flag) }).Plan()
		if c.reason == "" && err != nil || c.reason != "" && (err == nil || !strings.Contains(err.Error(), c.reason)) {
			t.Errorf("--%s with %s: %v", c.flag, c.suite, err)
		}
	}
}

// The suite that a newcomer sees first must be short, and the runs of tests even shorter.
func TestShortSuitesAreShort(t *testing.T) {
	total := func(change func(*Request)) (sum time.Duration) {
		for _, s := range planOf(t, change).Runs {
			sum += s.Warmup + s.Duration
		}
		return sum
	}
	if sum := total(func(q *Request) { q.Suites = []string{"quick"} }); sum > 30*time.Second {
		t.Errorf("quick sends for %v", sum)
	}
	if sum := total(func(q *Request) { q.Suites, q.Smoke = []string{"all"}, true }); sum > 14*time.Second {
		t.Errorf("the smoke of all sends for %v", sum)
	}
}
