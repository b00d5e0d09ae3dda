package member_test

import (
	"testing"

	"stampede/internal/protocol/member"
)

// TestLinks: processors that do not find each other know which datagrams are lost.
func TestLinks(t *testing.T) {
	const multicast = true
	for name, c := range map[string]struct {
		lost         func(from, to int, multicast bool) bool
		first, other member.Contact // what the first processor knows of the second, and the other way round
	}{
		"nothing":               {func(int, int, bool) bool { return false }, member.Sound, member.Sound},
		"all":                   {func(int, int, bool) bool { return true }, member.Silent, member.Silent},
		"one way":               {func(from, _ int, _ bool) bool { return from == 0 }, member.Unanswered, member.Silent},
		"multicast":             {func(_, _ int, m bool) bool { return m == multicast }, member.Silent, member.Silent},
		"multicast, one way":    {func(from, _ int, m bool) bool { return from == 0 && m == multicast }, member.Sound, member.Sound},
		"to one alone":          {func(_, _ int, m bool) bool { return m != multicast }, member.Sound, member.Sound},
		"to one alone, one way": {func(from, _ int, m bool) bool { return from == 0 && m != multicast }, member.Sound, member.Sound},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, 2)
			w.lost = c.lost
			w.start(0, 1)
			w.run(5_000*ms, nil)
			for i, want := range []member.Contact{c.first, c.other} {
				list := w.nodes[i].Others(w.now, nil)
				if got := append(list, member.Status{})[0].Contact; got != want {
					t.Errorf("processor %d knows %+v, want link %d", i+1, list, want)
				}
			}
		})
	}
}

// TestLinkOfWhomOthersHear: a third processor tells that another one is up.
func TestLinkOfWhomOthersHear(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.split(true, []int{0}, []int{1})
	w.start(0, 1, 2)
	w.run(5_000*ms, nil)
	if list := w.nodes[0].Others(w.now, nil); len(list) != 2 || list[0].Contact != member.Unheard || list[1].Contact != member.Sound {
		t.Errorf("processor 1 knows %+v", list)
	}
	// It is with one of them, and knows that the other one does not hear that one.
	with, without := w.nodes[2].Others(w.now, nil)[0], w.nodes[2].Others(w.now, nil)[1]
	if !with.Present {
		with, without = without, with
	}
	if !with.Present || without.Present || without.Apart != with.ID {
		t.Errorf("processor 3 knows %+v and %+v", with, without)
	}
}
