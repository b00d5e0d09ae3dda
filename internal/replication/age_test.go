package replication

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"testing"
)

func TestEntryListBehavesLikeASlice(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var list entryList
	want := []Entry{}
	for step := range 300 {
		n := []int{1, blockEntries - 1, blockEntries, 3 * blockEntries}[r.IntN(4)]
		switch operation := r.IntN(3); {
		case operation == 0 || len(want) == 0:
			for range n {
				e := Entry{Epoch: r.Uint64()}
				list.append(e)
				want = append(want, e)
			}
		case operation == 1:
			want = want[:max(0, len(want)-n)]
			replaced := list.from(len(want))
			list.cut(len(want))
			list.append(Entry{Epoch: uint64(step)})
			want = append(want, Entry{Epoch: uint64(step)})
			if replaced[0].Epoch == uint64(step) {
				t.Fatalf("step %d has overwritten an entry that the disk may still be writing", step)
			}
		default:
			for range min(n, len(want)) {
				list.dropFirst()
				want = want[1:]
			}
		}
		if !reflect.DeepEqual(list.clone(0, list.count), want) || len(list.blocks) > len(want)/blockEntries+2 {
			t.Fatalf("step %d: %d entries in %d blocks differ from the %d wanted", step, list.count, len(list.blocks), len(want))
		}
	}
}

func TestLongLogGrowsWithoutBeingCopied(t *testing.T) {
	l := newLog(nil, &Stored{})
	var before, after runtime.MemStats
	for range 20 {
		runtime.ReadMemStats(&before)
		for range 10_000 {
			l.append(Entry{Epoch: 1, Kind: Commands})
		}
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 1e6 {
			t.Fatalf("the 10,000 entries up to %d have allocated %d bytes", l.last().index, n)
		}
	}
}

// searchExcess states the rules for the number of sessions as release 0.9.0 does. Replicas that evicted other sessions
// would diverge.
func searchExcess(o *outside, revision int) *session {
	counts := map[string]int{}
	retired, most := 0, 0
	for e := o.order.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*session); c.retired {
			retired++
		} else {
			counts[c.identity]++
			most = max(most, counts[c.identity])
		}
	}
	switch {
	case revision == 1 && o.order.Len() > maxSessions && o.oldest((*session).ended) != nil:
		return o.oldest((*session).ended)
	case retired > maxSessions:
		return o.oldest(func(c *session) bool { return c.retired })
	case o.order.Len()-retired > maxSessions:
		return o.oldest(func(c *session) bool { return !c.retired && counts[c.identity] == most })
	}
	return nil
}

func TestFullTableEvictsTheSameSessionsAsASearch(t *testing.T) {
	for _, c := range []struct{ revision, identities, retired int }{
		{revision: 1, identities: 3},
		{revision: 2, identities: 3000, retired: maxSessions},
		{revision: 2, identities: 1 << 24},
	} {
		r := rand.New(rand.NewPCG(3, 4))
		var o outside
		var last uint64
		add := func(retired bool, dropped uint64) {
			last++
			identity := strconv.Itoa(r.IntN(c.identities))
			o.add(&session{ID: last, identity: identity, retired: retired, dropped: dropped})
		}
		for i := range maxSessions + c.retired {
			add(i < c.retired, 0)
		}
		for step := range 60 {
			for range 200 {
				if s := o.find(SessionKey{ID: 1 + r.Uint64N(last)}); s != nil {
					o.use(s)
					if r.IntN(500) == 0 {
						o.retire(s)
					}
				}
			}
			add(false, r.Uint64N(8)/7)
			for got := o.excess(c.revision); got != nil; got = o.excess(c.revision) {
				if want := searchExcess(&o, c.revision); got != want {
					t.Fatalf("%+v, step %d: %+v is evicted, want %+v", c, step, got, want)
				}
				o.remove(got)
			}
		}
		if searchExcess(&o, c.revision) != nil || len(o.owners.byIdentity) > maxSessions {
			t.Errorf("%+v: %d sessions of %d identities remain", c, o.order.Len(), len(o.owners.byIdentity))
		}
	}
}

func TestCapturedResultsStayAsTheyWere(t *testing.T) {
	s := switched()
	var ids []uint64
	lengths := []int{1, sharedResultBytes, sharedResultBytes - 1, 5000, 5000, 1}
	for _, n := range lengths {
		id := s.give(NewClient, 0, 0, note{}).Client
		s.result = bytes.Repeat([]byte{byte(id)}, n)
		s.give(Commands, id, 1, note{}, "get")
		ids = append(ids, id)
	}
	saved := s.Capture()
	s.result = make([]byte, 5000)
	for _, id := range ids {
		s.give(Commands, id, 2, note{}, "get")
	}
	var b bytes.Buffer
	saved.Save(&b)
	if err := s.Load(&b); err != nil || b.Len() > 0 {
		t.Fatalf("%d bytes remain, %v", b.Len(), err)
	}
	for i, id := range ids {
		if !slices.Equal(s.clients[id].results[0], bytes.Repeat([]byte{byte(id)}, lengths[i])) {
			t.Errorf("client %d has another result", id)
		}
	}
}

func BenchmarkNewSessionInFullTable(b *testing.B) {
	s := revised()
	for i := range maxSessions {
		s.openAs(strconv.Itoa(i))
	}
	for i := maxSessions; b.Loop(); i++ {
		s.openAs(strconv.Itoa(i))
	}
}

func TestManyStartsAndEpochsLeaveBoundedTables(t *testing.T) {
	var s Sessions
	l := newLog(nil, &Stored{})
	for start := uint64(1); start <= 2*mostEnds; start++ {
		e := batchOf(Commands, batchHead{origin: 1, life: start, serial: 1, done: 1}, "x")
		e.Epoch = start
		s.Apply(e, func([]byte) []byte { return nil })
		l.append(e)
	}
	l.discard(l.last().index)
	if len(s.programs[1]) != maxPrograms || len(l.ends) != mostEnds {
		t.Errorf("%d starts and %d epochs are remembered", len(s.programs[1]), len(l.ends))
	}
}
