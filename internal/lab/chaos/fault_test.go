package chaos

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/internal/lab"
	"stampede/internal/testkit/doctest"
	"stampede/internal/testkit/testenv"
)

var update = flag.Bool("update", false, "write the faults into docs/lab.md")

func TestFaultsAreDocumented(t *testing.T) {
	f, err := parser.ParseFile(token.NewFileSet(), "fault.go", nil, parser.ParseComments)
	testenv.Must(t, err)
	comments := map[string]string{}
	for n := range ast.Preorder(f) {
		if v, ok := n.(*ast.ValueSpec); ok {
			comments[strings.ToLower(v.Names[0].Name)] = strings.TrimSpace(v.Comment.Text())
		}
	}
	table := "\n| `--faults` | what happens | for |\n|---|---|---|\n"
	for _, k := range kinds {
		if comments[k.word] == "" {
			t.Errorf("the constant for %s has no comment", k.word)
		}
		table += fmt.Sprintf("| `%s` | %s | %v to %v |\n", k.word, comments[k.word], k.min, k.max)
	}
	const command = "go test ./internal/lab/chaos -run TestFaultsAreDocumented -update"
	doctest.Generated(t, "../../../docs/lab.md", command, table+"\n", *update)
}

func TestNetworkFaultsAddUp(t *testing.T) {
	faults := []*Fault{
		{Kind: Loss, Hosts: []int{1, 2}, Percent: 5},
		{Kind: Partition, Groups: [][]int{{1, 2}, {3}}},
		{Kind: Loss, Hosts: []int{2, 3}, Percent: 1},
		{Kind: OneWay, Hosts: []int{1}, Others: []int{2}},
		{Kind: Multicast, Hosts: []int{3}},
	}
	cuts, losses := network(faults, 4)
	if want := []lab.Cut{{From: 1, To: 3}, {From: 2, To: 3}, {From: 3, To: 1}, {From: 3, To: 2}, {From: 1, To: 2}, {From: 3, To: 1, Multicast: true}, {From: 3, To: 2, Multicast: true}}; !slices.Equal(cuts, want) {
		t.Errorf("cuts %v, want %v", cuts, want)
	}
	if want := []float64{0, 5, 5, 1}; !slices.Equal(losses, want) {
		t.Errorf("losses %v, want %v", losses, want)
	}
	if cuts, losses := network(nil, 3); len(cuts) > 0 || slices.Max(losses) > 0 {
		t.Errorf("without faults: cuts %v, losses %v", cuts, losses)
	}
}

// A host is away from the first thing that hampers it to the end of the last.
func TestHostIsAwayWhileAnythingHampersIt(t *testing.T) {
	h := &disturbances{}
	for now, change := range []func(){
		func() {},
		func() { h.paused = &process{} },
		func() { h.downs++ },
		func() { h.paused = nil },
		func() { h.downs++ },
		func() { h.downs-- },
		func() { h.downs-- },
		func() {},
		func() { h.downs++ },
	} {
		change()
		h.note(int64(now))
	}
	if want := []absence{{1, 6}, {8, 0}}; !slices.Equal(h.absences, want) {
		t.Errorf("away %v, want %v", h.absences, want)
	}
}

func schedule(seed uint64, hosts int, overlap bool, kinds ...Kind) []Fault {
	return Schedule(&Options{Hosts: hosts, Links: 2, Duration: 10 * time.Minute, Rest: time.Second, Faults: kinds, Overlap: overlap, Seed: seed})
}

func TestSameSeedSameSchedule(t *testing.T) {
	a, b, c := schedule(1, 5, true, Kinds()...), schedule(1, 5, true, Kinds()...), schedule(2, 5, true, Kinds()...)
	if !reflect.DeepEqual(a, b) {
		t.Error("two schedules of one seed")
	}
	if reflect.DeepEqual(a, c) {
		t.Error("one schedule of two seeds")
	}
}

