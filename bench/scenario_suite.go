package bench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// namedSuite is a list of runs with a name.
type namedSuite struct {
	Name, About string
	// A line stands for all combinations of its values; the last word varies
	// fastest. A word is the name of a flag and its values. In them, "hosts" is the
	// value of --hosts, and 1..4 is 1,2,3,4.
	Lines []string
}

// Suites are all suites. AllSuites means all but the first, which is run when
// nothing else is asked for.
var Suites = []namedSuite{
	{"quick", "a first look: floods of four sizes, latency at two rates, a round trip", []string{
		"size=64,1350,8000,60000",
		"size=64 rate=100,1000",
		"size=64 rate=1000 via=serve",
		"size=64 rate=1000 via=poll echo=true",
	}},
	{"flood", "throughput by size, guarantee and number of senders", []string{
		"size=64,1350,8000,60000 guarantee=agreed,safe,fifo,unordered senders=1..hosts",
	}},
	{"hosts", "throughput and latency by number of hosts", []string{
		"size=64,1350 hosts=1..8",
		"size=64 rate=1000 hosts=1..8 engine=stampede,roundtrip",
	}},
	{"latency", "open loop, at fixed rates and at shares of the saturation, beside the raw round trip", []string{
		"size=64 rate=100,1000,10000 hosts=2,hosts engine=roundtrip",
		"size=64 rate=100,1000,10000 guarantee=agreed,safe via=receive,serve",
		"size=64 rate=100,1000 senders=1 guarantee=agreed,safe via=receive",
		"size=64 guarantee=agreed,safe via=receive,serve load=0,10,50,80",
	}},
	{loadSuite, "raises the rate of messages, round trips and commands until it is not reached; see --p99", loadLines},
	{"echo", "round trips with Poll beside bare spinning UDP; alone, in 14 short rounds", []string{
		"size=64 echo=true rate=1000 via=poll engine=roundtrip",
		"size=64 echo=true rate=1000 via=poll socket=udp,ring seal=off,on",
		"size=64 echo=true rate=100000 via=poll engine=roundtrip",
		"size=64 echo=true rate=100000 via=poll socket=udp,ring seal=off,on",
	}},
	{"loss", "throughput while every host loses a share of what arrives", []string{
		"size=64,1350 loss=0,1,5",
	}},
	{"failover", "kill -9 of the sequencer under load: the longest gap in the deliveries of the survivors", []string{
		"size=64 rate=1000 kill=sequencer",
		"size=1350 kill=sequencer",
	}},
	{"leader", "kill -9 of a service's sequencer, without and with the crash notice, beside that of Raft's leader", []string{
		"size=64 senders=2 kill=sequencer engine=replica crash-notice=false,true",
		"size=64 senders=2 kill=sequencer engine=raft",
	}},
	{"slow-member", "a steady load of commands while a member that is not the sequencer crashes or pauses, beside a follower of Raft", []string{
		"size=64 senders=1 stream=true rate=10000 kill=none,member engine=replica,raft",
		"size=64 senders=1 stream=true rate=10000 pause=200ms engine=replica,raft",
	}},
	{linksSuite, "two links, with --lab: the longest gap when one fails, beside Corosync knet; loss on one; the cost of the second, also when idle", linksLines},
	{"matrix", "ways through the network, with and without CRC", []string{
		"size=1350 transport=multicast,unicast ip=4,6 gso=auto,off gro=auto,off check=on,off",
		"size=1350 socket=portable transport=multicast,unicast ip=4,6 check=on,off",
	}},
	{"daemon", "through a daemon, with 1, 4 and 16 clients a host, in Go and in C, beside the processor alone", []string{
		"size=64,1350,8000,60000 via=serve",
		"size=64,1350,8000,60000 clients=1,4 via=daemon,libevs",
		"size=64,1350,8000,60000 via=daemon clients=16",
		"size=64,1350 clients=1 via=libevs-each,libevs-ring",
		"size=64 rate=100,1000 via=receive",
		"size=64 rate=100,1000 clients=1,4 via=daemon,libevs",
		"size=64 rate=100,1000 via=daemon clients=16",
	}},
	{"seal", "encrypted and in the clear, beside Corosync knet with encryption; a new key, and forged datagrams, in a flood", []string{
		"size=64,1350,8000,60000 seal=off,on",
		"size=64 rate=100,1000 seal=off,on",
		"size=64,1350,8000,60000 seal=on engine=corosync-knet",
		"size=64,1350 seal=on new-key=on",
		"size=64,1350 seal=on forged=stranger,member",
	}},
	{"replica", "replicated services, on disk and in memory, beside Raft and etcd; in memory also beside a safe message; and the suite gateway", append([]string{
		"size=64 senders=1 clients=1,64,1000 engine=replica-memory,replica,raft,raft-packed,etcd",
		"size=1350,16000 senders=1 clients=64 engine=replica-memory,replica,etcd,raft",
		"size=64 senders=1 rate=100 engine=replica-memory",
		"size=64 senders=1 rate=100 guarantee=safe via=receive",
		"size=64 clients=8 kill=sequencer engine=replica",
		"size=64 senders=1 clients=8 engine=replica",
		"size=64 senders=1 clients=8 hosts=4 join=1000 engine=replica",
	}, gatewayLines...)},
	{gatewaySuite, "a client outside the cluster, beside local callers; its queries; its pauses in a failover, a backup and a change of version, and with a follower that hangs", gatewayLines},
	{"compress", "codecs on data that can be compressed", []string{
		"data=text size=64,1350,8000 compress=off,s2,zstd",
	}},
	{"peers", "beside the bare sockets and Corosync", []string{
		"size=64,1350,8000,60000 engine=stampede,raw,corosync-udp,corosync-knet",
		"size=1350,8000,60000 check=off engine=stampede,raw",
		"size=64 rate=100,1000 engine=stampede,roundtrip,corosync-udp,corosync-knet",
	}},
	{overviewSuite, "the main figures: floods in the clear, encrypted, with cut trains and with loss, latency, and services, beside their peers", []string{
		"seal=off size=64,1350,8000,60000 engine=stampede,raw,corosync-knet",
		"seal=off size=64,8000 engine=stampede-cpg",
		"size=64,1350 seal=on engine=stampede,corosync-knet",
		"size=64,1350 cut=true seal=off,on",
		"seal=off size=64,1350 loss=1,5",
		"seal=off size=64 rate=100,1000 engine=stampede,roundtrip,corosync-knet",
		"seal=off size=64 rate=1000 engine=stampede-cpg",
		"seal=off size=64 rate=100,1000 guarantee=safe",
		"seal=off size=64 senders=1 clients=1,64,1000 engine=replica-memory,replica,raft,raft-packed,etcd",
	}},
	{"cpg", "one program for libcpg, on Stampede and on Corosync", []string{
		"size=64,8000 engine=stampede-cpg,corosync-knet",
		"size=64 rate=100,1000 engine=stampede-cpg,corosync-knet",
	}},
	{"cpg-failover", "the same program writes once a second, and a host is killed; Corosync with its defaults and with Stampede's timeout", []string{
		"size=64 rate=1 kill=sequencer engine=stampede-cpg,corosync-knet",
		"size=64 rate=1 kill=sequencer detect=3s engine=corosync-knet",
	}},
}

