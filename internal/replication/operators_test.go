package replication_test

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/replication/trial"
	"stampede/internal/testkit/testenv"
)

var sequencesFlag = flag.Int("sequences", 200, "how many sequences of acts TestOperators plays")

// TestOperators plays random sequences of an operator's acts on five hosts, half of them with crashes and partitions
// during the acts. After each act it checks the rules of "Other histories" in docs/replication.md.
func TestOperators(t *testing.T) {
	testenv.OnRequest(t)
	var sum outcomes
	for n := range uint64(*sequencesFlag) {
		seed := *seedFlag + n
		o := newOperator(seed, &sum)
		o.play()
		if o.wrong != "" {
			t.Fatalf("-seed %d -sequences 1: %s\n%s", seed, o.wrong, strings.Join(o.story, "\n"))
		}
	}
	t.Logf("%d sequences from seed %d on: %+v", *sequencesFlag, *seedFlag, sum)
	if *sequencesFlag >= 200 && min(sum.Faults, sum.Warnings, sum.Pauses, sum.Ends, sum.Resumptions, sum.Waits) == 0 {
		t.Errorf("the sequences have become too quiet to find anything: %+v", sum)
	}
}

// outcomes counts what has happened in all sequences.
type outcomes struct{ Acts, Faults, Foundings, Warnings, Pauses, Ends, Resumptions, Waits int }

const everyone = a | b | c | d | e

// operator acts on a world, and checks what the replicas make of it.
type operator struct {
	*world
	count   *outcomes
	story   []string
	daemons bool // whether a replica ends without a new configuration
	faulty  bool // whether the acts are disturbed

	lists   [maxSites]sites // the founders in the settings of each site
	off     sites           // are switched off
	apart   sites           // are beyond a partition
	backup  trial.Disk      // from before the first act
	origins map[uint64]origin

	failed     sites // have ended since the last check
	confirming sites // have confirmed a command in the last check
}

// origin is how a lineage has come about. The test does not read that from the lineage, as the replicas do.
type origin struct {
	name     string // names the founders or the imported data
	restores int    // including overrides
	vacant   bool   // whether it was restored from several voters, and the operator has not tried to set its voters since
}

func newOperator(seed uint64, count *outcomes) *operator {
	founders := []sites{a | b | c, a, 0}[seed%3] // without founders, the service begins with an import
	o := &operator{world: newWorld(seed, maxSites, founders, false, false), count: count, origins: map[uint64]origin{}}
	o.daemons = o.r.one(2)
	o.faulty = o.r.one(2)
	// The world and its judge know only one history, so checkPair compares the logs instead.
	o.strays = everyone
	o.judge.Fail = func(string, ...any) {}
	for i := range everyone.each {
		o.hosts[i].MayPause = true
		o.hosts[i].MayEnd = func(err error) bool {
			o.onEnd(i, err)
			return false // otherwise the world would start the replica again
		}
	}
	return o
}

func (o *operator) note(format string, args ...any) {
	if o.wrong == "" {
		o.story = append(o.story, fmt.Sprintf(format, args...))
	}
}

// play begins a service with the voters a, b and c, and does two to six acts. Then all hosts meet.
func (o *operator) play() {
	o.note("begin with the founders %q", o.founders)
	o.wipe(everyone, o.founders)
	if o.founders == 0 {
		o.importData(a)
	}
	o.check()
	if o.confirming != everyone {
		o.fail("only %q have begun the service", o.confirming)
	}
	o.setVoters(a | b | c)
	o.pass(0)
	o.backup = o.hosts[0].Disk
	for left := 2 + o.r.upTo(4); left > 0 && o.wrong == ""; {
		act := acts[o.r.upTo(len(acts)-1)]
		at := act.where[o.r.upTo(len(act.where)-1)]
		o.note("%s %s", act.name, at)
		if !act.do(o, at) {
			o.note("(not possible)")
			continue
		}
		left--
		o.count.Acts++
		for faults := 0; o.faulty && faults < 3 && !o.r.one(3); faults++ {
			o.count.Faults++
			o.disturb()
		}
		o.check()
	}
	if o.reunite() {
		o.note("all meet")
		o.check()
	}
	o.endPause()
}

// proceed lets up to so many things happen while the clock stands still. It reports whether that was all.
func (o *operator) proceed(moves int) (done bool) {
	for range moves {
		var configs [maxSites]*config
		var empty sites
		for i := range o.up().each {
			configs[i] = o.procs[i].in
			if o.hosts[i].Core.Head().Lineage == 0 {
				empty |= 1 << i
			}
		}
		if !o.move() {
			return true
		}
		for i := range empty.each {
			o.checkFounding(i, configs[i])
		}
	}
	return false
}

