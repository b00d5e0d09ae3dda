package replication

import (
	"math/bits"
	"slices"
	"testing"
)

// interruptedChange returns five replicas after a change of the voters from 1, 2, 3 to 3, 4, 5. Only replica 4 knows that
// the change is committed, and its log ends in an older epoch than the others.
func interruptedChange() (cores []*Core) {
	log := []Entry{
		{1, Open, foundation(1, []uint32{1, 2, 3})},
		{1, Voters, appendIDs(nil, []uint32{3, 4, 5})},
		{2, Open, nil},
		{3, Open, nil},
	}
	for _, r := range []struct{ id, last, committed uint64 }{{4, 2, 2}, {5, 3, 1}, {1, 4, 1}, {2, 4, 1}, {3, 4, 1}} {
		head := Head{Lineage: 1, Promised: 3, Counts: true, Committed: r.committed}
		cores = append(cores, New(0, Config{Self: uint32(r.id), Life: r.id, Stored: Stored{Head: head, Log: slices.Clone(log[:r.last])}}))
	}
	return cores
}

// runExchange delivers the ordered messages of the cores, sender by sender, until their epochs have had time to open.
// The replicas whose bits are set in old end an exchange where release 0.10.0 does.
func runExchange(cores []*Core, old uint) {
	for range 6 {
		for _, sender := range cores {
			var o Output
			sender.Take(&o)
			sender.Synced(0, sender.ledger.disk.made)
			for _, m := range o.Messages {
				if m.Guarantee != Agreed {
					continue
				}
				for _, c := range cores {
					c.Deliver(0, sender.Self, true, slices.Concat(m.Head, m.Body))
					x := &c.exchange
					if old&(1<<c.Self) != 0 && x.phase == collecting && x.states.haveQuorum(x.sets) {
						x.prolonged = false
						x.promise()
					}
				}
			}
		}
	}
}

// The States of 4 and 5 end the exchange for release 0.10.0, which takes the log of 5. Later releases wait for 1 and 2, and
// take a newer log. In each mix of releases, only the side with a majority of the new voters may open an epoch.
func TestProlongedExchangeKeepsReleasesApart(t *testing.T) {
	const newVoters = 1<<3 | 1<<4 | 1<<5
	for old := uint(0); old < 1<<6; old += 2 {
		cores := interruptedChange()
		var o Output
		for _, c := range cores[:4] { // One Call is enough, and the last one leaves the States in the order of cores.
			c.Take(&o)
		}
		runExchange(cores, old)
		oldHaveMajority := bits.OnesCount(old&newVoters) >= 2
		for _, c := range cores {
			x := &c.exchange
			isOld := old&(1<<c.Self) != 0
			wantBase, wantNumber := uint32(1), uint64(5)
			if isOld {
				wantBase, wantNumber = 5, 4
			}
			if x.base.from != wantBase || x.number != wantNumber {
				t.Errorf("old replicas %06b: replica %d takes the log of %d for epoch %d, want %d and %d",
					old, c.Self, x.base.from, x.number, wantBase, wantNumber)
			}
			if opened := x.phase == open; opened != (isOld == oldHaveMajority) {
				t.Errorf("old replicas %06b: whether replica %d opens its epoch is %v", old, c.Self, opened)
			}
		}
	}
}

// Release 0.11.0 expects exactly this name in the Promises of a prolonged exchange.
func TestProlongedExchangeKeepsItsReleasedName(t *testing.T) {
	r := round{name: exchangeName{number: 7, life: 1, replica: 2}, prolonged: true}
	if got, want := r.promiseName(), (exchangeName{number: 7, life: 0xfffffffffffffffe, replica: 2}); got != want {
		t.Errorf("the name is %v, want %v", got, want)
	}
}

// A configuration began while the replica read its directory, so it hears only the last States of that exchange.
func TestStartingReplicaIgnoresHalfAnExchange(t *testing.T) {
	c := phases()[0]
	c.Transitional()
	c.Regular(0, ConfigID{Epoch: 1}, []uint32{1, 2, 3})
	c.tellStates(3, 2, 1)
	c.tellPromises(4)
	if c.exchange.phase != awaitingCall {
		t.Errorf("the replica is in phase %d before its Call was delivered", c.exchange.phase)
	}
}
