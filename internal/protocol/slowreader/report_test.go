package slowreader

import (
	"reflect"
	"slices"
	"testing"

	"stampede/wire"
)

// crowded returns a notice with debts of the members 2, 4, 6 and so on.
func crowded(debts, waits int) Notice {
	n := Notice{Handle: 7, Window: 1000}
	for i := range debts {
		n.Debts = append(n.Debts, Debt{Member: wire.ProcessorID(2 + 2*i), Bytes: 1 + i, Through: uint64(i)})
	}
	for i := range waits {
		n.WaitsFor = append(n.WaitsFor, ID{1, uint16(i)})
	}
	return n
}

func TestLongNoticeTravelsInPartsThatCoverAllMembers(t *testing.T) {
	whole := crowded(1000, 300)
	var debts []Debt
	next := wire.ProcessorID(0)
	for _, m := range (&Report{Notices: []Notice{whole}}).Messages() {
		var r Report
		if !r.Parse(m) {
			t.Fatalf("a message of %d bytes is refused", len(m))
		}
		for _, part := range r.Notices {
			isInside := part.First <= part.Debts[0].Member && part.Debts[len(part.Debts)-1].Member <= part.Last
			if part.First != next || !isInside || !slices.Equal(part.WaitsFor, whole.WaitsFor[:maxWaitsFor]) {
				t.Fatalf("the part for the members from %d on is %+v", next, part)
			}
			next = part.Last + 1
			debts = append(debts, part.Debts...)
		}
	}
	if next != 0 || !slices.Equal(debts, whole.Debts) {
		t.Errorf("the parts have %d debts, and end before member %d", len(debts), next)
	}
}

func TestNoticesOfManyReadersShareMessages(t *testing.T) {
	r := Report{Notices: slices.Repeat([]Notice{crowded(1, 0)}, 300)}
	if got := len(r.Messages()); got != 10 {
		t.Errorf("300 notices take %d messages", got)
	}
}

// FuzzReport gives any bytes to a board with real gates, and checks that what the parser accepts survives another encoding.
func FuzzReport(f *testing.F) {
	for _, m := range (&Report{Notices: []Notice{crowded(70, 2), {Handle: 1}}, Waits: []Wait{{ID{2, 7}, true}}, SendQueue: 1 << 20}).Messages() {
		f.Add(m)
		f.Add(m[:len(m)-1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		g := newGates()
		board := NewBoard(2, g)
		var r Report
		if ok := r.Parse(b); ok != board.Read(1, 1, b) || !ok && board.Notices() > 0 {
			t.Fatal("the board does not follow the parser")
		}
		board.Debtors(ID{1, 7})
		board.Expire(2 + noticeLifetime)
		if g.Any() || board.Notices() > 0 {
			t.Fatal("a notice has outlived its time")
		}
		for _, n := range r.Notices {
			if len(n.WaitsFor) > maxWaitsFor {
				continue
			}
			var again Report
			again.Parse((&Report{Notices: []Notice{n}}).Messages()[0])
			n.First, n.Last = 0, 1<<32-1
			if !reflect.DeepEqual(again.Notices, []Notice{n}) {
				t.Fatalf("%+v becomes %+v", n, again.Notices)
			}
		}
	})
}
