package hub

import (
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Ports without a reaction time wake each other without any time passing. With -race, this test would sometimes
// crash if they used timers for that; see Port.due.
func TestWakeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hub Hub
		var loops sync.WaitGroup
		began := time.Now()
		for i := range uint16(8) {
			p := hub.Open(netip.AddrPortFrom(netip.IPv6Loopback(), i), nil)
			loops.Go(func() {
				for range 10000 {
					p.Wait(0)
					go p.Wake()
					p.Wait(time.Second)
				}
			})
		}
		loops.Wait()
		if passed := time.Since(began); passed != 0 {
			t.Errorf("%v have passed, so a wake-up was lost", passed)
		}
	})
}
