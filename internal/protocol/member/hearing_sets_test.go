package member

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/wire"
)

// graphOf makes a graph of n processors. Processor 1 is this one. hears[i] lists
// whom processor i+1 hears, config[i] is the epoch of its configuration, 0 =
// none.
func graphOf(hears [][]wire.ProcessorID, config ...uint64) (g hearingGraph) {
	for i, ids := range hears {
		c := candidate{id: wire.ProcessorID(i + 1)}
		if i > 0 {
			c.peer = &peer{id: c.id}
		}
		c.hears = append(c.hears, ids...)
		if i < len(config) {
			c.config.Epoch = config[i]
		}
		g = append(g, c)
	}
	return g.index()
}

// sets returns all sets that the set rule makes.
func (g hearingGraph) sets() string {
	var all [][]wire.ProcessorID
	for len(g) > 0 {
		var set []candidate
		set, g = g.firstSet()
		var ids []wire.ProcessorID
		for _, c := range set {
			ids = append(ids, c.id)
		}
		all = append(all, ids)
	}
	return fmt.Sprint(all)
}

func TestSetRule(t *testing.T) {
	type list = [][]wire.ProcessorID
	for _, test := range []struct {
		name   string
		hears  list
		config []uint64
		want   string
	}{
		{"all hear each other", list{{2, 3}, {1, 3}, {1, 2}}, nil, "[[1 2 3]]"},
		{"a chain", list{{2}, {1, 3}, {2}}, nil, "[[1 2] [3]]"},
		{"a chain whose end has a configuration", list{{2}, {1, 3}, {2}}, []uint64{0, 7, 7}, "[[2 3] [1]]"},
		{"one direction only", list{{2, 3}, {3}, {1, 2}}, nil, "[[1 3] [2]]"},
		{"the larger configuration first", list{{2, 3}, {1, 3, 4}, {1, 2, 4}, {2, 3}}, []uint64{5, 7, 7, 7}, "[[2 3 4] [1]]"},
		{"of equal ones that with the lowest id", list{{2, 3}, {1, 4}, {1, 4}, {2, 3}}, []uint64{5, 5, 4, 4}, "[[1 2] [3 4]]"},
		{"two halves", list{{2}, {1}, {4}, {3}}, nil, "[[1 2] [3 4]]"},
	} {
		if got := graphOf(test.hears, test.config...).sets(); got != test.want {
			t.Errorf("%s: sets %s, want %s", test.name, got, test.want)
		}
	}
}

// TestOwnSetOmitsOthers checks that processors that are not connected with this one are left out,
// but never this one.
func TestOwnSetOmitsOthers(t *testing.T) {
	for _, test := range []struct {
		hears [][]wire.ProcessorID
		want  int
	}{
		{[][]wire.ProcessorID{{3}, {}, {1}}, 2},
		{[][]wire.ProcessorID{{2}, {}, {1}}, 1},
		{[][]wire.ProcessorID{{}}, 1},
		{[][]wire.ProcessorID{{4}, {3}, {2}, {1}}, 2},
	} {
		if set := graphOf(test.hears).ownSet(); len(set) != test.want || set[0].peer != nil {
			t.Errorf("hearing %v: own set %v, want %d with processor 1", test.hears, set, test.want)
		}
	}
}

// TestIndexAgreesWithRows compares the bits of random graphs, some of more than one word, with their
// rows. Rows also name processors that are not in the graph.
func TestIndexAgreesWithRows(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		g, percent := make(hearingGraph, 1+rng.IntN(140)), rng.IntN(101)
		for i := range g {
			g[i].id = wire.ProcessorID(2*i + 2)
			for id := range wire.ProcessorID(2*len(g) + 3) {
				if rng.IntN(100) < percent {
					g[i].hears = append(g[i].hears, id+1)
				}
			}
		}
		g.index()
		for i := range g {
			for k := range g {
				if want := listed(g[i].hears, g[k].id) && listed(g[k].hears, g[i].id); hearEachOther(&g[i], &g[k]) != want {
					t.Fatalf("%d and %d hear each other: want %v", g[i].id, g[k].id, want)
				}
			}
		}
	}
}

func BenchmarkOwnSet(b *testing.B) {
	g := crowd(500)
	for b.Loop() {
		g.ownSet()
	}
}

func TestCountHearers(t *testing.T) {
	row := func(ids ...wire.ProcessorID) []wire.ProcessorID { return ids }
	peers := []*peer{{id: 2, peerRow: peerRow{hears: row(1, 3)}}, {id: 3, peerRow: peerRow{hears: row(2, 5, 9)}}, {id: 5, peerRow: peerRow{hears: row(2, 3)}}}
	if got, want := countHearers(peers, row(2, 3, 7)), []int{1, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got, want := countHearers(peers, row(5)), []int{1, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
