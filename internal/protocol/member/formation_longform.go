package member

import (
	"bytes"

	"stampede/wire"
)

// If a member of the attempt does not understand summaries (formation_version.go), an answer names every
// stream, the representative passes on all answers as they are, and each member computes the
// result itself:
//
//	2 → 1     Answer part 0 of 2, Answer part 1 of 2
//	3 → 1     Answer part 0 of 1
//	1 → all   State part 0 of 2: answer of 1, first part of the answer of 2
//	          State part 1 of 2: second part of the answer of 2, answer of 3

// splitAnswer encodes an answer in as many parts as needed, each of at most room
// bytes. The gaps of one stream may need several parts. Each of them repeats the
// head of the stream.
func splitAnswer(a *wire.Answer, room int) [][]byte {
	var list []wire.Answer
	left := 0
	part := func(need int) *wire.Answer {
		if len(list) == 0 || left < need {
			list = append(list, wire.Answer{Proposal: a.Proposal, Salt: a.Salt, Old: a.Old, Position: a.Position, Stable: a.Stable, Profile: a.Profile})
			left = room - wire.AnswerBytes
		}
		left -= need
		return &list[len(list)-1]
	}
	part(0)
	for i := range a.Streams {
		s := &a.Streams[i]
		head := wire.StreamState{Member: s.Member, Prefix: s.Prefix}
		to := part(head.Size())
		to.Streams = append(to.Streams, head)
		for _, e := range s.Extras {
			if left < wire.SpanBytes {
				to = part(head.Size() + wire.SpanBytes)
				to.Streams = append(to.Streams, head)
			} else {
				left -= wire.SpanBytes
			}
			last := &to.Streams[len(to.Streams)-1]
			last.Extras = append(last.Extras, e)
		}
	}
	for _, id := range a.Obligations {
		to := part(wire.ObligationBytes)
		to.Obligations = append(to.Obligations, id)
	}
	bodies := make([][]byte, len(list))
	for i := range list {
		list[i].Part, list[i].Parts = uint16(i), uint16(len(list))
		bodies[i] = list[i].AppendTo(nil)
	}
	return bodies
}

// packAnswers returns the parts of a State with the collected answers of all members.
func (a *attempt) packAnswers() (bodies [][]byte) {
	room := a.roomInParts() - wire.StateBytes
	var list []wire.State
	left := 0
	for i := range a.collected.answers {
		for _, b := range a.collected.answers[i].bodies {
			need := wire.OwnedAnswerBytes + len(b)
			if len(list) == 0 || left < need {
				list = append(list, wire.State{Proposal: a.id})
				left = room
			}
			left -= need
			s := &list[len(list)-1]
			s.Answers = append(s.Answers, wire.OwnedAnswer{Owner: a.members[i].ID, Body: b})
		}
	}
	if a.version < manyParts && len(list) > maxPartsBefore {
		return nil // somebody would not accept them, so the attempt fails now
	}
	for i := range list {
		list[i].Part, list[i].Parts = uint16(i), uint16(len(list))
		bodies = append(bodies, list[i].AppendTo(nil))
	}
	return bodies
}

// unpackAnswers returns the summary of each published answer. ok is false if an answer contradicts
// itself, or if the one of this processor, self, is not what it has sent.
func (a *attempt) unpackAnswers(self wire.ProcessorID) (list []wire.Summary, ok bool) {
	var owners []wire.ProcessorID
	var answers []*wire.Answer
	own := a.answer // the parts that were not found yet
	for _, b := range a.published.bodies {
		var s wire.State
		s.Parse(b) // handleState has checked it
		for _, oa := range s.Answers {
			part := new(wire.Answer)
			part.Parse(oa.Body)
			if oa.Owner == self {
				if len(own) == 0 || !bytes.Equal(oa.Body, own[0]) {
					return nil, false
				}
				own = own[1:]
			}
			last := len(owners) - 1
			switch {
			case last < 0 || owners[last] < oa.Owner:
				owners, answers = append(owners, oa.Owner), append(answers, part)
			case owners[last] > oa.Owner || !mergeAnswer(answers[last], part):
				return nil, false
			}
		}
	}
	for i, ans := range answers {
		list = append(list, ans.Summary(owners[i]))
	}
	return list, len(own) == 0
}

// mergeAnswer adds the next part to an answer. It returns false if the part does
// not belong to it. wire.Validator has checked each part by itself.
func mergeAnswer(a, part *wire.Answer) bool {
	if part.Salt != a.Salt || part.Old != a.Old || part.Position != a.Position || part.Stable != a.Stable || part.Profile != a.Profile {
		return false
	}
	for _, s := range part.Streams {
		n := len(a.Streams)
		switch {
		case n == 0 || a.Streams[n-1].Member < s.Member:
			a.Streams = append(a.Streams, s)
		case a.Streams[n-1].Member == s.Member && a.Streams[n-1].Prefix == s.Prefix && ascend(a.Streams[n-1].Extras, s.Extras):
			last := &a.Streams[n-1]
			last.Extras = append(last.Extras, s.Extras...)
		default:
			return false
		}
	}
	a.Obligations = append(a.Obligations, part.Obligations...)
	return true
}

// ascend reports whether the second spans begin after the end of the first, with
// a gap between them.
func ascend(spans, more []wire.Span) bool {
	if len(spans) == 0 || len(more) == 0 {
		return true
	}
	last := spans[len(spans)-1]
	return more[0].First > last.First+uint64(last.Count)
}