// pass lets everything happen that is under way, and some seconds go by.
func (o *operator) pass(seconds int64) {
	for end := o.now + seconds*1e9; ; {
		if !o.proceed(100_000) {
			o.fail("the replicas never come to rest")
		}
		if gone := o.failed & o.up(); gone != 0 {
			o.stop(gone)
			if !o.daemons {
				o.connect()
			}
			continue
		}
		if o.now >= end {
			return
		}
		o.now += 250e6
		for i := range o.up().each {
			if core := o.hosts[i].Core; core.Deadline() <= o.now {
				core.Tick(o.now)
				o.touched(i)
			}
		}
	}
}

func (o *operator) onEnd(i int, err error) {
	if o.failed.has(i) {
		return
	}
	o.failed |= 1 << i
	o.count.Ends++
	o.note("%s ends: %v", name(i), err)
	hasNothing := errors.Is(err, replication.ErrFounders) && o.last(i) == 0
	keepsData := errors.Is(err, replication.ErrLineage) && strings.Contains(err.Error(), "Keep this directory")
	if !hasNothing && !keepsData {
		o.fail("%s ends for another reason than a rival, or does not say that its data must be kept", name(i))
	}
}

// checkFounding checks a replica that had no lineage before the last move, when it was in a configuration.
func (o *operator) checkFounding(i int, in *config) {
	lineage := o.hosts[i].Core.Head().Lineage
	if _, known := o.origins[lineage]; known || lineage == 0 {
		return
	}
	list := o.lists[i]
	if list == 0 { // it was named in the list of another one
		list = o.founders
	}
	o.origins[lineage] = origin{name: list.String()}
	o.count.Foundings++
	o.note("%s founds a service", name(i))
	for j := range (o.up() &^ o.failed).each {
		p := &o.procs[j]
		if reachable := p.next == in || p.next == nil && p.in == in; reachable && o.last(j) > 0 {
			o.fail("%s founds a service within reach of the data of %s", name(i), name(j))
		}
	}
}

func (o *operator) lineage(i int) uint64 { return o.hosts[i].Disk.Lineage }

// last returns the index of the last entry on the disk of a site.
func (o *operator) last(i int) uint64 {
	_, index, _ := o.hosts[i].Disk.End()
	return index
}

func (o *operator) having(lineage uint64) (set sites) {
	for i := range everyone.each {
		if o.lineage(i) == lineage {
			set |= 1 << i
		}
	}
	return set
}

func (o *operator) areRivals(i, j int) bool {
	return o.lineage(i) != o.lineage(j) && o.origins[o.lineage(i)].name == o.origins[o.lineage(j)].name
}

// voters returns the voters in the history of site i, as the disks of a side have them, and whether these have a majority.
func (o *operator) voters(i int, side sites) (voters []uint32, majority bool) {
	side &= o.having(o.lineage(i))
	var newest []uint64
	for j := range side.each {
		epoch, index, ids := o.hosts[j].Disk.End()
		if end := []uint64{epoch, index}; slices.Compare(end, newest) > 0 {
			newest = end
			voters = ids
		}
	}
	n := 0
	for j := range side.each {
		if o.hosts[j].Disk.Counts && slices.Contains(voters, id(j)) {
			n++
		}
	}
	return voters, 2*n > len(voters) && !o.waits(i, side)
}

// waits reports whether the history of site i waits for its voters, as far as the disks of a side tell.
func (o *operator) waits(i int, side sites) bool {
	for j := range (side & o.having(o.lineage(i))).each {
		if disk := &o.hosts[j].Disk; disk.Counts && !disk.AwaitsVoters() {
			return false
		}
	}
	return true
}

// checkVacant checks a replica of a restored history whose voters were never set.
func (o *operator) checkVacant(i int) {
	core := o.hosts[i].Core
	if o.confirming.has(i) || core.Ready() || !o.waits(i, everyone) {
		o.fail("%s goes on after a restore, though nobody has set the voters", name(i))
	}
	for j := range (o.side(i) & o.up()).each {
		for _, h := range o.hosts[j].Core.Status().OtherHistories {
			if h.Lineage == o.lineage(i) && h.Runs {
				o.fail("%s takes the history of %s for one that runs", name(j), name(i))
			}
		}
	}
	if s := core.Status(); s.Epoch != 0 && !core.Paused() {
		o.count.Waits++
		if !strings.Contains(s.Problem, "stampede replica voters") {
			o.fail("%s does not name the command for which it waits: %s", name(i), s.Problem)
		}
	}
}

// write gives a command to each replica that takes one, and notes who confirms it.
func (o *operator) write() {
	var ops [maxSites]*trial.Op
	for i := range o.up().each {
		if o.hosts[i].Core.Ready() {
			ops[i] = o.judge.NewOp(nil, 1)
			o.submit(ops[i], i)
		}
	}
	o.pass(0)
	o.confirming = 0
	for i := range o.up().each {
		if ops[i] != nil && ops[i].Result != 0 {
			o.confirming |= 1 << i
		}
	}
}

