package replication

import (
	"fmt"
	"slices"
)

// A restore leaves one voter. If the backup had several, nobody has asked for that: the other disks are still to be
// added, or the restore is a mistake, and the real service runs elsewhere. So such a history waits for its voters (rule 38).
//
// Its log says so with a vacancy, which is a Voters entry without voters. The restore does not commit that entry, and the
// voter neither commits it nor sends Durable before a change of the voters follows it on its disk:
//
//	entries of the backup | Voters {1} | vacancy | Open … Open | Voters {1 2 3} | commands
//	          committed by the restore ^             committed together by 1 ^
//
// Until then, the history has confirmed nothing, and for other histories it does not run. Replicas join it as usual,
// and learn of the vacancy from the log. No snapshot can hide it, because snapshots have only committed entries.

func (e *Entry) isVacancy() bool { return e.Kind == Voters && len(e.Body) == 0 }

// A VoterCount follows a log, to tell whether it ends with several voters or waits for them.
type VoterCount struct{ several bool }

// CountVoters begins to follow the log after a snapshot.
func CountVoters(s *SnapshotInfo) VoterCount { return VoterCount{several: len(s.Voters) > 1} }

// Add takes the next entry.
func (c *VoterCount) Add(e *Entry) {
	if ids := e.voters(); ids != nil || e.isVacancy() {
		c.several = len(ids) != 1
	}
}

// AwaitVoters makes the history that a result of Override begins wait for its voters, unless the log had a single one.
func (c *VoterCount) AwaitVoters(override *Write) {
	if c.several {
		override.Entries = append(override.Entries, Entry{Epoch: override.Promised, Kind: Voters})
	}
}

// awaitsVoters reports whether the log has a vacancy that is not committed.
func (l *ledger) awaitsVoters() bool { return l.log.vacancy > l.Committed }

// vacantUpTo reports whether the log awaits its voters, and has no change of them up to an index.
func (l *ledger) vacantUpTo(index uint64) bool {
	return l.awaitsVoters() && !slices.ContainsFunc(l.log.sets, func(s voterSet) bool {
		return l.log.vacancy < s.index && s.index <= index
	})
}

// withholds reports whether this replica keeps its Durables to itself, and commits nothing, because it is a restored voter.
func (e *epoch) withholds() bool {
	return e.ledger.vacantUpTo(e.reported) && slices.Contains(e.ledger.voters(), e.env.Self)
}

// AwaitsVoters reports whether the service was restored, and answers nothing until its voters are set.
func (c *Core) AwaitsVoters() bool { return c.ledger.awaitsVoters() }

func (c *Core) vacancyProblem() string {
	return fmt.Sprintf("the service was restored from a backup, and waits for its voters: start the other replicas "+
		"with empty directories, and run 'stampede replica voters %s ID...' with all that shall vote", c.Service)
}