func TestFaultsComeOneByOneWithRestBetween(t *testing.T) {
	free := time.Duration(0)
	all := schedule(3, 4, false, Kinds()...)
	for _, f := range all {
		if f.At < free+time.Second {
			t.Errorf("%v at %v, but the last one ended at %v", &f, f.At, free)
		}
		free = f.end()
	}
	if free > 10*time.Minute-time.Second || len(all) < 100 {
		t.Errorf("%d faults, the last one until %v", len(all), free)
	}
}

func TestOverlappingFaultsDo(t *testing.T) {
	all := schedule(3, 4, true, Kinds()...)
	overlaps := 0
	for i := range all[1:] {
		if all[i+1].At < all[i].At {
			t.Errorf("fault %d begins before the one before it", i+1)
		}
		if all[i+1].At < all[i].end() {
			overlaps++
		}
	}
	if overlaps < len(all)/4 {
		t.Errorf("%d of %d faults overlap the one before", overlaps, len(all))
	}
	for _, f := range all {
		if f.end() > 10*time.Minute-time.Second {
			t.Errorf("%v lasts until %v", &f, f.end())
		}
	}
}

// Whatever is drawn can happen: it has targets, of the hosts that there are,
// and a partition has all of them.
func TestEveryFaultIsPossible(t *testing.T) {
	for _, hosts := range []int{2, 3, 5} {
		seen := map[Kind]bool{}
		for _, f := range schedule(7, hosts, false, Kinds()...) {
			seen[f.Kind] = true
			wantPossible(t, &f, hosts)
		}
		if len(seen) != len(Kinds()) {
			t.Errorf("of %d hosts only %v were drawn", hosts, seen)
		}
	}
}

func wantPossible(t *testing.T, f *Fault, hosts int) {
	t.Helper()
	everybody := slices.Concat(append(f.Groups, f.Hosts, f.Others)...)
	slices.Sort(everybody)
	once := slices.Equal(everybody, slices.Compact(slices.Clone(everybody)))
	within := len(everybody) == 0 || everybody[0] >= 1 && everybody[len(everybody)-1] <= hosts
	var right bool
	switch f.Kind.onAllLinks() {
	case Sequencer, Power, Switch:
		right = len(everybody) == 0
	case Kill, Leave, Pause, Down, Full, Hang, Forget, Cable, IfDown:
		right = len(f.Hosts) == 1 && len(everybody) == 1
	case Clock:
		right = len(f.Hosts) >= 1 && f.Ahead != 0
	case Slow:
		right = len(f.Hosts) == 1 && len(everybody) == 1 && f.Delay > 0
	case Link:
		right = len(f.Hosts) == 1 && len(f.Others) == 1
	case Restarts, Flap:
		right = len(f.Hosts) == 1 && f.Times >= 2
	case Loss:
		right = len(f.Hosts) >= 1 && f.Percent > 0 && f.Percent <= 20
	case Multicast:
		right = len(f.Hosts) >= 1
	case OneWay:
		right = len(f.Hosts) >= 1 && len(f.Others) >= 1
	case Partition:
		right = len(f.Groups) >= 2 && len(everybody) == hosts
		for _, g := range f.Groups {
			right = right && len(g) > 0
		}
	}
	if !right || !once || !within || f.Last <= 0 || f.Kind.OfOneLink() != (f.On > 0) {
		t.Errorf("of %d hosts: %+v", hosts, *f)
	}
}

// The clock of a host has the sum of all jumps.
func TestFaultsOfAHostAddUp(t *testing.T) {
	c, one, two := &cluster{}, &host{id: 1}, &host{id: 2}
	long := &Fault{Kind: Clock, Hosts: []int{1}, Ahead: time.Hour}
	for _, f := range []*Fault{long, {Kind: Clock, Hosts: []int{1}, Ahead: -time.Second}, {Kind: Hang, Hosts: []int{2}}, {Kind: Loss, Hosts: []int{1}}} {
		c.setPresent(f, true)
	}
	if a, b := c.clockAhead(one), c.clockAhead(two); a != time.Hour-time.Second || b != 0 {
		t.Errorf("the clocks are %v and %v ahead", a, b)
	}
	c.setPresent(long, false)
	if a := c.clockAhead(one); a != -time.Second {
		t.Errorf("after one fault, the clock is %v ahead", a)
	}
	if c.disturbed(one, Hang) || !c.disturbed(two, Hang) {
		t.Error("the wrong disk hangs")
	}
}

