package order

import (
	"testing"

	"stampede/wire"
)

// The members are 10, 20, 30 …, and 10 is the first sequencer.
func TestPreferredSequencer(t *testing.T) {
	type ids = []wire.ProcessorID
	for _, c := range []struct {
		name             string
		members          int
		preferred        ids
		far, sends, late wire.ProcessorID
		fixed            bool
		want             wire.ProcessorID
		handOffs         uint64
	}{
		{name: "the first is not preferred", preferred: ids{20, 30, 40}, want: 20, handOffs: 1},
		{name: "it is fixed", preferred: ids{20, 30, 40}, fixed: true, want: 10},
		{name: "no preferred one is present", preferred: ids{77}, sends: 40, want: 40, handOffs: 1},
		{name: "another one sends most", preferred: ids{10, 20, 30}, sends: 40, want: 10},
		{name: "a preferred one sends most", preferred: ids{10, 20, 30}, sends: 30, want: 30, handOffs: 1},
		{name: "the first is far", preferred: ids{10, 20, 30}, far: 10, want: 20, handOffs: 1},
		{name: "the first of many is far", members: 10, preferred: ids{10, 20, 30}, far: 10, want: 20, handOffs: 1},
		{name: "a far one sends most", preferred: ids{10, 20, 30}, far: 30, sends: 30, want: 10},
		{name: "both are equally far", preferred: ids{10, 20}, far: 10, want: 10},
		{name: "the first is late", preferred: ids{10, 40}, late: 10, want: 40, handOffs: 1},
		{name: "the only one is late", preferred: ids{10}, late: 10, want: 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 5, shape{members: max(4, c.members), window: 300})
			w.fault.after = func(from, to int) int64 {
				if w.nodes[0].s.ids[from] == c.far || w.nodes[0].s.ids[to] == c.far {
					return 5_000_000
				}
				return 0
			}
			for _, n := range w.nodes {
				n.s.cfg.FixedSequencer = c.fixed
				n.s.Prefer(c.preferred)
			}
			for ms := range 3000 {
				for _, n := range w.nodes {
					id := n.s.ids[n.i]
					if ms%500 == 499 {
						n.s.SetLate(map[wire.ProcessorID]uint32{c.late: 80}[id])
					}
					if id == c.sends && ms > 1500 {
						n.send(wire.Agreed, make([]byte, 300))
					}
				}
				w.run(1_000_000, nil)
			}
			w.within(5_000_000_000)
			handOffs := uint64(0)
			for _, n := range w.nodes {
				handOffs += n.s.Counters.HandOffs
			}
			if got := w.nodes[1].s.Sequencer(); got != c.want || handOffs != c.handOffs {
				t.Errorf("%d is the sequencer after %d hand-offs, want %d after %d", got, handOffs, c.want, c.handOffs)
			}
		})
	}
}

func TestTheRoleDoesNotFollowQueuesThatComeAndGo(t *testing.T) {
	for name, queues := range map[string]func(member, ms int) bool{
		"at the sender":  func(member, ms int) bool { return member == 0 && ms%2500 < 500 },
		"at all in turn": func(member, ms int) bool { return member == ms/300%3 },
	} {
		w := newWorld(t, 5, shape{members: 3, window: 300})
		var ms int
		w.fault.after = func(from, _ int) int64 {
			if 1000 <= ms && ms < 11_000 && queues(from, ms) {
				return 5_000_000
			}
			return 0
		}
		for _, n := range w.nodes {
			n.s.Prefer(n.s.ids)
		}
		for ms = range 16_000 {
			w.nodes[0].send(wire.Agreed, make([]byte, 300))
			w.run(1_000_000, nil)
		}
		if s := w.nodes[0].s; s.Sequencer() != 10 || s.Counters.HandOffs > 2 {
			t.Errorf("%s: %d is the sequencer after %d hand-offs by the sender, want 10 after at most 2", name, s.Sequencer(), s.Counters.HandOffs)
		}
	}
}
