package replication

import (
	"flag"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// The explorer searches the histories of real Cores for one that breaks a rule. Random worlds seldom get far from a
// healthy service, because each rare step is soon repaired. The explorer keeps a path to each kind of state that it has
// seen, and goes on from the rarest kinds. So the costs of rare steps add up instead of multiplying. It is not exhaustive.
//
// It runs three to five hosts, with disks or in memory. A move is one fault or request, and the events that follow: a partition,
// a delay, a crash, a lost disk, a torn write, a disk that loses synced writes, a snapshot, or one of up to three changes of the voters. The search continues from states that
// have at most 20 entries and took at most 60 moves. It checks each commit, Promise and read, and that a connected majority
// answers again. This command searches for longer than the tests do:
//
//	go test ./internal/replication -v -timeout 1h -run Explorer -explore 20m -explore-seed 100
//
// Neither the explorer nor the model checks deduplication, that simultaneous changes do not undo each other, the rules from
// 17 on other than 21 and 34, mixed releases, or losses at several disks. They can also miss a stall that a timeout ends.
//
// Its files are explorer_*_test.go:
//
//	cluster   the Cores, and their group, disks and machines
//	moves     the faults and requests, and the order of events
//	damage    disks that lose what they have synced
//	oracle    what must hold for commits, messages, reads and progress
//	drift     the comparison with package model
//	search    the choice of states to go on from, and the report
//	shapes    the kinds of states
//	clone     copies of Cores

var (
	exploreFor  = flag.Duration("explore", 0, "how long TestExplorerFindsNoViolation goes on with further seeds")
	exploreSeed = flag.Uint64("explore-seed", 1, "first seed of the explorer")
)

// A setup is a kind of cluster, and what may happen to it.
type setup struct {
	name       string
	size       int // number of hosts
	minVoters  int
	maxChanges int
	acts       []act // beside new configurations, crashes, commands and changes of the voters
	memory     bool  // whether the replicas have no disks
	tight      bool  // whether they have room for only a few entries that wait
}

var optionalActs = []act{actRead, actLoseDisk, actSnapshot, actTimeOut, actCall}

// copyActs accompany the acts that put an earlier disk back. A lost disk is not among them: with it, two copies can be gone.
var copyActs = []act{actCopyDisk, actRead, actSnapshot, actCall}

var setups = []setup{
	{name: "three", size: 3, minVoters: 1, maxChanges: 2, acts: []act{actRead}},
	{name: "fixed", size: 3, minVoters: 2, acts: []act{actRead, actRead, actCall, actCall, actSnapshot, actWait, actWait}},
	{name: "four", size: 4, minVoters: 1, maxChanges: 3, acts: optionalActs},
	{name: "five", size: 5, minVoters: 3, maxChanges: 2, acts: optionalActs},
	{name: "tight", size: 3, minVoters: 2, maxChanges: 1, acts: append([]act{actBurst, actBurst}, optionalActs...), tight: true},
	{name: "memory", size: 4, minVoters: 1, maxChanges: 3, acts: optionalActs, memory: true},
	{name: "damaged", size: 3, minVoters: 2, maxChanges: 1, acts: append([]act{actDamage, actTear}, copyActs...)},
	{name: "reverted", size: 3, minVoters: 2, maxChanges: 1, acts: append([]act{actRevert, actRevert, actTear}, copyActs...)},
	{name: "doubts", size: 5, minVoters: 3, maxChanges: 2, acts: append([]act{actDamage, actRevert, actTear}, copyActs...)},
}

// These are the numbers of moves for each setup and seed.
const shortExploration, longExploration = 16_000, 150_000

func TestExplorerFindsNoViolation(t *testing.T) {
	testenv.NotShort(t)
	moves := int(testenv.Seeds(shortExploration, longExploration))
	if *exploreFor > 0 {
		moves = longExploration
	}
	for _, s := range setups {
		passed := t.Run(s.name, func(t *testing.T) {
			end := time.Now().Add(*exploreFor / time.Duration(len(setups)))
			for seed := *exploreSeed; seed == *exploreSeed || time.Now().Before(end); seed++ {
				x := newExplorer(&s, seed)
				if found := x.run(moves); found != nil {
					t.Fatalf("seed %d, after %d moves: %s", seed, x.moves, x.report(found))
				}
				t.Logf("seed %d: %d moves, %d states of %d shapes", seed, x.moves, x.states, len(x.examples))
			}
		})
		if !passed {
			return
		}
	}
}
