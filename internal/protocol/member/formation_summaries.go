package member

import (
	"slices"

	"stampede/order"
	"stampede/wire"
)

// An answer is the summary of one member. The result of an attempt has one summary for each old
// configuration, with all members that come from it. So its size grows with the number of members,
// and not with the square of it.

// summarize returns the result of the answers of all members, ascending by old configuration. ok is
// false if answers about one configuration contradict each other.
func summarize(answers []wire.Summary) (result []wire.Summary, ok bool) {
	slices.SortStableFunc(answers, func(a, b wire.Summary) int { return a.Old.Compare(b.Old) })
	for len(answers) > 0 {
		n := 1
		for n < len(answers) && answers[n].Old == answers[0].Old {
			n++
		}
		s, ok := order.Summarize(answers[:n])
		if !ok {
			return nil, false
		}
		result, answers = append(result, s), answers[n:]
	}
	return result, true
}

// summarizeCollected returns the result of the answers that the representative has collected. ok is
// false if they are not one summary of each member about itself.
func (a *attempt) summarizeCollected() (result []wire.Summary, ok bool) {
	answers := make([]wire.Summary, len(a.members))
	for i := range answers {
		id := a.members[i].ID
		list, ok := joinSummaries(a.collected.answers[i].bodies)
		if !ok || len(list) != 1 || len(list[0].Members) != 1 || list[0].Members[0].ID != id ||
			slices.ContainsFunc(list[0].Runs, func(r wire.Run) bool { return r.Holder != id }) {
			return nil, false
		}
		answers[i] = list[0]
	}
	return summarize(answers)
}

// splitSummaries encodes summaries in as many parts as needed, each of at most room bytes.
func splitSummaries(proposal wire.ConfigID, list []wire.Summary, room int) (bodies [][]byte) {
	var parts []wire.Summaries
	left := 0
	for i := range list {
		s := &list[i]
		var to *wire.Summary // piece of the current summary in the datagram that is being filled; nil until one is begun
		reserve := func(n int) {
			if to == nil || left < n {
				if left < wire.SummaryBytes+n {
					parts, left = append(parts, wire.Summaries{Proposal: proposal}), room-wire.SummariesBytes
				}
				p := &parts[len(parts)-1]
				p.List = append(p.List, wire.Summary{Old: s.Old, Position: s.Position, Stable: s.Stable, Streams: s.Streams})
				to, left = &p.List[len(p.List)-1], left-wire.SummaryBytes
			}
			left -= n
		}
		for _, m := range s.Members {
			reserve(m.Size())
			to.Members = append(to.Members, m)
		}
		for _, r := range s.Runs {
			reserve(r.Size())
			to.Runs = append(to.Runs, r)
		}
		for _, id := range s.Obligations {
			reserve(wire.ObligationBytes)
			to.Obligations = append(to.Obligations, id)
		}
	}
	for i := range parts {
		parts[i].Part, parts[i].Parts = uint16(i), uint16(len(parts))
		bodies = append(bodies, parts[i].AppendTo(nil))
	}
	return bodies
}

// joinSummaries is the inverse of splitSummaries. ok is false if the parts do not belong together.
func joinSummaries(bodies [][]byte) (list []wire.Summary, ok bool) {
	for _, b := range bodies {
		var part wire.Summaries
		if part.Parse(b) != wire.OK {
			return nil, false
		}
		for _, s := range part.List {
			if len(list) == 0 || list[len(list)-1].Old.Compare(s.Old) < 0 {
				list = append(list, s)
				continue
			}
			last := &list[len(list)-1]
			if s.Old != last.Old || s.Position != last.Position || s.Stable != last.Stable || s.Streams != last.Streams {
				return nil, false
			}
			last.Members = append(last.Members, s.Members...)
			last.Runs = append(last.Runs, s.Runs...)
			last.Obligations = append(last.Obligations, s.Obligations...)
		}
	}
	return list, true
}
