package daemon

import (
	"net/netip"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// startOnSlowLink starts two processors that share 100 Mbit/s, and returns the sequencer.
func startOnSlowLink(t *testing.T) *evs.Processor {
	var mu sync.Mutex
	var free time.Time
	network := new(hub.Hub)
	network.Carry = func(from, to netip.AddrPort, b []byte) {
		mu.Lock()
		defer mu.Unlock()
		free = time.Now().Add(max(time.Until(free), 0) + time.Duration(80*len(b)))
		network.Deliver(from, to, b, time.Until(free))
	}
	peers := []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:5001"), netip.MustParseAddrPort("127.0.0.1:5002")}
	var ps []*evs.Processor
	for i, bind := range peers {
		p := startProcessor(t, evs.Config{ID: evs.ProcessorID(i + 1), Bind: bind, Peers: peers, Network: network.Open(bind, nil)})
		t.Cleanup(func() { p.Close() })
		ps = append(ps, p)
	}
	return ps[0]
}

func TestReloadAppliesFixedWindow(t *testing.T) {
	testenv.NotShort(t)
	bubble.Run(t, func(t *testing.T) {
		var fixed bool
		p := startOnSlowLink(t)
		r := serve(t, p, ServerOptions{Reload: func() (Policy, []string, error) { return Policy{FixedWindow: &fixed}, nil, nil }})
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		time.Sleep(time.Second)
		go func() {
			body := make([]byte, 1200)
			for t.Context().Err() == nil && h.McastGroups(t.Context(), evs.Agreed, []evs.Group{{'f'}}, body) == nil {
			}
		}()
		s := r.rawClient()
		s.hello(ipc.FlagControl)
		for _, fixed = range []bool{false, true, false} {
			s.request(ipc.Request{Op: ipc.OpCommand}, []byte("reload"))
			if a := s.readAnswer(); a.Status != ipc.StatusOK {
				t.Fatalf("%v %s", a.Status, a.Body)
			}
			time.Sleep(2 * time.Second)
			if stats := p.Stats(); (stats.Bottleneck == 0) != fixed {
				t.Errorf("fixed-window %v: bottleneck %d, window %d", fixed, stats.Bottleneck, stats.WindowBytes)
			}
		}
	})
}
