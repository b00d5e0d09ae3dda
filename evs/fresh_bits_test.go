package evs

import (
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// Copies of a virtual machine can get the same random bytes, so the fresh bits of their nonces need the system's clock.
// The time of a pass would not do, because it is read before the datagrams are complete.
func TestFreshBitsReadTheSystemClock(t *testing.T) {
	testenv.OnRequest(t)
	p, _ := aloneByHand(t, Config{ID: 1, Expect: Expected{Count: 1}, StartTogether: true, Secret: make([]byte, 32)})
	clock := p.turn.loop.core.Config.Sealer.Clock
	if clock == nil {
		t.Fatal("the fresh bits depend on random bytes alone")
	}
	before := time.Now().UnixNano()
	if got := clock(); got < before {
		t.Errorf("the clock returns %d, which is before the call at %d", got, before)
	}
}
