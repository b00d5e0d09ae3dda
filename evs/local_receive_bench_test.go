package evs

import (
	"slices"
	"testing"

	"stampede/order"
	"stampede/wire"
)

// BenchmarkExpand turns a datagram of 19 messages into events.
func BenchmarkExpand(b *testing.B) {
	for _, c := range []struct {
		name string
		size func(i int) int
		sets int
	}{
		{"same", func(int) int { return 64 }, 1},
		{"mixed", func(i int) int { return 40 + i*7%25 }, 1},
		{"groups", func(int) int { return 64 }, 8},
	} {
		b.Run(c.name, func(b *testing.B) {
			var frames []byte
			for i := range 19 {
				frames = wire.AppendMessage(frames, wire.Agreed, uint16(i%c.sets), 1, c.size(i))
				frames = append(frames, make([]byte, c.size(i))...)
			}
			sets := slices.Repeat([]*order.Set{{Keys: []wire.Group{{1}}}}, c.sets)
			r := reader{items: []item{{
				delivery: order.Delivery{Number: 1, Frames: frames, Sets: sets, OneSet: c.sets == 1},
				view:     &view{members: []Member{{ID: 1}}},
			}}}
			buf := make([]Event, 32)
			for b.Loop() {
				r.next, r.inside = 0, false
				if n := r.expand(buf); n != 19 {
					b.Fatal(n)
				}
			}
		})
	}
}
