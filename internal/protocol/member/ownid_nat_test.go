package member_test

import (
	"net/netip"
	"testing"

	"stampede/internal/protocol/member"
	"stampede/wire"
)

// behindNAT returns a world of containers with published ports. All have the same private address and the same secret.
func behindNAT(t *testing.T, delay int64, members ...wire.Member) *world {
	w := newWorld(t, 1, len(members))
	w.unicast = true
	w.gateway = 100
	w.delay = delay
	var published []netip.AddrPort
	for i := range members {
		published = append(published, address(i))
	}
	for i, self := range members {
		w.startWith(i, member.Config{
			Self: self, Cluster: 3, Datagram: 1000, MaxMessage: 1 << 16, Window: 100, History: 1000,
			Addresses: []netip.AddrPort{address(200)}, Unicast: true, Seeds: published,
		})
	}
	return w
}

func TestProcessorBehindNATIsNotItsOwnDuplicate(t *testing.T) {
	for _, delay := range []int64{0, 30 * ms} {
		w := behindNAT(t, delay, wire.Member{ID: 1, Incarnation: 5}, wire.Member{ID: 2, Incarnation: 6}, wire.Member{ID: 3, Incarnation: 7})
		if w.run(2000*ms, func() bool { return w.nodes[0].Duplicate() != "" }) {
			t.Fatal(w.nodes[0].Duplicate())
		}
		w.meet(0, 1, 2)
		w.tape = func(from int, kind wire.Kind, _ []byte) {
			if kind == wire.KindChallenge {
				t.Fatalf("processor %d still sends Challenges", from+1)
			}
		}
		if w.run(15_000*ms, func() bool { return !w.together(0, 1, 2) }) {
			w.fatal("the configuration has ended")
		}
	}
}

func TestDuplicateBehindNATIsFound(t *testing.T) {
	for name, incarnation := range map[string]uint64{"cloned machine": 5, "second process": 6} {
		w := behindNAT(t, 0, wire.Member{ID: 1, Incarnation: 5}, wire.Member{ID: 1, Incarnation: incarnation})
		if !w.run(2000*ms, func() bool { return w.nodes[0].Duplicate() != "" && w.nodes[1].Duplicate() != "" }) {
			t.Errorf("a %s is not found", name)
		}
	}
}
