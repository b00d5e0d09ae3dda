package evs_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/sim/hub"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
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
			bubble.Run(t, func(t *testing.T) {
				cs := configs(t, 2, unicast)
				for i := range cs {
					cs[i].Network, cs[i].Socket.Kind = badCard{bubble.Port(t, cs[i].Bind), onlyTrains}, evs.SocketRing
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
	awaitAdvice(t, open(t, cs)[0], `socket = "ring" is not in effect`)
}
