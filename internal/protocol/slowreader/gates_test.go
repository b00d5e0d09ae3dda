package slowreader

import (
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/wire"
)

type fixedQueue struct{ limit, queued int }

func (q fixedQueue) Extent() (limit, queued int, newest uint64) { return q.limit, q.queued, 10 }

// newGates returns gates whose readers have joined the group that begins with their handle.
func newGates() *Gates {
	return &Gates{Queue: fixedQueue{}, GroupsOf: func(id ID) iter.Seq[wire.Group] { return slices.Values(to(id)) }}
}

func to(readers ...ID) (groups []wire.Group) {
	for _, id := range readers {
		groups = append(groups, wire.Group{byte(id.Handle)})
	}
	return groups
}

// message returns one that costs so many bytes of credit.
func message(cost int, readers ...ID) *Message {
	return &Message{Groups: to(readers...), Size: cost - wire.MessageOverhead}
}

var slow = ID{2, 1}

// flood sends messages of 1,000 bytes until the gates refuse one, and returns how many have passed.
func flood(g *Gates, number uint64, isTry bool) (passed int) {
	m := message(1000, slow)
	m.IsTry = isTry
	for ; g.Admits(m); passed++ {
		g.Spend(m, number, nil)
	}
	return passed
}

func TestCreditIsTheWindowAndTheSendQueueLessWhatIsOnItsWay(t *testing.T) {
	g := newGates()
	g.Queue = fixedQueue{limit: 30_000, queued: 20_000}
	for _, c := range []struct {
		name string
		debt Debt
		want int
	}{
		{"the first notice", Debt{Bytes: 50_000, Through: 5}, 60},
		{"the same again", Debt{Bytes: 50_000, Through: 5}, 0},
		{"all has arrived", Debt{Bytes: 130_000, Through: 20}, 0},
		{"the reader goes on", Debt{Bytes: 100_000, Through: 20}, 30},
		{"far more has arrived", Debt{Bytes: 900_000, Through: 20}, 0},
		{"half of what is read", Debt{Bytes: 880_000, Through: 20}, 10},
	} {
		g.Owe(0, slow, &Notice{Window: 100_000}, c.debt)
		if got := flood(g, 20, false); got != c.want {
			t.Errorf("%s: %d messages pass, want %d", c.name, got, c.want)
		}
	}
}

// The reader frees 10,000 bytes at a time, which is far less than Try calls may take at first.
func TestTriesAndWaitingCallsShareAReader(t *testing.T) {
	g := newGates()
	const window = 100_000
	debt, tried, waited := window, 0, 0
	var turn Turn
	for range 200 {
		g.Owe(0, slow, &Notice{Window: window}, Debt{Bytes: debt, Through: 20})
		sent := flood(g, 20, true)
		tried += sent
		for m := message(1000, slow); g.Ask(m, &turn); sent++ {
			g.Spend(m, 20, &turn)
			waited++
		}
		debt += sent*1000 - 10_000
	}
	if tried < 200 || waited < 150 || debt > window+maxAllowance {
		t.Errorf("%d tries and %d waiting calls have passed, and the debt is %d", tried, waited, debt)
	}
}

func TestMessageCeasesToWaitForAReaderThatLeavesItsGroup(t *testing.T) {
	g := newGates()
	g.Owe(0, slow, &Notice{}, Debt{Bytes: 1, Through: 20})
	var turn Turn
	m := message(1000, slow)
	if g.Ask(m, &turn) {
		t.Fatal("a message passes without credit")
	}
	g.GroupsOf = func(ID) iter.Seq[wire.Group] { return slices.Values(to()) }
	g.Regroup(slow)
	if !g.Advance(0) || !turn.IsReady() || !g.Ask(m, &turn) {
		t.Error("the message still waits")
	}
}

func TestOnlyAReaderWithAnOldDebtIsNamed(t *testing.T) {
	for sentInPeriod, want := range map[int]int64{0: lastingPeriods, 50_000: lastingPeriods, 200_000: 0} {
		g := newGates()
		g.Owe(0, slow, &Notice{}, Debt{Bytes: 100_000, Through: 20})
		g.Ask(message(1000, slow), new(Turn))
		named := int64(0)
		for period := int64(1); period < 10 && named == 0; period++ {
			g.Spend(message(sentInPeriod, slow), 20, nil)
			if waits := g.EndPeriod(period * Period); len(waits) > 0 && waits[0].Lasts {
				named = period
			}
		}
		if named != want {
			t.Errorf("with %d bytes in a period, the reader is named after %d periods", sentInPeriod, named)
		}
	}
}

// Whatever happens, a gate reserves exactly what its places were granted, no credit lies idle beside a line, and a turn knows
// whether it waits.
func TestRandomCallsKeepTheBooks(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	g := newGates()
	turns := make([]Turn, 6)
	reader := func() ID { return ID{2, uint16(r.IntN(4))} }
	for step := range uint64(20_000) {
		switch u := &turns[r.IntN(len(turns))]; r.IntN(20) {
		case 0:
			g.Open(reader())
		case 1:
			g.End(u)
		case 2, 3, 4, 5:
			g.Owe(0, reader(), &Notice{Window: 50_000, AllGroups: r.IntN(10) == 0}, Debt{Bytes: r.IntN(80_000), Through: step + 10})
		default:
			m := message(100+r.IntN(30_000), reader(), reader())
			m.IsTry = r.IntN(2) == 0
			if g.Ask(m, u) {
				g.Spend(m, step, u)
			}
		}
		reserved := map[*gate]int{}
		for i := range turns {
			u := &turns[i]
			for _, p := range u.places {
				if p.state == granted {
					reserved[p.gate] += p.size
				}
				if (p.state == inLine) != slices.Contains(p.gate.line, p) {
					t.Fatalf("seed %d, step %d: a place in the state %d disagrees with its line", seed, step, p.state)
				}
			}
			if u.waiting != len(u.AppendAwaited(nil)) || len(u.places) > 8 {
				t.Fatalf("seed %d, step %d: a turn with %d places counts %d that wait", seed, step, len(u.places), u.waiting)
			}
		}
		for _, gate := range g.byReader {
			if gate.reserved != reserved[gate] || gate.credit > 0 && len(gate.line) > 0 {
				t.Fatalf("seed %d, step %d: the gate is %+v, and its places have %d bytes", seed, step, gate, reserved[gate])
			}
		}
	}
}

func TestRepeatedMessageMeetsTheGatesAsTheyAreNow(t *testing.T) {
	g := newGates()
	m := message(1000, slow)
	for range 2 {
		if !g.Admits(m) {
			t.Fatal("a message without a gate is refused")
		}
		g.Owe(0, slow, &Notice{}, Debt{Bytes: 1, Through: 20})
		if g.Admits(m) {
			t.Fatal("the message passes a new gate without credit")
		}
		g.Open(slow)
	}
}

// There are more groups than the cache has entries.
func TestEachOfManyGroupsMeetsOnlyItsOwnGate(t *testing.T) {
	g := newGates()
	const groups = 250
	for handle := uint16(0); handle < groups; handle += 2 {
		g.Owe(0, ID{2, handle}, &Notice{}, Debt{Bytes: 1, Through: 20})
	}
	for i := range uint16(2 * groups) {
		handle := i % groups
		if got, want := g.Admits(message(1000, ID{2, handle})), handle%2 == 1; got != want {
			t.Fatalf("group %d: Admits is %v, want %v", handle, got, want)
		}
	}
}
