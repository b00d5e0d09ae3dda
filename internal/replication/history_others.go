package replication

import (
	"cmp"
	"slices"
)

// These are numbers of polls, of which there is one in each Config.StallTimeout.
const (
	forgetAfter = 3 // what a stranger has said counts for so long
	endAfter    = 5 // pauseThenEnd ends the replica after so long; outdated reports are forgotten by then
)

// strangers keeps track of the replicas that have the name of this service and another lineage, and carries out the
// verdict of History.judge. It polls them, because a replica at a daemon can end without a new configuration.
type strangers struct {
	env      *env
	out      *outbox
	ledger   *ledger
	exchange *exchange

	list    []stranger
	changed bool // whether the verdict may be out of date
	verdict verdict

	pollAt    int64 // never without strangers
	delivered bool  // whether a poll of this replica has been delivered since it sent the last one
	polls     int   // polls that the strangers could answer, so that a stalled network is not taken for their silence
	endAt     int   // value of polls at which pauseThenEnd ends the replica
}

// stranger is a replica with another lineage.
type stranger struct {
	state          // its latest State; only from and lineage are set before the first
	knownUntil int // value of strangers.polls at which it is forgotten
	runsUntil  int // value at which its latest Durable no longer shows that it is in an open epoch
}

// poll is a Call of one byte. Strangers of all releases answer it with a State and, in an open epoch, a Durable. Unlike
// a whole Call, it does not end the sender's own epoch.
type poll struct{}

func (poll) append(b []byte) []byte { return append(b, 0) }

func (r *reader) isPoll() bool { return len(r.b) == 1 && r.b[0] == 0 }

// onPoll takes a poll of this replica's own lineage.
func (s *strangers) onPoll(from uint32) { s.delivered = s.delivered || from == s.env.Self }

// onMessage takes a message whose lineage is not that of this replica's log. A new replica notes all lineages, so that
// it knows the others as soon as it has joined one.
func (s *strangers) onMessage(from uint32, kind messageKind, lineage uint64, r reader) {
	i := slices.IndexFunc(s.list, func(o stranger) bool { return o.from == from && o.lineage == lineage })
	if i < 0 {
		if !slices.Contains(s.env.members, from) || len(s.list) >= len(s.env.members)+MaxVoters {
			return
		}
		i = len(s.list)
		s.list = append(s.list, stranger{from: from, lineage: lineage})
		s.changed = true
	}
	o := &s.list[i]
	o.knownUntil = s.polls + forgetAfter
	switch kind {
	case durableMessage:
		s.changed = s.changed || o.runsUntil <= s.polls
		o.runsUntil = o.knownUntil
	case stateMessage:
		if m := r.state(); !r.bad {
			o.last = m.last
			o.sets = m.sets
			s.changed = true
		}
	}
}

// endEpoch forgets the strangers that have left the configuration. The others stay, so that a new exchange does not
// interrupt a pause. A new replica forgets all, because it does not poll them.
func (s *strangers) endEpoch() {
	s.forget(func(o stranger) bool { return s.ledger.Lineage == 0 || !slices.Contains(s.env.members, o.from) })
}

func (s *strangers) forget(gone func(stranger) bool) {
	s.changed = s.changed || len(s.list) > 0
	s.list = slices.DeleteFunc(s.list, gone)
}

// paused reports whether this replica must take no commands or reads.
func (s *strangers) paused() bool { return s.verdict != goOn }

// advance sends the poll that is due, and brings the verdict up to date.
func (s *strangers) advance() {
	due := s.env.now >= s.pollAt
	if !s.changed && !due || s.ledger.Lineage == 0 {
		return
	}
	if due && s.delivered {
		s.polls++
	}
	s.forget(func(o stranger) bool { return o.knownUntil <= s.polls || o.lineage == s.ledger.Lineage })
	if len(s.list) == 0 {
		s.pollAt = never
	} else if due || s.pollAt == never {
		s.pollAt = s.env.now + s.env.StallTimeout
		s.delivered = false
		s.out.send(callMessage, 0, poll{})
	}
	s.judge()
}

// judge finds the verdict, and ends the replica if that is due.
func (s *strangers) judge() {
	if s.verdict != pauseThenEnd {
		s.endAt = s.polls + endAfter
	}
	l := s.ledger
	own := History{
		Lineage: l.Lineage, Hosts: []uint32{s.env.Self}, Voters: l.log.voters(), Last: l.log.last().index,
		Runs: s.exchange.phase == open && !l.awaitsVoters(),
	}
	s.changed = false
	s.verdict = goOn
	for _, other := range s.histories() {
		v := own.judge(s.env.Self, &other)
		if v == endNow || v == pauseThenEnd && s.polls >= s.endAt {
			s.out.fail(own.conflict(&other))
		}
		s.verdict = max(s.verdict, v)
	}
}

// histories returns the other histories, in the order of their lineages. A lineage without any entry is left out: it
// stems from a founding that is under way, or was interrupted.
func (s *strangers) histories() (all []History) {
	own := cmp.Or(s.ledger.Lineage, s.exchange.lineage)
	if own == 0 {
		return nil // a new replica may be about to join any history that it has heard
	}
	var lineages []uint64
	for _, o := range s.list {
		if o.last.index > 0 && o.lineage != own {
			lineages = append(lineages, o.lineage)
		}
	}
	slices.Sort(lineages)
	for _, lineage := range slices.Compact(lineages) {
		all = append(all, s.history(lineage))
	}
	return all
}

// history sums up what the strangers with one lineage have said. One of them must have reported an entry.
func (s *strangers) history(lineage uint64) History {
	var hosts, running []uint32
	var newest state
	for _, o := range s.list {
		if o.lineage != lineage {
			continue
		}
		hosts = append(hosts, o.from)
		if o.runsUntil > s.polls {
			running = append(running, o.from)
		}
		if newer(&o.state, &newest) {
			newest = o.state
		}
	}
	slices.Sort(hosts)
	return History{
		Lineage: lineage, Hosts: hosts, Voters: newest.sets[len(newest.sets)-1].ids, Last: newest.last.index,
		Runs: majority(newest.sets, func(id uint32) bool { return slices.Contains(running, id) }),
	}
}
