package evs_test

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// floodSlowPort lets the first of three processors flood for a second, and on until the test ends. The port of the last
// one has 100 Mbit/s and an endless queue.
func floodSlowPort(t *testing.T, control evs.Switch) []*evs.Processor {
	cs, network := configs(t, 3, unicast), new(hub.Hub)
	var mu sync.Mutex
	var free time.Time
	network.Carry = func(from, to netip.AddrPort, b []byte) {
		mu.Lock()
		defer mu.Unlock()
		delay := 50 * time.Microsecond
		if to == cs[2].Bind {
			free = time.Now().Add(max(time.Until(free), 0) + time.Duration(80*len(b)))
			delay += time.Until(free)
		}
		network.Deliver(from, to, b, delay)
	}
	for i := range cs {
		cs[i].Network, cs[i].Protocol.CongestionControl = network.Open(cs[i].Bind, nil), control
	}
	ps := open(t, cs)
	h, body := newHandle(t, ps[0]), make([]byte, 1200)
	go func() {
		for h.McastGroups(t.Context(), evs.Agreed, []evs.Group{{'f'}}, body) == nil && t.Context().Err() == nil {
		}
	}()
	time.Sleep(time.Second)
	return ps
}

func TestAFloodDoesNotDelayOtherHandles(t *testing.T) {
	testenv.OnRequest(t)
	hasOwnNetwork(t)
	withBothHandles(t, testAFloodDoesNotDelayOtherHandles)
}

func testAFloodDoesNotDelayOtherHandles(t *testing.T) {
	for _, control := range []evs.Switch{evs.SwitchAuto, evs.SwitchOff} {
		bubble.Run(t, func(t *testing.T) {
			ps := floodSlowPort(t, control)
			from, to, on := newHandle(t, ps[0]), newHandle(t, ps[2], testGroup), control != evs.SwitchOff
			sent := time.Now()
			must(t, from.McastGroups(t.Context(), evs.Agreed, []evs.Group{testGroup}, []byte("urgent")))
			if collect(t, to, 1); (time.Since(sent) < 20*time.Millisecond) != on {
				t.Errorf("congestion control %v: the message took %v", control, time.Since(sent))
			}
			for _, p := range ps {
				if s := p.Stats(); (s.Bottleneck == 3) != on || (s.QueueDelay > 0) != on || (s.WindowBytes < 100<<10) != on {
					t.Errorf("congestion control %v: bottleneck %d, delay %v, window %d", control, s.Bottleneck, s.QueueDelay, s.WindowBytes)
				}
			}
		})
	}
}

func TestSendsThatCannotWaitUseTheWholeQueue(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		h, body, to := newHandle(t, floodSlowPort(t, evs.SwitchAuto)[0]), make([]byte, 1000), []evs.Group{testGroup}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for range 150 {
			must(t, h.TryMcastGroups(evs.Agreed, to, body))
			must(t, h.McastGroups(ended, evs.Agreed, to, body))
		}
	})
}

func TestSmallSendsDoNotWaitForALongMessage(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		p, to := floodSlowPort(t, evs.SwitchAuto)[0], []evs.Group{testGroup}
		long, small := newHandle(t, p), newHandle(t, p)
		must(t, long.McastGroups(t.Context(), evs.Agreed, to, make([]byte, 300<<10)))
		began := time.Now()
		for range 50 {
			must(t, small.McastGroups(t.Context(), evs.Agreed, to, make([]byte, 64)))
		}
		if d := time.Since(began); d > 0 {
			t.Errorf("they waited %v", d)
		}
	})
}

func TestASlowPortIsNamedAndItsWaitsAreCounted(t *testing.T) {
	testenv.OnRequest(t)
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		p := floodSlowPort(t, evs.SwitchAuto)[0]
		time.Sleep(3500 * time.Millisecond)
		if s := p.Stats(); s.Others[0].Slow != "" || s.Others[1].Slow != "network" {
			t.Errorf("2 is slow for %q, and 3 for %q", s.Others[0].Slow, s.Others[1].Slow)
		}
		if !slices.ContainsFunc(p.Metrics(), func(m evs.Metric) bool { return m.Name == "flow_waited_network" && m.Value > 3e9 }) {
			t.Error("the sender has not waited for the network")
		}
	})
}

func TestCongestionControlIsSwitchedWhileRunning(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		ps := floodSlowPort(t, evs.SwitchAuto)
		for _, on := range []bool{false, true} {
			for _, p := range ps {
				p.SetCongestionControl(on)
			}
			time.Sleep(time.Second)
			if s := ps[1].Stats(); (s.WindowBytes < 100<<10) != on {
				t.Errorf("congestion control %v: window %d", on, s.WindowBytes)
			}
		}
	})
}
