package evs_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/proof/hub"
	"stampede/internal/proof/testenv"
)

// badCard is a network that loses what it would send as frames, or only the trains among that.
type badCard struct {
	*hub.Port
	onlyTrains bool
}

func (s badCard) Send(b *batch.SendBatch) error {
	if !b.PreferUDP {
		b.Trains = slices.DeleteFunc(b.Trains, func(t batch.Train) bool { return t.Count > 1 || !s.onlyTrains })
	}
	return s.Port.Send(b)
}

// The time is simulated. A pause of the machine would look as if UDP were lost too, and the processor would then not blame its frames.
func TestLostFramesLeadToUDP(t *testing.T) {
	t.Parallel()
	for advice, onlyTrains := range map[string]bool{"sends by UDP": false, "sends trains by UDP": true} {
		t.Run(advice, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := new(hub.Hub)
				addresses := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:1")}
				cs := make([]evs.Config, len(addresses))
				for i, own := range addresses {
					port := network.Open(own, func() time.Duration { return 50 * time.Microsecond })
					cs[i] = evs.Config{
						ID: evs.ProcessorID(i + 1), Expect: evs.Expected{Count: 2}, StartTogether: true, Logger: quiet,
						Network: badCard{port, onlyTrains}, Peers: addresses, Socket: evs.Socket{Kind: evs.SocketRing},
						FailureTimeout: 400 * time.Millisecond,
					}
				}
				ps := open(t, cs)
				p, hs := ps[0], handles(t, ps)
				for _, h := range hs {
					go drain(h)
				}
				for ctx := testContext(t); !strings.Contains(p.Stats().Advice, advice); time.Sleep(20 * time.Millisecond) {
					if ctx.Err() != nil {
						t.Fatalf("the advice is %q", p.Stats().Advice)
					}
					if onlyTrains {
						hs[0].McastJoined(ctx, evs.Agreed, make([]byte, 10_000)) // the queue may be full
					}
				}
				if n := p.Stats().Configurations; n != 1 {
					t.Errorf("%d configurations, want 1", n)
				}
			})
		})
	}
}

// The loopback interface has no ring.
func TestAdviceNamesASocketThatIsNotInEffect(t *testing.T) {
	testenv.Real(t)
	t.Parallel()
	cs := configs(t, 1, unicast)
	cs[0].Socket.Kind = evs.SocketRing
	p := open(t, cs)[0]
	testenv.Retry(t, func() error {
		if advice := p.Stats().Advice; !strings.Contains(advice, `socket = "ring" is not in effect`) {
			time.Sleep(time.Millisecond)
			return fmt.Errorf("the advice is %q", advice)
		}
		return nil
	})
}