func TestOnlyWantedKindsAreDrawn(t *testing.T) {
	for _, f := range schedule(1, 3, false, Pause, Loss) {
		if f.Kind != Pause && f.Kind != Loss {
			t.Errorf("%v was drawn", &f)
		}
	}
	if all := schedule(1, 3, false); len(all) > 0 {
		t.Errorf("none were wanted: %v", all)
	}
}

func TestWordsOfKinds(t *testing.T) {
	for _, k := range Kinds() {
		if got, err := ParseKind(k.String()); err != nil || got != k {
			t.Errorf("%v is read as %v, %v", k, got, err)
		}
	}
	for _, word := range []string{"", "Kill", "flood"} {
		if k, err := ParseKind(word); err == nil {
			t.Errorf("%q is read as %v", word, k)
		}
	}
}

func TestStepsOfRestarts(t *testing.T) {
	faults := []Fault{
		{Kind: Restarts, At: time.Second, Last: 500 * time.Millisecond, Hosts: []int{2}, Times: 3},
		{Kind: Pause, At: 1050 * time.Millisecond, Last: time.Second, Hosts: []int{1}, Times: 1},
	}
	want := []step{
		{1000 * time.Millisecond, 0, true, true, false},
		{1050 * time.Millisecond, 1, true, true, false},
		{1100 * time.Millisecond, 0, false, false, false},
		{1200 * time.Millisecond, 0, true, false, false},
		{1300 * time.Millisecond, 0, false, false, false},
		{1400 * time.Millisecond, 0, true, false, false},
		{1500 * time.Millisecond, 0, false, false, true},
		{2050 * time.Millisecond, 1, false, false, true},
	}
	if got := steps(faults); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestFaultsAreToldInWords(t *testing.T) {
	for text, f := range map[string]Fault{
		"kill host 2":                      {Kind: Kill, Hosts: []int{2}},
		"kill the sequencer":               {Kind: Sequencer},
		"kill the sequencer, host 2":       {Kind: Sequencer, Hosts: []int{2}},
		"restart host 1, 4 times":          {Kind: Restarts, Hosts: []int{1}, Times: 4},
		"pause host 3":                     {Kind: Pause, Hosts: []int{3}},
		"down host 3":                      {Kind: Down, Hosts: []int{3}},
		"loss of 5 % at host 1,2":          {Kind: Loss, Hosts: []int{1, 2}, Percent: 5},
		"partition 1,3 | 2 | 4":            {Kind: Partition, Groups: [][]int{{1, 3}, {2}, {4}}},
		"power failure at all hosts":       {Kind: Power},
		"full disk at host 2":              {Kind: Full, Hosts: []int{2}},
		"oneway, host 1 not heard by 2,3":  {Kind: OneWay, Hosts: []int{1}, Others: []int{2, 3}},
		"link, host 1 not heard by 2":      {Kind: Link, Hosts: []int{1}, Others: []int{2}},
		"clock of host 1 -3600 s":          {Kind: Clock, Hosts: []int{1}, Ahead: -time.Hour},
		"hanging disk at host 1":           {Kind: Hang, Hosts: []int{1}},
		"slow disk at host 1, 20ms a sync": {Kind: Slow, Hosts: []int{1}, Delay: 20 * time.Millisecond},
		"power failure at host 1":          {Kind: Forget, Hosts: []int{1}},
	} {
		if got := f.String(); got != text {
			t.Errorf("%q, want %q", got, text)
		}
	}
}
