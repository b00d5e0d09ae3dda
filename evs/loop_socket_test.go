package evs_test

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/proof/testenv"
	"stampede/sock"
)

// badCard is a socket that loses what it would send as frames, or only the trains among that.
type badCard struct {
	*sock.Socket
	onlyTrains bool
}

func (s badCard) Send(b *batch.SendBatch) error {
	if !b.PreferUDP {
		b.Trains = slices.DeleteFunc(b.Trains, func(t batch.Train) bool { return t.Count > 1 || !s.onlyTrains })
	}
	return s.Socket.Send(b)
}

func TestLostFramesLeadToUDP(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for advice, onlyTrains := range map[string]bool{"sends by UDP": false, "sends trains by UDP": true} {
		t.Run(advice, func(t *testing.T) {
			t.Parallel()
			addresses := testenv.FreePorts(t, "127.0.0.1", 2)
			cs := make([]evs.Config, len(addresses))
			for i := range cs {
				cs[i] = evs.Config{
					ID: evs.ProcessorID(i + 1), Expect: evs.Expected{Count: 2}, StartTogether: true, Logger: quiet, Insecure: true,
					Bind: addresses[i], Peers: []netip.AddrPort{addresses[1-i]}, MTU: 1500, Socket: evs.Socket{Kind: evs.SocketRing},
					FailureTimeout: 400 * time.Millisecond,
				}
				s, err := evs.Listen(cs[i])
				must(t, err)
				cs[i].Network = badCard{s, onlyTrains}
			}
			ps := open(t, cs)
			p, hs := ps[0], handles(t, ps)
			for _, h := range hs {
				go drain(h)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			for !strings.Contains(p.Stats().Advice, advice) {
				if ctx.Err() != nil {
					t.Fatalf("the advice is %q", p.Stats().Advice)
				}
				if onlyTrains {
					hs[0].McastJoined(ctx, evs.Agreed, make([]byte, 10_000)) // the queue may be full
				}
				time.Sleep(20 * time.Millisecond)
			}
			// The loopback interface has no ring.
			if s := p.Stats(); !strings.Contains(s.Advice, `socket = "ring" is not in effect`) {
				t.Errorf("the advice is %q", s.Advice)
			}
		})
	}
}
