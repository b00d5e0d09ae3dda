package evs_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/kernel/netif"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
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

// recoveringSocket reports once that it has given up GSO, and shows it in use when the test says so.
type recoveringSocket struct {
	*hub.Port
	reported, recovered atomic.Bool
}

func (s *recoveringSocket) Degradations() []sock.Degradation {
	if s.reported.Swap(true) {
		return nil
	}
	return []sock.Degradation{{What: "gso", Cause: errors.New("refused")}}
}

func (s *recoveringSocket) Info() sock.Info {
	i := s.Port.Info()
	i.GSO.Mode = sock.ModeFallback
	if s.recovered.Load() {
		i.GSO.Mode = sock.ModeOn
	}
	return i
}

func TestAdviceEndsWhenTheSocketHasRecovered(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		cs := configs(t, 1, unicast)
		socket := &recoveringSocket{Port: bubble.Port(t, cs[0].Bind)}
		cs[0].Network = socket
		cs[0].Socket.GSO = evs.SwitchOn
		p := open(t, cs)[0]
		for _, recovered := range []bool{false, true} {
			socket.recovered.Store(recovered)
			time.Sleep(5 * time.Second)
			if advice := p.Stats().Advice; strings.Contains(advice, "not in effect") == recovered {
				t.Errorf("recovered: %v, advice: %q", recovered, advice)
			}
		}
	})
}

// narrowSocket reports the narrow paths and the refused datagrams that the test gives it.
type narrowSocket struct {
	*hub.Port
	mtus    chan int
	refused atomic.Uint64
}

func (s *narrowSocket) Info() sock.Info {
	i := s.Port.Info()
	i.Multicast = true
	return i
}

func (s *narrowSocket) Stats() sock.Stats { return sock.Stats{DroppedTooBig: s.refused.Load()} }

func (s *narrowSocket) Degradations() []sock.Degradation {
	select {
	case mtu := <-s.mtus:
		return []sock.Degradation{{What: "path mtu", Cause: fmt.Errorf("link 1: %w", &netif.NarrowPathError{MTU: mtu})}}
	default:
		return nil
	}
}

func TestAdviceNamesTheMTUWhileRetransmissionsAreRefused(t *testing.T) {
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		cs := configs(t, 1, multicast)
		socket := &narrowSocket{Port: bubble.Port(t, cs[0].Bind), mtus: make(chan int, 1)}
		cs[0].Network = socket
		p := open(t, cs)[0]
		for _, step := range []struct {
			name    string
			mtu     int
			refused uint64
			wait    time.Duration // beyond the time in which the loop notices the step
			want    string
		}{
			{name: "ICMP alone", mtu: 1280},
			{name: "a refusal", mtu: 1466, refused: 1, want: "set mtu = 1466 "},
			{name: "a narrower path", mtu: 1420, refused: 1, want: "set mtu = 1420 "},
			{name: "a wider path", mtu: 1450, refused: 1, want: "set mtu = 1420 "},
			{name: "no more refusals", wait: 6 * time.Minute},
			{name: "new refusals", refused: 1, want: "set mtu = 1420 "},
		} {
			socket.refused.Add(step.refused)
			if step.mtu != 0 {
				socket.mtus <- step.mtu
			}
			time.Sleep(5*time.Second + step.wait)
			advice := p.Stats().Advice
			if !strings.Contains(advice, step.want) || step.want == "" && strings.Contains(advice, "mtu") {
				t.Errorf("after %s, the advice is %q", step.name, advice)
			}
		}
	})
}
