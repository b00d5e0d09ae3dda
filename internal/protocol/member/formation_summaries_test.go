package member

import (
	"reflect"
	"testing"

	"stampede/wire"
)

// summaryOf returns the answer of a member that holds every other datagram of one stream.
func summaryOf(id wire.ProcessorID, oldEpoch uint64, runs int) wire.Summary {
	s := wire.Summary{Old: wire.ConfigID{Epoch: oldEpoch, Rep: 1}, Streams: 3, Members: []wire.SummaryMember{{ID: id}}, Obligations: []wire.ProcessorID{id}}
	for i := range runs {
		s.Runs = append(s.Runs, wire.Run{Stream: 2, First: uint64(2*i + 1), Count: 1, Holder: id})
	}
	return s
}

func TestSummariesInParts(t *testing.T) {
	result, ok := summarize([]wire.Summary{summaryOf(1, 8, 300), summaryOf(2, 7, 1), summaryOf(3, 8, 20), summaryOf(4, 9, 2)})
	if !ok || len(result) != 3 || len(result[1].Members) != 2 {
		t.Fatalf("%v: %+v", ok, result)
	}
	for room := 140; room < 1200; room += 7 {
		bodies := splitSummaries(wire.ConfigID{Epoch: 10, Rep: 1}, result, room)
		for _, b := range bodies {
			if len(b) > room {
				t.Fatalf("a part has %d bytes of %d", len(b), room)
			}
		}
		if got, ok := joinSummaries(bodies); !ok || !reflect.DeepEqual(got, result) {
			t.Fatalf("parts of %d bytes come back as %+v", room, got)
		}
		bodies[0], bodies[len(bodies)-1] = bodies[len(bodies)-1], bodies[0]
		if _, ok := joinSummaries(bodies); ok {
			t.Fatalf("parts of %d bytes are joined in a wrong order", room)
		}
	}
}

// TestMembersAnswerForThemselves: the representative publishes nothing if a member speaks for
// another one.
func TestMembersAnswerForThemselves(t *testing.T) {
	for what, falsify := range map[string]func(s *wire.Summary){
		"":               func(*wire.Summary) {},
		"another member": func(s *wire.Summary) { s.Members[0].ID = 1 },
		"two members":    func(s *wire.Summary) { s.Members = append(s.Members, wire.SummaryMember{ID: 3}) },
		"another holder": func(s *wire.Summary) { s.Runs[0].Holder = 1 },
		"other streams":  func(s *wire.Summary) { s.Streams++ },
	} {
		a := attempt{id: wire.ConfigID{Epoch: 10, Rep: 1}, members: []wire.ProposedMember{{ID: 1}, {ID: 2}}}
		second := summaryOf(2, 8, 1)
		falsify(&second)
		for _, s := range []wire.Summary{summaryOf(1, 8, 1), second} {
			a.collected.answers = append(a.collected.answers, partSetOf(splitSummaries(a.id, []wire.Summary{s}, 1000)))
		}
		if _, ok := a.summarizeCollected(); ok != (what == "") {
			t.Errorf("an answer with %q has a result: %v", what, ok)
		}
	}
}