// firstLookLines are the runs that Request.FirstLook adds. They come last, so that the others keep their places in the JSON.
// With the notice a long timeout costs nothing, and a busy machine excludes no healthy host.
var firstLookLines = []string{
	"size=64 engine=raw",
	"size=64 rate=1000 kill=sequencer crash-notice=true detect=3s",
	"size=64 rate=1000 via=poll echo=true engine=roundtrip",
	"size=1350 engine=raw",
	"size=64,1350 seal=off",
	"size=64 rate=1000 kill=sequencer",
}

// comparedBy has the suites that only vary settings, with the flags whose values give variants.
var comparedBy = map[string][]string{
	"loss":     {"loss"},
	"compress": {"compress"},
	"matrix":   {"transport", "ip", "gso", "gro", "check"},
}

// notInAll are the suites that AllSuites leaves out, because they repeat runs of others or need a lab.
var notInAll = []string{loadSuite, gatewaySuite, overviewSuite, linksSuite, "leader", "slow-member", "cpg", "cpg-failover"}

const (
	gatewaySuite  = "gateway"
	overviewSuite = "overview"
	linksSuite    = "links"
)

var gatewayLines = []string{
	"size=64 engine=replica senders=1 clients=1,1000",
	"size=64 engine=replica in-flight=1,16384",
	"size=64 engine=replica in-flight=1 queries=true",
	"size=64 engine=replica-memory in-flight=1",
	"size=64 engine=replica in-flight=100 kill=none,sequencer",
	"size=64 engine=replica in-flight=100 during=version",
	"size=64 engine=replica in-flight=100 follower=reads,hangs",
	"size=64 engine=replica in-flight=100 state=1000 during=,backup",
}

