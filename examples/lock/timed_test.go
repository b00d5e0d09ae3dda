package main

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// Logs of format 0 give the results and the state that they gave then.
func TestOldLog(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s, now, sum := &locks{}, int64(0), crc32.NewIEEE()
	for i := range 20_000 {
		now += int64(r.IntN(3000)) - 1000
		fmt.Fprintf(sum, "%s\n", s.Apply(fmt.Appendf(nil, `{"now":%d,"action":%q,"lock":"%d","holder":"%d","token":%d,"ttl_ms":%d}`,
			now, []string{"acquire", "renew", "release", "nonsense"}[r.IntN(4)], r.IntN(5000), r.IntN(3), s.Token-uint64(r.IntN(5)), 1+r.IntN(1_000_000))))
		if i%5000 == 2000 {
			var b bytes.Buffer
			s.Snapshot(&b)
			if err := s.Restore(&b); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, lock := range slices.Sorted(maps.Keys(s.Leases)) {
		l := s.Leases[lock]
		fmt.Fprintln(sum, lock, l.Holder, l.Token, l.Until)
	}
	fmt.Fprintln(sum, s.Now, s.Token, s.TidyAt)
	if got := sum.Sum32(); got != 0x72d814da {
		t.Errorf("the checksum of the results and the state is %#x", got)
	}
}
