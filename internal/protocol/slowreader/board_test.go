package slowreader

import (
	"slices"
	"testing"

	"stampede/wire"
)

// post gives a board the messages of one notice.
func post(b *Board, now int64, from wire.ProcessorID, n Notice) {
	for _, m := range (&Report{Notices: []Notice{n}}).Messages() {
		b.Read(now, from, m)
	}
}

func members(ids ...wire.ProcessorID) (list []wire.Member) {
	for _, id := range ids {
		list = append(list, wire.Member{ID: id})
	}
	return list
}

func TestGateLastsOnlyAsLongAsItsNoticeIsTrue(t *testing.T) {
	const self, from = 200, 1
	for _, c := range []struct {
		name  string
		next  func(*Board)
		lasts bool
	}{
		{"the reader has caught up", func(b *Board) { post(b, 1, from, crowded(0, 0)) }, false},
		{"only others have debts", func(b *Board) { post(b, 1, from, crowded(99, 0)) }, false},
		{"another reader has caught up", func(b *Board) { post(b, 1, from, Notice{Handle: 8}) }, true},
		{"it is not repeated", func(b *Board) { b.Expire(noticeLifetime + 1) }, false},
		{"it is repeated", func(b *Board) { post(b, 1, from, crowded(300, 0)); b.Expire(noticeLifetime + 1) }, true},
		{"its member comes along", func(b *Board) { b.Enter(members(from, 3, self), members(3), true) }, true},
		{"its member has left", func(b *Board) { b.Enter(members(self), nil, true) }, false},
		{"its member was away", func(b *Board) { b.Enter(members(from, self), members(from), true) }, false},
		{"an older member has joined", func(b *Board) { b.Enter(members(from, 3, self), members(3), false) }, false},
	} {
		g := newGates()
		b := NewBoard(self, g)
		post(b, 0, from, crowded(300, 0)) // This processor's debt is in the second of five parts.
		if !g.Any() {
			t.Fatal("the notice has made no gate")
		}
		c.next(b)
		if g.Any() != c.lasts {
			t.Errorf("%s: Any returns %v", c.name, g.Any())
		}
	}
}

func TestDebtorsAreThoseOfACycle(t *testing.T) {
	b := NewBoard(9, newGates())
	for from, waitsFor := range map[wire.ProcessorID][]ID{1: {{2, 7}, {5, 7}}, 2: {{3, 7}}, 3: {{1, 7}}, 4: {{1, 7}}, 5: nil, 6: {{6, 7}}} {
		n := crowded(1, 0)
		n.WaitsFor = waitsFor
		post(b, 0, from, n)
	}
	for id, want := range map[wire.ProcessorID][]wire.ProcessorID{1: {3}, 2: {1}, 4: nil, 5: nil, 6: {6}} {
		if got := b.Debtors(ID{id, 7}); !slices.Equal(got, want) {
			t.Errorf("the debtors in the cycle of %d are %v, want %v", id, got, want)
		}
	}
}

func TestNoticeIsDueOnlyIfMembersNeedIt(t *testing.T) {
	const window, ms = 8000, 1_000_000
	var a Account
	now := int64(0)
	for _, step := range []struct {
		name   string
		passed int64
		excess int
		renews bool
		isDue  bool
	}{
		{"a small debt", 5000 * ms, 999, true, false},
		{"an eighth of the window", 0, 1000, false, true},
		{"a small change of a light debt", 100 * ms, 1100, false, false},
		{"a large change", 0, 6000, false, true},
		{"a small change of a heavy debt", 49 * ms, 5900, false, false},
		{"the same later", 1 * ms, 5900, false, true},
		{"no change", 999 * ms, 5900, false, false},
		{"a second without a change", 1 * ms, 5900, false, true},
		{"a new configuration", 0, 5900, true, true},
		{"the end", 0, 0, false, true},
		{"after the end", 5000 * ms, 0, true, false},
	} {
		now += step.passed
		if more := step.excess - a.Bytes(); more > 0 {
			a.Charge(2, 1, more, 0)
		}
		a.ReduceTo(step.excess)
		var r Report
		a.Notify(&r, Notice{}, true, &NoticeFacts{Now: now, Window: window, Renews: step.renews})
		if (len(r.Notices) > 0) != step.isDue {
			t.Errorf("%s: the notices are %+v", step.name, r.Notices)
		}
	}
}