// AllSuites names all suites but the quick one.
const AllSuites = "all"

// findSuite returns the suite of that name, or all of them.
func findSuite(name string) ([]namedSuite, error) {
	if strings.EqualFold(name, AllSuites) {
		return slices.DeleteFunc(slices.Clone(Suites[1:]), func(s namedSuite) bool { return slices.Contains(notInAll, s.Name) }), nil
	}
	var names []string
	for _, s := range Suites {
		if strings.EqualFold(s.Name, name) {
			return []namedSuite{s}, nil
		}
		names = append(names, s.Name)
	}
	return nil, fmt.Errorf("suite %q is none of %s, %s", name, strings.Join(names, ", "), AllSuites)
}

// Request is what the user asks for.
type Request struct {
	Suites  []string // names of the suites to run, which may include AllSuites; empty = a single run of Base
	Base    Scenario // settings for whatever the suites leave open; Senders 0 means that all hosts send
	Engines []string // names of the systems to measure, such as stampede or etcd, in runs whose suite names none
	Repeat  int      // number of times that each run is made
	Smoke   bool     // whether to make only a few very short runs, as a smoke test

	// FirstLook adds runs on plain sockets, unencrypted runs and failovers to the suite quick, and replaces the narrow table
	// with one screen for a newcomer. It has no effect with other suites, other engines than stampede, or lists.
	FirstLook bool

	// Lists replace settings of Base: there is a run for each combination. So do Sizes and Rates, if they have several values.
	Lists []List
	Sizes []int
	Rates []float64

	Objective Objective // what the runs with a rate must meet, or Run returns an error

	Given func(flag string) bool // reports whether the user gave a flag; a suite that sets the same flag is then refused

	// healthySenders replaces "all senders" if a member fails in some variants, so that it sends in none. Otherwise it is 0.
	healthySenders int
}

// Plan is a list of runs, in their order.
type Plan struct {
	Base    Scenario // settings that all runs share, except for those that a run's name lists
	Runs    []Scenario
	LeftOut []string // lines that say how many runs were left out as impossible, and why

	objective          Objective
	smoke, ratesListed bool
	firstLook          bool
}

// MaxRepeat is enough for any statistics.
const MaxRepeat = 1000

