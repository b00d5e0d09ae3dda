package core_test

import (
	"math/rand/v2"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/seal"
	"stampede/wire"
)

// benchHost is a processor with its send queue.
type benchHost struct {
	*core.Core
	queue    *core.Queue
	out      *batch.SendBatch
	released uint64
	parts    [][]byte
	arrived  []byte
	accepted int
}

// newHosts returns three processors, which seal their datagrams if sealed is set.
func newHosts(t testing.TB, sealed bool) (hosts []*benchHost) {
	members := []wire.ProcessorID{1, 2, 3}
	for _, id := range members {
		var s *seal.Sealer
		datagram := 1472
		if sealed {
			var err error
			if s, err = seal.New(cluster, rand.NewChaCha8([32]byte{byte(id)}), seal.Key{1}); err != nil {
				t.Fatal(err)
			}
			datagram -= wire.TagBytes + wire.FreshBytes
		}
		packing := batch.PackerConfig{DatagramBytes: datagram, MaxMessage: 1 << 10, QueueBytes: 1 << 20}
		q, err := core.NewQueue(packing, batch.NewArena(make([]byte, batch.QueueMemory(packing)+8<<20)))
		if err != nil {
			t.Fatal(err)
		}
		hosts = append(hosts, &benchHost{Core: newCore(id, members, datagram, false, s), queue: q})
	}
	return hosts
}

// BenchmarkPass measures the time that a pass needs for a datagram full of messages of 64
// bytes. Three processors send trains to each other. In each round, each does a pass, and both
// others receive what it sends.
func BenchmarkPass(b *testing.B) {
	b.Run("clear", func(b *testing.B) { benchmarkPass(b, false) })
	b.Run("sealed", func(b *testing.B) { benchmarkPass(b, true) })
}

func benchmarkPass(b *testing.B, sealed bool) {
	const train = 16
	message, body := batch.Message{Guarantee: wire.Agreed, Keys: []wire.Group{{1}}}, [][]byte{make([]byte, 64)}
	hosts := newHosts(b, sealed)
	now := int64(0)
	round := func(messages bool) {
		now += 100_000
		for _, h := range hosts {
			for messages && h.queue.Backlog() < train {
				if _, err := h.queue.Append(&message, body); err != nil {
					b.Fatal(err)
				}
			}
			h.pass(now)
			for _, other := range hosts {
				if other != h {
					other.receive(now, h.out)
				}
			}
		}
	}
	for hosts[0].Session() == nil || hosts[1].Session() == nil || hosts[2].Session() == nil {
		round(false)
	}
	b.ReportAllocs()
	b.ResetTimer()
	for sent := 0; sent < b.N; sent += train * len(hosts) {
		round(true)
	}
	b.StopTimer()
	for _, h := range hosts {
		if c := &h.Session().Counters; c.Deliveries == 0 && b.N > 10_000 || c.Gaps+c.Invalid+c.NoMemory > 0 {
			b.Fatalf("not what was to be measured: %+v", *c)
		}
	}
}

// pass does a pass. What arrived was received before.
func (h *benchHost) pass(now int64) {
	h.out, _ = h.Step(now, core.Input{Queue: h.queue, ReleasedDeliveries: h.released})
	for {
		change, deliveries := h.Next()
		if change == nil && len(deliveries) == 0 {
			break
		}
		h.released += uint64(len(deliveries))
	}
	h.queue.Release(h.Returned(), nil)
}

// receive receives what another processor has sent, each datagram by itself.
func (h *benchHost) receive(now int64, out *batch.SendBatch) {
	var arrival [1]batch.Received
	for i := range out.Trains {
		t := &out.Trains[i]
		for k := range t.Count {
			h.parts = out.Datagram(t, k, h.parts[:0])
			h.arrived = append(h.arrived[:0], h.parts[0]...) // it is opened in its own memory
			arrival[0].Bytes = h.arrived
			h.Receive(now, arrival[:])
		}
	}
}
