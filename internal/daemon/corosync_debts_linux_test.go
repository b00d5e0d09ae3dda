package daemon

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
)

// A daemon in place of Corosync waits for the votes of each host after a configuration change. A host that floods a
// paused reader must still send them.
func TestHostThatWaitsForAReaderSendsAfterAChange(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		var addresses []netip.AddrPort
		for i := range byte(3) {
			addresses = append(addresses, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, 1 + i}), 5405))
		}
		r, _ := runCorosync(t, Options{Config: evs.Config{Peers: addresses}})
		ctx, group := testContext(t), evs.GroupNamed("bulk")
		handle := func(id evs.ProcessorID) (*evs.Processor, *evs.Handle) {
			p := startProcessor(t, r.corosyncConfig(id, addresses))
			t.Cleanup(func() { p.Close() })
			h, err := p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
			must(t, err)
			return p, h
		}
		flooder, h := handle(2)
		paused, err := flooder.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
		must(t, err)
		must(t, paused.Join(ctx, group))
		time.Sleep(time.Second)
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		for payload := make([]byte, 50_000); h.McastGroups(limited, evs.Agreed, []evs.Group{group}, payload) == nil; {
		}
		handle(3)
		time.Sleep(2 * time.Second)
		must(t, h.McastGroups(ctx, evs.Agreed, []evs.Group{evs.GroupNamed("votes")}, nil))
		must(t, h.Flush(ctx))
		if h.TryMcastGroups(evs.Agreed, []evs.Group{group}, make([]byte, 100_000)) != evs.ErrQueueFull {
			t.Error("the change has given the flood new credit")
		}
	})
}
