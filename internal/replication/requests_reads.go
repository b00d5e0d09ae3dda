package replication

import (
	"math"
	"slices"
)

// reads holds the reads that wait. For them, the replica asks the voters for the last entry on their disks. Every
// answered command is on the disks of a majority, so any majority of replies covers it. One question serves all
// reads that wait.
type reads struct {
	last    uint64   // ID of the most recently started read
	new     []uint64 // IDs of the reads for which the voters have not been asked for their last log index in this epoch
	asked   []question
	numbers uint64 // sequence number of the latest request for the voters' last log index
}

type question struct {
	number  uint64
	replies []reply // the first reply of each replica, including this one
	ids     []uint64
}

// reply is the last index of the epoch that a replica had on its disk at some time after the question.
type reply struct {
	from  uint32
	index uint64
}

// noReply is an index that is never committed.
const noReply = math.MaxUint64

// replyOf returns the index with which a replica has replied, or noReply.
func (q *question) replyOf(id uint32) uint64 {
	for _, r := range q.replies {
		if r.from == id {
			return r.index
		}
	}
	return noReply
}

// majorityIndex returns the lowest index that the replies of more than half of the voters do not exceed, or noReply.
// Any majority would be correct, but the fastest disks report entries that are not committed yet.
func (q *question) majorityIndex(voters []uint32) uint64 {
	var memory [MaxVoters]uint64
	return sortedIndexes(memory[:0], voters, q.replyOf)[len(voters)/2]
}

// questions is the maximum number of unanswered questions. Further reads wait, and then share one question.
const questions = 16

func (r *requests) read() (id uint64) {
	if !r.waits() {
		r.stall.restart()
	}
	r.reads.last++
	r.reads.new = append(r.reads.new, r.reads.last)
	return r.reads.last
}

// endEpoch makes all waiting reads repeat their requests.
func (r *requests) endEpoch() {
	for _, q := range slices.Backward(r.reads.asked) {
		r.reads.new = append(q.ids, r.reads.new...)
	}
	r.reads.asked = nil
}

// sendAsk sends an Ask to one replica, or to all if to is 0, and returns its number. An epoch must be open.
func (r *requests) sendAsk(to uint32) (number uint64) {
	r.reads.numbers++
	r.out.send(askMessage, to, &ask{r.exchange.number, r.reads.numbers})
	return r.reads.numbers
}

func (r *requests) onHere(from uint32, m here) {
	if r.exchange.isOpen(m.epoch) {
		r.clocks.onReply(from, m.number)
	}
	for i := range r.reads.asked {
		if q := &r.reads.asked[i]; r.exchange.isOpen(m.epoch) && q.number <= m.number && q.replyOf(from) == noReply {
			q.replies = append(q.replies, reply{from, m.index})
		}
	}
}

// answerReads sends a question for the new reads, and returns the reads that are ready: those whose index is committed.
// This is rule 14, and docs/replication.md has the argument.
func (r *requests) answerReads(ready []ReadReady) []ReadReady {
	rs := &r.reads
	if r.exchange.phase != open || !r.epoch.adopted {
		return ready
	}
	voters := r.ledger.log.sets[0]
	if len(rs.new) > 0 && len(rs.asked) < questions {
		q := question{number: r.sendAsk(0), replies: make([]reply, 0, len(voters.ids)), ids: rs.new}
		q.replies = append(q.replies, reply{r.env.Self, r.epoch.onDisk()})
		rs.asked = append(rs.asked, q)
		rs.new = nil
	}
	// The replies say nothing about what was committed in earlier epochs, or by earlier voters. For example, a and b
	// commit a command and then their replacement by d and e, whose slow disks have neither entry yet.
	floor := max(r.epoch.opening, voters.index)
	rs.asked = slices.DeleteFunc(rs.asked, func(q question) bool {
		index := max(floor, q.majorityIndex(voters.ids))
		if r.ledger.Committed < index {
			return false
		}
		if r.ledger.withholds(index) {
			return false
		}
		for _, id := range q.ids {
			ready = append(ready, ReadReady{id, index})
		}
		return true
	})
	return ready
}
