package replication

import "slices"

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
	number     uint64
	sets       []voterSet // sets of voters that have been in force since the request was sent; a majority of each must reply
	responders []uint32
	index      uint64 // highest log index that is on disk at this replica (when it asked) or at any replica that has replied
	ids        []uint64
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

func (r *requests) onHere(from uint32, m here) {
	for i := range r.reads.asked {
		if q := &r.reads.asked[i]; r.exchange.isOpen(m.epoch) && q.number <= m.number {
			q.index = max(q.index, m.index)
			if !slices.Contains(q.responders, from) {
				q.responders = append(q.responders, from)
			}
		}
	}
}

// answerReads sends a question for the new reads, and returns the reads that are ready. A read needs replies from a majority of each
// set of voters that has been in force since its question. The highest index in the replies must be committed, and so must
// the entry Open, which covers the commands that were answered in earlier epochs.
func (r *requests) answerReads(ready []ReadReady) []ReadReady {
	rs := &r.reads
	for _, s := range r.ledger.takeNewSets() {
		for i := range rs.asked {
			rs.asked[i].sets = append(rs.asked[i].sets, s)
		}
	}
	if r.exchange.phase != open || !r.epoch.adopted {
		return ready
	}
	if len(rs.new) > 0 && len(rs.asked) < questions {
		rs.numbers++
		q := question{number: rs.numbers, responders: []uint32{r.env.Self}, index: r.epoch.onDisk(), ids: rs.new}
		if s := r.ledger.log.sets[0]; s.index <= r.ledger.Committed {
			q.sets = []voterSet{s}
		}
		rs.asked = append(rs.asked, q)
		rs.new = nil
		r.out.send(askMessage, 0, &ask{r.exchange.number, rs.numbers})
	}
	rs.asked = slices.DeleteFunc(rs.asked, func(q question) bool {
		index := max(q.index, r.epoch.opening)
		for _, s := range q.sets { // earlier voters have committed the entries up to here, and the new ones may lack them
			index = max(index, s.index)
		}
		if r.ledger.Committed < index || !majority(q.sets, func(id uint32) bool { return slices.Contains(q.responders, id) }) {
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
