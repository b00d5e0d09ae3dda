package order

import (
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/wire"
)

// randomAnswer returns an answer about a configuration of members, whose streams have gaps.
func randomAnswer(rng *rand.Rand, members []wire.Member) *wire.Answer {
	a := &wire.Answer{Position: rng.Uint64N(20), Stable: rng.Uint64N(20)}
	for _, m := range members {
		st := wire.StreamState{Member: m.ID, Prefix: rng.Uint64N(6)}
		for at := st.Prefix + 2; at < 20 && rng.IntN(3) > 0; {
			e := wire.Span{First: at + rng.Uint64N(3), Count: 1 + rng.Uint32N(4)}
			st.Extras, at = append(st.Extras, e), e.First+uint64(e.Count)+1
		}
		a.Streams = append(a.Streams, st)
		if rng.IntN(10) == 0 {
			a.Obligations = append(a.Obligations, m.ID)
		}
	}
	return a
}

// holders returns all members that a union would ask for a datagram.
func holders(u *Union, member int, seq uint64) (who []int) {
	for try := range len(u.ids) {
		if h := u.holder(member, seq, try); h >= 0 && !slices.Contains(who, h) {
			who = append(who, h)
		}
	}
	return who
}

// TestSummaryHasTheSameUnion: the result of Summarize describes the same union as all answers
// together. It names two true holders of each datagram that has two.
func TestSummaryHasTheSameUnion(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		members := make([]wire.Member, 1+rng.IntN(8))
		for i := range members {
			members[i].ID = wire.ProcessorID(10 * (i + 1))
		}
		var from []wire.ProcessorID
		var answers []*wire.Answer
		var list []wire.Summary
		for _, i := range rng.Perm(len(members))[:1+rng.IntN(len(members))] {
			a := randomAnswer(rng, members)
			from, answers, list = append(from, members[i].ID), append(answers, a), append(list, a.Summary(members[i].ID))
		}
		want, _ := NewUnion(members, from, answers)
		result, _ := Summarize(list)
		got, ok := newUnion(members, &result)
		if !ok || got.stableLine != want.stableLine || got.knownStable != want.knownStable || !slices.Equal(got.obliged, want.obliged) {
			t.Fatalf("%+v, want %+v", got, want)
		}
		for _, a := range answers {
			if result.Position > a.Position || result.Stable < a.Stable {
				t.Fatalf("the result has position %d and stable %d; an answer %d and %d", result.Position, result.Stable, a.Position, a.Stable)
			}
		}
		for j := range members {
			for seq := uint64(1); seq < 30; seq++ {
				var all []int
				for k, a := range answers {
					inSpan := func(e wire.Span) bool { return e.First <= seq && seq < e.First+uint64(e.Count) }
					if seq <= a.Streams[j].Prefix || slices.ContainsFunc(a.Streams[j].Extras, inSpan) {
						all = append(all, int(from[k]/10-1))
					}
				}
				some := holders(got, j, seq)
				if got.has(j, seq) != (all != nil) || len(some) < min(len(all), 2) || len(holders(want, j, seq)) != len(all) ||
					slices.ContainsFunc(some, func(h int) bool { return !slices.Contains(all, h) }) {
					t.Fatalf("stream %d, datagram %d: holders %v of %v", j, seq, some, all)
				}
			}
		}
	}
}

// TestSummaryIsShort: members that hold a little more or less of each stream need two runs for it,
// however many they are, and however long the runs.
func TestSummaryIsShort(t *testing.T) {
	const n = 100
	var list []wire.Summary
	for i := range n {
		s := wire.Summary{Streams: n, Members: []wire.SummaryMember{{ID: wire.ProcessorID(i + 1)}}}
		for j := range n {
			s.Runs = append(s.Runs, wire.Run{Stream: uint16(j), First: 1, Count: 1<<60 + uint64((i+j)%17), Holder: s.Members[0].ID})
		}
		list = append(list, s)
	}
	if s, ok := Summarize(list); !ok || len(s.Runs) != 2*n {
		t.Errorf("%d runs for %d streams; %v", len(s.Runs), n, ok)
	}
	list[7].Streams--
	if _, ok := Summarize(list); ok {
		t.Error("answers with different numbers of streams are combined")
	}
}
