package sock

import (
	"net/netip"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
)

func TestTimestampsTellTheArrivalAndNotTheRead(t *testing.T) {
	testenv.Real(t)
	for _, kind := range []Kind{Native, Raw, Ring} {
		l, c := newLab(t, 2), rawConfig(kind)
		c.Timestamps = true
		from, s := openAt(t, &l.Hosts[0], c), openAt(t, &l.Hosts[1], c)
		meet(t, from, s)
		for _, to := range []netip.AddrPort{everyone, s.Local()} {
			// The kernel begins to take timestamps some time after the first socket has requested them.
			for end := time.Now().Add(testPatience); ; {
				before, in := time.Now().UnixNano(), make([]batch.Received, 1)
				mustSend(t, from, batchOf(to, run(1, 100, 0)...))
				must(t, s.Wait(testPatience))
				read := time.Now().UnixNano()
				if _, err := s.ReceiveBefore(end, in); err != nil || in[0].Time < before || time.Now().After(end) {
					t.Fatalf("%v, to %v: sent at %d, arrived at %d, read at %d: %v", kind, to, before, in[0].Time, read, err)
				}
				if in[0].Time <= read {
					break
				}
			}
		}
	}
}
