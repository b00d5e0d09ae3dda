package order

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"stampede/wire"
)

// Union is what some members of a configuration hold of it together. All of them
// compute it from the same answers, so it is the same at all of them.
type Union struct {
	// stableLine is the position up to which SAFE messages may be delivered in
	// the regular configuration: the highest stable position that any of the
	// members has reported. There is no limit if all members of the
	// configuration go on, because then every member holds the whole union.
	stableLine uint64
	// knownStable is the position up to which every member holds all datagrams
	// already. It is less than the highest stable position only if a false
	// datagram has made members believe that others hold more than they do.
	knownStable uint64
	// obliged tells, by member, whose messages are delivered even if their
	// position in the order is lost: those of the members that go on, and of
	// those to whom one of them has promised it in an earlier attempt.
	obliged []bool

	ids     []wire.ProcessorID
	streams [][]span     // for each sender, the ranges of sequence numbers that some remaining member holds; ascending and disjoint
	runs    [][]wire.Run // for each sender, ranges of its datagrams, each with one member that holds it; ascending by sequence number
}

// span is the datagrams of a stream from first up to, but not including, end.
type span struct{ first, end uint64 }

// NewUnion computes the union of the answers of some members, one answer each.
// ok is false if they are not answers about one configuration of these members.
func NewUnion(members []wire.Member, from []wire.ProcessorID, answers []*wire.Answer) (_ *Union, ok bool) {
	list := make([]wire.Summary, len(answers))
	for k, a := range answers {
		if !slices.EqualFunc(a.Streams, members, func(st wire.StreamState, m wire.Member) bool { return st.Member == m.ID }) {
			return nil, false
		}
		list[k] = a.Summary(from[k])
	}
	s, streams, ok := combine(list)
	if !ok {
		return nil, false
	}
	s.Runs = slices.Concat(streams...)
	return newUnion(members, &s)
}

// UnionOf returns the union that a result of Summarize describes. own is what this processor has
// reported. ok is false if the result cannot be about this configuration, or contradicts own.
func (s *Session) UnionOf(result, own *wire.Summary) (_ *Union, ok bool) {
	implausible := func(r wire.Run) bool { return r.Stream >= result.Streams || !s.streams[r.Stream].plausible(r.End()-1) }
	if int(result.Streams) != len(s.streams) || slices.ContainsFunc(result.Runs, implausible) {
		return nil, false
	}
	u, ok := newUnion(s.Members(), result)
	if !ok || result.Stable < own.Stable || result.Position > own.Position {
		return nil, false
	}
	for i, runs := range u.runs {
		// Summarize keeps two runs for each end, and plausible ends are within four rings.
		if uint64(len(runs)) > 10*s.streams[i].limit {
			return nil, false
		}
	}
	lacksRun := func(r wire.Run) bool { return !contains(u.streams[r.Stream], r.First, r.End()) }
	lacksObligation := func(id wire.ProcessorID) bool { i := s.index(id); return i >= 0 && !u.obliged[i] }
	if slices.ContainsFunc(own.Runs, lacksRun) || slices.ContainsFunc(own.Obligations, lacksObligation) {
		return nil, false
	}
	return u, true
}

// newUnion returns the union of a summary of the configuration of members. ok is false if the
// summary has other members, or names a holder that is none of its own.
func newUnion(members []wire.Member, s *wire.Summary) (_ *Union, ok bool) {
	n := len(members)
	u := &Union{
		stableLine: s.Stable, knownStable: min(s.Stable, s.Position),
		obliged: make([]bool, n), streams: make([][]span, n), runs: make([][]wire.Run, n),
	}
	for _, m := range members {
		u.ids = append(u.ids, m.ID)
	}
	for _, m := range s.Members {
		i, known := slices.BinarySearch(u.ids, m.ID)
		if !known {
			return nil, false
		}
		u.obliged[i] = true
	}
	for _, r := range s.Runs {
		if i, known := slices.BinarySearch(u.ids, r.Holder); !known || !u.obliged[i] {
			return nil, false
		}
		u.runs[r.Stream] = append(u.runs[r.Stream], r)
	}
	for _, id := range s.Obligations {
		if j, known := slices.BinarySearch(u.ids, id); known {
			u.obliged[j] = true
		}
	}
	for j := range u.runs {
		u.streams[j] = merge(u.runs[j])
	}
	if len(s.Members) == len(members) {
		u.stableLine = math.MaxUint64
	}
	return u, true
}

// merge sorts runs, and returns their datagrams as spans that do not touch. For example, the runs
// 1 to 3, 2 to 5 and 6 to 7 become 1 to 7.
func merge(runs []wire.Run) (spans []span) {
	slices.SortFunc(runs, func(a, b wire.Run) int { return cmp.Compare(a.First, b.First) })
	for _, r := range runs {
		if n := len(spans); n > 0 && r.First <= spans[n-1].end {
			spans[n-1].end = max(spans[n-1].end, r.End())
		} else {
			spans = append(spans, span{r.First, r.End()})
		}
	}
	return spans
}

// contains reports whether merged spans have all datagrams from first up to, but not including, end.
func contains(spans []span, first, end uint64) bool {
	i := sort.Search(len(spans), func(i int) bool { return spans[i].end > first })
	return i < len(spans) && spans[i].first <= first && end <= spans[i].end
}

// has reports whether a datagram of a member's stream is in the union.
func (u *Union) has(member int, seq uint64) bool { return contains(u.streams[member], seq, seq+1) }

// holder returns the member to ask for a datagram. The members that are known to hold it take
// turns: the one with the lowest id is asked first, and the next one after each
// failed try. holder returns -1 if no member holds the datagram.
func (u *Union) holder(member int, seq uint64, tries int) int {
	var who []wire.ProcessorID
	for _, r := range u.runs[member] {
		if r.First > seq {
			break
		}
		if i, known := slices.BinarySearch(who, r.Holder); seq < r.End() && !known {
			who = slices.Insert(who, i, r.Holder)
		}
	}
	if len(who) == 0 {
		return -1
	}
	i, _ := slices.BinarySearch(u.ids, who[tries%len(who)])
	return i
}