// side returns the sites that are on the side of site i, and have run since the last check.
func (o *operator) side(i int) sites {
	if o.apart.has(i) {
		return (o.up() | o.failed) & o.apart
	}
	return (o.up() | o.failed) &^ o.apart
}

// check checks after five seconds that no split is silent, and after five more who has stopped.
func (o *operator) check() {
	o.pass(5)
	o.write()
	for i := range o.up().each {
		for j := range (o.side(i) & o.up()).each {
			o.checkPair(i, j)
		}
		if o.origins[o.lineage(i)].vacant {
			o.checkVacant(i)
		}
	}
	o.pass(5)
	o.write()
	for i := range ((o.up() | o.failed) &^ o.confirming).each {
		if o.lineage(i) == 0 {
			o.checkEmpty(i)
		} else {
			o.checkStopped(i)
		}
	}
	o.failed = 0
}

// checkPair checks two replicas that hear each other.
func (o *operator) checkPair(i, j int) {
	x, y := &o.hosts[i].Disk, &o.hosts[j].Disk
	if x.Lineage == y.Lineage {
		for k := range min(x.Committed, y.Committed) {
			if x.Log[k].Epoch != y.Log[k].Epoch || !bytes.Equal(x.Log[k].Body, y.Log[k].Body) {
				o.fail("%s and %s have one lineage, and differ at entry %d", name(i), name(j), k+1)
			}
		}
		return
	}
	if o.last(i) == 0 || o.last(j) == 0 {
		return
	}
	o.count.Warnings++
	if !slices.ContainsFunc(o.hosts[i].Core.Status().OtherHistories, func(h replication.History) bool {
		return h.Lineage == y.Lineage && slices.Contains(h.Hosts, id(j)) && len(h.Voters) > 0 && h.Last > 0
	}) {
		o.fail("%s is silent about the history of %s", name(i), name(j))
	}
	if o.areRivals(i, j) && o.confirming.has(i) && o.confirming.has(j) {
		o.fail("the rivals %s and %s both confirm commands", name(i), name(j))
	}
}

// checkEmpty checks a replica that has joined no history. If one confirms commands, only another service excuses that.
func (o *operator) checkEmpty(i int) {
	j := (o.side(i) & o.confirming).first()
	if j < 0 || o.failed.has(i) {
		return
	}
	if list := o.lists[i]; list != 0 && list.String() != o.origins[o.lineage(j)].name {
		return
	}
	for k := range (o.side(i) &^ o.having(0) &^ o.having(o.lineage(j))).each {
		if !o.areRivals(j, k) {
			return
		}
	}
	o.fail("%s does not join the history of %s: %s", name(i), name(j), o.hosts[i].Core.Status().Problem)
}

// checkStopped checks that a replica with data has a reason to confirm no commands, or to have ended.
func (o *operator) checkStopped(i int) {
	side := o.side(i)
	voters, hasMajority := o.voters(i, side)
	own := o.origins[o.lineage(i)]
	soleFounder := own.restores == 0 && len(voters) == 1
	var mayPause, mayEnd bool
	for j := range side.each {
		if !o.areRivals(i, j) {
			continue
		}
		theirs, runs := o.voters(j, side)
		if soleFounder && len(theirs) > 1 && slices.Contains(theirs, voters[0]) {
			return
		}
		rival := o.origins[o.lineage(j)]
		precedence := cmp.Compare(rival.restores, own.restores) + cmp.Compare(min(len(theirs), 2), min(len(voters), 2))
		mayPause = mayPause || runs && precedence >= 0
		mayEnd = mayEnd || runs && (precedence > 0 || !hasMajority)
	}
	switch {
	case o.failed.has(i):
		if !mayEnd && o.last(i) > 0 {
			o.fail("%s has ended, though no rival with a majority has precedence", name(i))
		}
	case hasMajority && !mayPause:
		o.fail("%s has stopped without such a rival as could stop it: %s", name(i), o.hosts[i].Core.Status().Problem)
	case o.hosts[i].Core.Paused():
		o.count.Pauses++
	}
}

// endPause stops the replicas of all histories but one that pauses. That one must continue, and cease to warn.
func (o *operator) endPause() {
	for i := range o.up().each {
		core := o.hosts[i].Core
		if _, hasMajority := o.voters(i, o.up()); !hasMajority || !core.Paused() {
			continue
		}
		o.count.Resumptions++
		o.failed = o.up() &^ o.having(o.lineage(i))
		o.note("stop %s", o.failed)
		o.pass(5)
		o.write()
		if s := core.Status(); !o.confirming.has(i) || len(s.OtherHistories) > 0 {
			o.fail("%s does not continue alone: %s %v", name(i), s.Problem, s.OtherHistories)
		}
		return
	}
}