// Plan makes the list of runs. Each suite is run through as often as asked for, so
// that a change on the machine affects all runs that are compared. Impossible
// combinations are left out. It is an error if Base itself is impossible, or if
// nothing is left.
func (q *Request) Plan() (*Plan, error) {
	if err := q.validate(); err != nil {
		return nil, err
	}
	suites, err := q.suites()
	if err != nil {
		return nil, err
	}
	if n := q.countRuns(suites); n > maxResults {
		return nil, fmt.Errorf("repeat %d with these lists gives %s runs, and the limit is %s: repeat less, or shorten the lists",
			q.Repeat, grouped(n), grouped(maxResults))
	}
	workloads, variants := q.lists()
	p := &Plan{Base: q.Base.withSenders(), objective: q.Objective, smoke: q.Smoke, ratesListed: hasAxis(workloads, "rate")}
	p.firstLook = q.FirstLook && len(suites) == 1 && suites[0].Name == Suites[0].Name &&
		slices.Equal(q.Engines, []string{Default().Engine}) && len(workloads)+len(variants) == 0
	var refused []error
	for _, suite := range suites {
		runs, errs := q.runs(&suite)
		if p.firstLook {
			runs = append(runs, q.firstLookRuns()...)
		}
		refused = append(refused, errs...)
		p.LeftOut = append(p.LeftOut, count(suite.Name, errs)...)
		for n := range q.Repeat {
			for _, s := range runs {
				if s.Suite = suite.Name; q.Repeat > 1 {
					s.Repetition = n + 1
				}
				p.Runs = append(p.Runs, s)
			}
		}
	}
	if len(p.Runs)+len(refused) == 0 {
		return nil, errors.New("suite: none of its runs fits these engines")
	}
	if len(p.Runs) == 0 || len(q.Suites) == 0 && refused != nil && len(workloads)+len(variants) > 0 {
		return nil, refused[0]
	}
	if len(variants) > 0 {
		if err := checkVariants(p.Runs); err != nil {
			return nil, err
		}
	}
	if err := p.checkObjective(); err != nil {
		return nil, err
	}
	return p, nil
}

// suites returns the suites that are asked for. A single run is a suite with one empty line.
func (q *Request) suites() (suites []namedSuite, err error) {
	if len(q.Suites) == 0 {
		return []namedSuite{{Lines: []string{""}}}, nil
	}
	for _, name := range q.Suites {
		found, err := findSuite(name)
		if err != nil {
			return nil, err
		}
		// Beside other suites, one that sets the encryption itself must not keep the user from setting it for those.
		given := func(flag string) bool {
			return q.given(flag) && (flag != "seal" || len(q.Suites)+len(found) == 2 || q.hasList(flag))
		}
		for _, s := range found {
			if slices.ContainsFunc(suites, func(o namedSuite) bool { return o.Name == s.Name }) {
				return nil, fmt.Errorf("suite %s is named twice", s.Name)
			}
			if err := s.conflict(given); err != nil && s.Name != loadSuite {
				return nil, err
			}
			suites = append(suites, s)
		}
	}
	return suites, nil
}

// firstLookRuns returns those of firstLookLines that are possible. They are short, because a newcomer waits for them.
func (q Request) firstLookRuns() []Scenario {
	q.Base.Duration = minAfterKill
	runs, _ := q.runs(&namedSuite{Lines: firstLookLines})
	return runs
}

// countRuns returns the number of runs, including impossible ones, without listing them. An int could overflow.
func (q *Request) countRuns(suites []namedSuite) (total float64) {
	for _, suite := range suites {
		for _, line := range suite.Lines {
			n := float64(q.Repeat)
			for _, a := range q.axes(line, nil) {
				n *= float64(len(a.values))
			}
			total += n
		}
	}
	return total
}

func (q *Request) validate() error {
	if q.Repeat < 1 || q.Repeat > MaxRepeat {
		return fmt.Errorf("repeat %d is not within 1 to %d", q.Repeat, MaxRepeat)
	}
	if err := q.applyLists(); err != nil {
		return err
	}
	if err := q.validateBase(); err != nil && !q.findPossibleBase() {
		return err
	}
	return nil
}

