package evs_test

import (
	"math/rand/v2"
	"net"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// TestHostileDatagrams: whatever comes in that is not a cluster's own is
// dropped and counted by cause, and the cluster works on.
func TestHostileDatagrams(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		cs := configs(t, 2, unicast)
		ps := open(t, cs)
		hs := handles(t, ps)
		conn, err := net.Dial("udp", ps[0].Info().Local.String())
		must(t, err)
		defer conn.Close()
		good := func(change func(h *wire.Header)) []byte {
			b := wire.AppendMessage(make([]byte, wire.HeaderBytes), wire.Agreed, 0, 0, 3)
			b = append(b, "abc"...)
			h := wire.Header{
				Kind: wire.KindStream, Length: uint16(len(b)), Sender: 2, Cluster: evs.ClusterKey(cs[0].Cluster),
				Config: ps[0].Configuration().ID.Wire().Tag(), Seq: 1, First: 1,
			}
			change(&h)
			wire.PutHeader(b, &h)
			wire.PutChecksum(b)
			return b
		}
		version := good(func(*wire.Header) {})
		version[0] = 99
		broken := good(func(*wire.Header) {})
		broken[80]++
		cases := map[wire.Verdict][]byte{
			wire.Short:       []byte("short"),
			wire.BadVersion:  version,
			wire.BadChecksum: broken,
			wire.BadCluster:  good(func(h *wire.Header) { h.Cluster++ }),
			wire.BadLength:   good(func(h *wire.Header) { h.Length++ }),
			wire.BadSender:   good(func(h *wire.Header) { h.Sender = 0 }),
		}
		const strangers = 3
		rng := rand.New(rand.NewPCG(1, 2))
		for v := range cases {
			for range 5 {
				conn.Write(cases[v])
			}
			junk := make([]byte, rng.IntN(9000))
			for i := range junk {
				junk[i] = byte(rng.Uint32())
			}
			conn.Write(junk)
		}
		for range strangers {
			conn.Write(good(func(h *wire.Header) { h.Sender = 77 }))
			conn.Write(good(func(h *wire.Header) { h.Config ^= 1 }))
		}
		exchange(t, hs, 500, 200)
		ctx := testContext(t)
		for counted := false; !counted; {
			s := ps[0].Counters()
			counted = s.Member.Stale >= 2*strangers
			for v := range cases {
				counted = counted && s.Loop.Verdicts[v] >= 5
			}
			if ctx.Err() != nil {
				t.Fatalf("not counted: %+v", s)
			}
		}
	})
}
