package order

import (
	"cmp"
	"slices"

	"stampede/wire"
)

// Each of n members reports on n streams. If all of them computed the union from all reports, each
// would receive n² numbers. So one processor combines the reports, and keeps only the runs that the
// others need: each datagram stays in two runs if it was in two, so that there is a second member
// to ask. For example:
//
//	stream of 4:       1  2  3  4  5  6
//	held by member 1:  x  x  x                 dropped
//	held by member 2:  x  x  x  x     x        kept, both runs
//	held by member 3:  x  x  x  x  x           kept
//
// Invariant: the runs that are kept have the same union as all runs.

// Summarize combines the summaries of members of one configuration, for UnionOf. The caller need
// not have been a member. ok is false if they are not about one configuration.
func Summarize(answers []wire.Summary) (s wire.Summary, ok bool) {
	s, streams, ok := combine(answers)
	for _, runs := range streams {
		slices.SortFunc(runs, func(a, b wire.Run) int {
			return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Count, a.Count), cmp.Compare(a.Holder, b.Holder))
		})
		s.Runs, runs = appendCover(s.Runs, runs)
		s.Runs, _ = appendCover(s.Runs, runs)
	}
	return s, ok
}

// combine returns the summary of answers without runs, and all their runs by stream.
func combine(answers []wire.Summary) (s wire.Summary, streams [][]wire.Run, ok bool) {
	if len(answers) == 0 {
		return s, nil, true
	}
	s = wire.Summary{Old: answers[0].Old, Streams: answers[0].Streams, Position: answers[0].Position}
	streams = make([][]wire.Run, s.Streams)
	for i := range answers {
		a := &answers[i]
		if a.Old != s.Old || a.Streams != s.Streams {
			return s, nil, false
		}
		s.Stable = max(s.Stable, a.Stable)
		s.Position = min(s.Position, a.Position)
		s.Members = append(s.Members, a.Members...)
		s.Obligations = append(s.Obligations, a.Obligations...)
		for _, r := range a.Runs {
			if r.Stream >= s.Streams {
				return s, nil, false
			}
			streams[r.Stream] = append(streams[r.Stream], r)
		}
	}
	slices.SortFunc(s.Members, func(a, b wire.SummaryMember) int { return cmp.Compare(a.ID, b.ID) })
	slices.Sort(s.Obligations)
	s.Obligations = slices.Compact(s.Obligations)
	return s, streams, true
}

// appendCover appends to dst the runs that reach further than all before them, and returns the
// rest. The runs are of one stream, and ascend by their first datagram.
func appendCover(dst, runs []wire.Run) (_, rest []wire.Run) {
	rest, end := runs[:0], uint64(0)
	for _, r := range runs {
		if r.End() > end {
			dst, end = append(dst, r), r.End()
		} else {
			rest = append(rest, r)
		}
	}
	return dst, rest
}
