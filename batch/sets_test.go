package batch

import (
	"math/rand/v2"
	"testing"

	"stampede/wire"
)

func numberedSet(i, groups int) []wire.Group {
	keys := make([]wire.Group, groups)
	keys[0] = wire.Group{byte(i), byte(i >> 8), byte(i >> 16)}
	return keys
}

var setsConfig = PackerConfig{DatagramBytes: 1472, MaxMessage: 1000, QueueBytes: 1 << 20}

// sendInTurn sends rounds of short messages to count sets, from number first on, and returns the number of datagrams.
func sendInTurn(t *testing.T, q *Queue, first, count, groups, rounds int) (datagrams int) {
	var d Datagram
	body := [][]byte{make([]byte, 16)}
	for i := range count * rounds {
		if _, err := q.Append(&Message{Origin: 1, Keys: numberedSet(first+i%count, groups)}, body); err != nil {
			t.Fatal(err)
		}
		for q.Backlog() > 1 && q.popInto(&d) {
			q.Release(&d)
			datagrams++
		}
	}
	return datagrams
}

func TestRarelyUsedSetsLeaveNamesForBusyOnes(t *testing.T) {
	for _, c := range []struct{ rare, groups, uses, busy, rounds int }{
		{rare: MaxSets, groups: 1, uses: 1, busy: 1, rounds: 5000},
		{rare: 100 * MaxSets, groups: 1, uses: 1, busy: 300, rounds: 1000},
		{rare: 10 * MaxSets, groups: 1, uses: 10, busy: 16, rounds: 2000},
		{rare: MaxSets, groups: 100, uses: 1, busy: 1, rounds: 5000},
	} {
		q := queueWith(t, setsConfig, 0).q
		young := sendInTurn(t, q, 0, c.busy, 1, c.rounds)
		sendInTurn(t, q, 2000, c.rare, c.groups, c.uses)
		old := sendInTurn(t, q, 1000, c.busy, 1, c.rounds)
		t.Logf("%+v: %d datagrams before the rare sets, %d after them", c, young, old)
		if old > young*11/10 {
			t.Error("that is over a tenth more")
		}
		if n := len(q.sets.unnamed.samples); n > maxSampledSets {
			t.Errorf("%d sets are counted", n)
		}
	}
}

func TestBusySetsGetAllNamesAndNoMore(t *testing.T) {
	q := queueWith(t, setsConfig, 0).q
	for i := range MaxSets + 10 {
		for try := 0; q.Sets() <= i && try < 100; try++ {
			sendInTurn(t, q, i, 1, 1, 20)
		}
	}
	if q.Sets() != MaxSets {
		t.Errorf("%d sets have names", q.Sets())
	}
}

func TestNewConfigurationFreesScarceNamesThatNoMessageUses(t *testing.T) {
	w := queueWith(t, setsConfig, 1<<20)
	send := func(first, count int) {
		for i := range count {
			if err := w.put(numberedSet(first+i, 1), []byte{9}, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	for round := range 4 {
		send(round*MaxSets, MaxSets)
		w.pop(w.q.Backlog())
		if len(w.in.sets) != MaxSets/2 {
			t.Errorf("%d sets were announced", len(w.in.sets))
		}
		send(round*MaxSets+5, 2)
		w.repack(1000)
		if w.q.Sets() != 2 {
			t.Errorf("%d sets have names, and messages to two wait", w.q.Sets())
		}
	}
	w.end() // which checks the groups of each message
}

func TestSetsThatDifferInOneByteGetTheirOwnNames(t *testing.T) {
	for _, groups := range []int{1, 2, 100} {
		s := groupSets{ids: map[string]uint16{}}
		keys := numberedSet(1, groups)
		s.add(keys)
		s.announced[0] = true
		if !s.isLast(keys) {
			t.Errorf("%d groups: the same keys are another set", groups)
		}
		changed := numberedSet(1, groups)
		changed[groups-1][wire.GroupBytes-1]++
		for name, other := range map[string][]wire.Group{"a changed last byte": changed, "one more group": numberedSet(1, groups+1)} {
			if _, known := s.find(other); known || s.isLast(other) {
				t.Errorf("%d groups: keys with %s are the same set", groups, name)
			}
		}
	}
}

// There are more sets than places in groupSets.recent, and some begin with the same group.
func TestRecentSetHasTheIDOfTheMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	s := groupSets{ids: map[string]uint16{}}
	for k := range 300 {
		s.add(numberedSet(k/2, 1+k%2))
		s.announced[k] = k%10 != 0
	}
	hits := 0
	for range 10000 {
		keys := numberedSet(random.IntN(160), 1+random.IntN(2))
		id, known := s.ids[string(keyOf(keys))]
		if !s.isRecent(keys) {
			s.find(keys)
			continue
		}
		hits++
		if !known || !s.announced[id] || s.last != id {
			t.Fatalf("the recent id is %d; the map has %d (%v), announced: %v", s.last, id, known, s.announced[id])
		}
	}
	if hits < 1000 || s.isRecent(nil) {
		t.Errorf("%d sets were recent; the empty one: %v", hits, s.isRecent(nil))
	}
}

// BenchmarkSameSet recognizes the groups of the last message.
func BenchmarkSameSet(b *testing.B) {
	s := groupSets{ids: map[string]uint16{}}
	keys := numberedSet(1, 100)
	s.add(keys)
	for b.Loop() {
		if _, known := s.find(keys); !known {
			b.Fatal("the set is unknown")
		}
	}
}
