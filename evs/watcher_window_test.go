package evs_test

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

// smallBuffer is a port whose kernel has granted only a small receive buffer.
type smallBuffer struct{ *hub.Port }

func (p smallBuffer) Info() sock.Info {
	info := p.Port.Info()
	info.ReceiveBufferBytes = 32 << 10
	return info
}

// jumboPort is a port with an MTU of 9000, and a receive buffer of 2.5 MB as Linux charges it.
type jumboPort struct{ *hub.Port }

func (p jumboPort) Info() sock.Info {
	info := p.Port.Info()
	info.DatagramBytes = 8972
	info.ReceiveBufferBytes = 2_500_000
	info.Charge = sock.Charge{Small: 832, Datagram: 16640}
	return info
}

func TestOneJumboHostLeavesTheWindowWhole(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		const window = 1 << 20
		cs, network := configs(t, 2, unicast), new(hub.Hub)
		cs[0].Network = network.Open(cs[0].Bind, nil)
		cs[1].Network = jumboPort{network.Open(cs[1].Bind, nil)}
		for i := range cs {
			cs[i].Limits.WindowBytes = window
			cs[i].Protocol.CongestionControl = evs.SwitchOff
		}
		p := open(t, cs)[0]
		time.Sleep(time.Second)
		if s := p.Stats(); s.Present != 2 || s.WindowBytes < window-1500 || s.WindowBytes > window {
			t.Errorf("%d members have a window of %d bytes, want 2 with %d", s.Present, s.WindowBytes, window)
		}
	})
}

func TestSmallReceiveBufferIsLoggedOnceIfItHoldsASenderBack(t *testing.T) {
	testenv.OnRequest(t)
	hasOwnNetwork(t)
	for name, c := range map[string]struct {
		small  int           // index of the processor with the small buffer
		window int           // Limits.WindowBytes
		pause  time.Duration // time between two messages
		want   string
	}{
		"at the sender":     {small: 0, want: "this host"},
		"at a receiver":     {small: 1, want: "another member"},
		"a light load":      {pause: 20 * time.Millisecond},
		"a window as small": {window: 32 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				cs, network, log := configs(t, 2, unicast), new(hub.Hub), new(logLines)
				network.Carry = func(from, to netip.AddrPort, b []byte) { network.Deliver(from, to, b, 5*time.Millisecond) }
				for i := range cs {
					port := network.Open(cs[i].Bind, nil)
					cs[i].Network = port
					if i == c.small {
						cs[i].Network = smallBuffer{port}
					}
					cs[i].Limits.WindowBytes = c.window
				}
				cs[0].Logger = slog.New(log)
				h, body := newHandle(t, open(t, cs)[0]), make([]byte, 1200)
				for began := time.Now(); time.Since(began) < 8*time.Second; time.Sleep(c.pause) {
					must(t, h.McastGroups(t.Context(), evs.Agreed, []evs.Group{{'f'}}, body))
				}
				lines := log.with("sysctl -w net.core.rmem_max=8388608")
				if c.want == "" && len(lines) > 0 || c.want != "" && (len(lines) != 1 || !strings.Contains(lines[0], c.want)) {
					t.Errorf("the log has %q, want %q", lines, c.want)
				}
			})
		})
	}
}