// validateBase checks Base with each engine.
func (q *Request) validateBase() error {
	if len(q.Engines) == 0 {
		return errors.New("engine: none is named")
	}
	for i, name := range q.Engines {
		if slices.Contains(q.Engines[:i], name) {
			return fmt.Errorf("engine %s is named twice", name)
		}
		s := q.Base.withSenders()
		s.Engine = name
		if q.Base.Senders == 0 && q.namesLoadSuite() && !s.Echo {
			s.Senders = 1 // as in serviceLoadLine, because Raft and etcd refuse more
		}
		if err := s.validate(); err != nil {
			return err
		}
		q.Engines[i] = s.Engine // in the right letter case
	}
	return nil
}

// given reports whether the user has chosen a setting.
func (q *Request) given(flag string) bool {
	return q.Given != nil && q.Given(flag) || q.hasList(flag)
}

func (q *Request) hasList(flag string) bool {
	return slices.ContainsFunc(q.Lists, func(l List) bool { return l.Flag == flag })
}

// conflict returns an error if a flag was given that the suite sets itself.
func (s *namedSuite) conflict(given func(flag string) bool) error {
	for word := range strings.FieldsSeq(strings.Join(s.Lines, " ")) {
		flag, values, _ := strings.Cut(word, "=")
		// A number of hosts may depend on --hosts.
		if given(flag) && !(flag == "hosts" && strings.Contains(values, "hosts")) {
			return fmt.Errorf("%s with suite %s: it sets that itself", flag, s.Name)
		}
	}
	return nil
}

// runs returns the runs of a suite, and why others are impossible.
func (q *Request) runs(suite *namedSuite) (runs []Scenario, refused []error) {
	expand := func(line string) []Scenario { return q.expand(line, comparedBy[suite.Name]...) }
	if suite.Name == loadSuite {
		expand = q.expandLoad
	}
	seen := map[Scenario]bool{}
	for _, line := range suite.Lines {
		if strings.Contains(line, "check=") && !q.given("seal") { // Only unencrypted datagrams have a CRC.
			line = "seal=off " + line
		}
		for _, s := range expand(line) {
			if q.Smoke {
				s.Warmup, s.Duration = 20*time.Millisecond, 100*time.Millisecond
				if s.disturbed() && s.During == "" { // a gateway goes on until a backup or a change of version has ended
					s.Duration = minAfterKill
				}
			} else { // long enough to transfer the state
				s.Duration = max(s.Duration, time.Duration(s.Join)*15*time.Millisecond, time.Duration(s.State)*6*time.Millisecond)
			}
			if err := s.validate(); err != nil {
				refused = append(refused, err)
			} else if !seen[s] {
				seen[s] = true
				runs = append(runs, s)
			}
		}
	}
	return runs, refused
}

// axis is one word of a suite's line: a flag, and the values that the runs give it.
type axis struct {
	flag     string
	values   []string
	varies   bool // whether the suite lists several values for the flag, even if a smoke test uses only one
	compared bool // whether the values give variants of one run
}

func hasAxis(axes []axis, flag string) bool {
	return slices.ContainsFunc(axes, func(a axis) bool { return a.flag == flag })
}

// visible are the flags whose values are in the table anyway, or in the name.
var visible = []string{"size", "guarantee", "engine", "rate", "load", "via", "kill", "pause", "echo", "stream", "in-flight", "state", "during", "follower", "warmup"}

// expand returns the runs of a line. What it does not set is as in Base.
func (q *Request) expand(line string, compared ...string) []Scenario {
	return q.combine(q.axes(line, compared))
}

// axes returns the words of a line, together with the engines and the lists. A smoke
// run has the first and last value of the last word, and the last of the others.
func (q *Request) axes(line string, compared []string) []axis {
	axes := parseLine(line, q.Base.Hosts)
	if q.Smoke {
		for i := range axes {
			a := &axes[i]
			last := len(a.values) - 1
			if a.flag == "join" || a.flag == "state" {
				a.values[last] = "10"
			}
			if i == len(axes)-1 && a.varies {
				a.values = []string{a.values[0], a.values[last]}
			} else {
				a.values = a.values[last:]
			}
		}
	}
	for i, a := range axes {
		axes[i].compared = len(a.values) > 1 && slices.Contains(compared, a.flag)
	}
	if !hasAxis(axes, "engine") {
		axes = append(axes, axis{flag: "engine", values: q.Engines})
	}
	workloads, variants := q.lists()
	return slices.Concat(workloads, axes, variants)
}

