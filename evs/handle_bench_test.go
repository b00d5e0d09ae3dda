package evs

import (
	"context"
	"fmt"
	"testing"
)

// BenchmarkEvents is the price of an event from the iterator, which copies the payload, and
// from Receive, which does not. The events are there already.
func BenchmarkEvents(b *testing.B) {
	for _, size := range []int{64, 1350, 64 << 10} {
		h := &Handle{state: new(state), backend: &prepared{event: Event{Kind: Deliver, Payload: make([]byte, size), groups: []Group{testGroup}}}}
		b.Run(fmt.Sprint("iterator/", size), func(b *testing.B) {
			b.ReportAllocs()
			n := 0
			for range h.Events(context.Background()) {
				if n++; n == b.N {
					break
				}
			}
		})
		b.Run(fmt.Sprint("Receive/", size), func(b *testing.B) {
			b.ReportAllocs()
			buf := make([]Event, 1)
			for range b.N {
				if _, err := h.Receive(context.Background(), buf); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// prepared always has the same event.
type prepared struct {
	backend
	event Event
}

func (p *prepared) receive(_ context.Context, buf []Event, _ bool) (int, error) {
	buf[0] = p.event
	return 1, nil
}

func (p *prepared) copyFetched([]Event, *receiveGate, []Group) bool { return false }
