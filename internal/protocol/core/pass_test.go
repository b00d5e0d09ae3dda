package core_test

import (
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/internal/protocol/seal"
	"stampede/order"
	"stampede/wire"
)

// silent is a queue in which nothing waits.
type silent struct{}

func (silent) Take([]batch.Datagram) (n, backlog int) { return 0, 0 }
func (silent) Repack(int)                             {}
func (silent) Profile() []byte                        { return nil }

// newCore returns processor id, which forms a configuration with the others of
// members at once.
func newCore(id wire.ProcessorID, members []wire.ProcessorID, datagram int, keepAll bool, s *seal.Sealer) *core.Core {
	c := core.Config{KeepAll: keepAll, Sealer: s, MaxSegments: 64, Member: member.Config{
		Self: wire.Member{ID: id, Incarnation: 1}, Cluster: cluster, Expect: members, StartTogether: true,
	}}
	core.Limits{Datagram: datagram, MaxMessage: 1 << 10, Window: 2 << 20, History: 4 << 20, ReceiveBuffer: 2 << 20}.Apply(&c.Member)
	slab := func() *batch.Slab { return batch.NewSlab(batch.NewArena(make([]byte, 8<<20))) }
	return core.New(c, &order.Memory{
		Arrivals: slab(), Control: slab(), Pool: batch.NewPool(make([]byte, 1<<18), 1<<16), Decoder: new(wire.Decoder),
	}, 1)
}

func newSingle(keepAll bool) *core.Core {
	return newCore(1, []wire.ProcessorID{1}, 1472, keepAll, nil)
}

// A configuration answers for overruns since it began, and hears of them in the pass
// in which they are known.
func TestOverrunsCountFromTheConfigurationOn(t *testing.T) {
	e := newSingle(false)
	now, begun := int64(1), false
	for ; !begun && now < 10e9; now += 1e6 {
		_, begun = e.Step(now, core.Input{Queue: silent{}, Overruns: 7})
	}
	if !begun || e.Session() == nil {
		t.Fatal("no configuration")
	}
	for _, c := range []struct{ total, own uint64 }{{7, 0}, {9, 2}, {9, 2}, {12, 5}} {
		now += 1e6
		_, begun = e.Step(now, core.Input{Queue: silent{}, Overruns: c.total})
		if got := e.Session().Overruns(); got != c.own || begun {
			t.Errorf("%d overruns in all: the session knows of %d, want %d; a configuration has begun: %v", c.total, got, c.own, begun)
		}
	}
}

// Small arrivals, and all when chunks run short, must not hold their chunk.
func TestSmallArrivalsAreNotRetained(t *testing.T) {
	arena := batch.NewArena(make([]byte, (core.SpareChunks+3)*batch.ChunkBytes))
	chunk := arena.Take()
	arrival := func(n int) []batch.Received {
		return []batch.Received{{Bytes: chunk.Bytes[:n], SegmentBytes: 1400, Chunk: chunk}}
	}
	e := newSingle(false)
	copied := func(a []batch.Received) bool {
		before := e.Stats.NotRetained
		e.Receive(1, a)
		return e.Stats.NotRetained > before
	}
	if copied(arrival(batch.ChunkBytes / 2)) {
		t.Error("half a chunk is copied")
	}
	if !copied(arrival(batch.ChunkBytes/2 - 1)) {
		t.Error("less than half a chunk keeps it")
	}
	arena.Take()
	arena.Take()
	if !copied(arrival(batch.ChunkBytes / 2)) {
		t.Error("the last spare chunk is kept")
	}
	e = newSingle(true)
	if copied(arrival(1)) {
		t.Error("an arrival is copied though all are kept")
	}
}

// A datagram of zeros that ends a train is no refused one.
func TestRunts(t *testing.T) {
	e := newSingle(false)
	e.Receive(1, []batch.Received{{Bytes: make([]byte, batch.RuntBytes)}, {Bytes: []byte{0}}, {Bytes: []byte("GET /")}})
	if n := e.Stats.Verdicts[wire.Short]; n != 1 {
		t.Errorf("%d short datagrams, want 1", n)
	}
}
