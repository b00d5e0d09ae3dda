package evs_test

import (
	"net"
	"net/netip"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// What the queue of the network card drops is in the counters, from New on.
func TestCardDrops(t *testing.T) {
	testenv.Real(t)
	testenv.SlowCard(t)
	fill := func() {
		c, err := net.Dial("udp", "10.9.0.2:9")
		testenv.Must(t, err)
		defer c.Close()
		for range 1000 {
			c.Write(make([]byte, 1400))
		}
	}
	fill()
	p, err := evs.New(evs.Config{ID: 1, Bind: netip.MustParseAddrPort("10.9.0.1:0"), Peers: []netip.AddrPort{netip.MustParseAddrPort("10.9.0.2:9")}, Insecure: true})
	testenv.Must(t, err)
	defer p.Close()
	drops := func() uint64 {
		for _, m := range p.Metrics() {
			if m.Name == "queues_card_drops" {
				return m.Value
			}
		}
		t.Fatal("there is no such counter")
		return 0
	}
	before := drops()
	fill()
	if after := drops(); before > 100 || after < before+500 {
		t.Errorf("%d drops at the start, then %d", before, after)
	}
}