// combine returns a run with its names for each combination of values. The last axis varies fastest.
func (q *Request) combine(axes []axis) (runs []Scenario) {
	type draft struct {
		Scenario
		details string // the settings that a table would not show otherwise
		shared  string // those of the details that all variants have
	}
	drafts := []draft{{Scenario: q.Base}}
	for _, a := range axes {
		var all []draft
		for _, before := range drafts {
			for i, v := range a.values {
				d := before
				if err := d.set(a.flag, v); err != nil {
					panic(fmt.Sprintf("bench: a line of a suite: %v", err))
				}
				detail := ""
				if !slices.Contains(visible, a.flag) && (a.varies || d != before || a.flag == "seal") {
					detail = " " + a.label(i)
				}
				d.details += detail
				if a.compared {
					d.Variant = strings.TrimSpace(d.Variant + " " + a.label(i))
				} else {
					d.shared += detail
				}
				all = append(all, d)
			}
		}
		drafts = all
	}
	for _, d := range drafts {
		d.Senders = cmp.Or(d.Senders, q.healthySenders)
		s := d.withSenders().normal().named()
		s.Name += d.details
		if s.Variant != "" {
			common := d.withDefaults(d.varied()).normal().named()
			s.VariantOf = common.about() + d.shared + ", " + bytesOf(&s)
		}
		runs = append(runs, s)
	}
	return runs
}

func parseLine(line string, hosts int) (axes []axis) {
	for word := range strings.FieldsSeq(line) {
		flag, list, _ := strings.Cut(word, "=")
		a := axis{flag: flag}
		for v := range strings.SplitSeq(strings.ReplaceAll(list, "hosts", strconv.Itoa(hosts)), ",") {
			from, to, isRange := strings.Cut(v, "..")
			if !isRange {
				a.values = append(a.values, v)
				continue
			}
			first, _ := strconv.Atoi(from)
			last, _ := strconv.Atoi(to)
			for n := first; n <= last; n++ {
				a.values = append(a.values, strconv.Itoa(n))
			}
		}
		a.varies = len(a.values) > 1
		axes = append(axes, a)
	}
	return axes
}

// withSenders returns s with all healthy hosts sending if their number was left open. An echo always has two, and a gateway is the only one.
func (s Scenario) withSenders() Scenario {
	if s.Echo {
		s.Hosts, s.Senders = 2, 2
	}
	if s.Senders == 0 && s.hasGateway() {
		s.Senders = 1
	}
	if s.Senders == 0 && (strings.EqualFold(s.Kill, killMember) || s.Pause > 0) {
		s.Senders = max(1, s.Hosts-1)
	}
	if s.Senders == 0 {
		s.Senders = s.Hosts
	}
	return s
}

// normal returns s without the settings that its engine ignores, so that two
// scenarios that mean the same run are equal.
func (s Scenario) normal() Scenario {
	if s.Links == 1 {
		s.Links = 0
	}
	if s.Groups == 1 {
		s.Groups = 0
	}
	if s.Goroutines == 1 {
		s.Goroutines = 0
	}
	if s.engine().unencrypted {
		s.Seal = "off"
	}
	if e := s.engine(); e.normalize != nil {
		e.normalize(&s)
	}
	return s
}

// count returns a line for each reason why runs of a suite were refused, with the number of those runs.
func count(suite string, refused []error) (lines []string) {
	for _, same := range groupBy(refused, error.Error) {
		lines = append(lines, fmt.Sprintf("suite %s: runs that are left out: %d: %v", suite, len(same), same[0]))
	}
	return lines
}
