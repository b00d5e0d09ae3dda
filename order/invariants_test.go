package order

import (
	"fmt"
	"strings"
	"testing"

	"stampede/wire"
)

func TestBrokenInvariantsPanic(t *testing.T) {
	for want, damage := range map[string]func(*Session){
		"<nil>":                    func(*Session) {},
		"this processor holds":     func(s *Session) { s.stable = s.aru + 1 },
		"fits into the history":    func(s *Session) { s.sender.data.Datagrams += uint64(s.cfg.History) + 1 },
		"belongs to exactly one":   func(s *Session) { s.aru++ },
		"the cursor does not pass": func(s *Session) { s.streams[1].cursor.seq += 2 },
		"is known to exist":        func(s *Session) { s.streams[1].prefix = s.streams[1].high + 1 },
	} {
		w := newWorld(t, 1, shape{arena: 1 << 20})
		w.nodes[1].send(wire.Agreed, payload(10, 1))
		w.within(100_000_000)
		damage(w.nodes[0].s)
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("panic %q, want %q", got, want)
				}
			}()
			w.nodes[0].s.assertInvariants()
		}()
	}
}
