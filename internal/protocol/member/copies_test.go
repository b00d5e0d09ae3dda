package member_test

import (
	"strings"
	"testing"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// When multicast fails, and unicast does not, the members go on without another configuration:
// those that do not hear the multicast of a member get copies. When it works again, the copies end.
func TestMulticastFails(t *testing.T) {
	testenv.OnRequest(t)
	for name, lost := range map[string]func(from, to int) bool{
		"of one":        func(from, _ int) bool { return from == 0 },
		"to one":        func(_, to int) bool { return to == 2 },
		"between two":   func(from, to int) bool { return from != 1 && to != 1 },
		"in all places": func(_, _ int) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			w := three(t)
			fails := true
			w.lost = func(from, to int, multicast bool) bool { return fails && multicast && lost(from, to) }
			w.run(30_000*ms, nil)
			w.want("", 0, 1, 2)
			reports := 0
			for i, n := range w.nodes[:3] {
				copies := 0
				for to := range w.nodes[:3] {
					if to != i && lost(i, to) {
						copies++
					}
				}
				if got := len(n.Copies(w.now)); got != copies {
					t.Errorf("processor %d sends copies to %v, want %d", i+1, n.Copies(w.now), copies)
				}
				for _, p := range n.Problems() {
					if strings.Contains(p.What, "its multicast does not") {
						reports++
					}
				}
			}
			if reports == 0 {
				t.Error("no processor has reported that multicast fails")
			}

			for i := range 3 {
				w.nodes[i] = nil
				w.run(1_000*ms, nil)
				w.start(i) // another life, which knows no addresses
				if !w.run(3_000*ms, func() bool { return w.together(0, 1, 2) }) {
					w.fatal("not together 3 s after a restart")
				}
				w.skipEvents()
				w.run(30_000*ms, nil)
				w.want("", 0, 1, 2)
			}

			fails = false
			w.run(12_000*ms, nil)
			w.want("", 0, 1, 2)
			for i, n := range w.nodes[:3] {
				if len(n.Copies(w.now)) > 0 {
					t.Errorf("processor %d still sends copies to %v", i+1, n.Copies(w.now))
				}
			}
		})
	}
}

// loseMulticast makes a world lose all multicast.
func (w *world) loseMulticast() { w.lost = func(_, _ int, multicast bool) bool { return multicast } }

// The status of a member says that its multicast does not arrive.
func TestStatusWithoutMulticast(t *testing.T) {
	w := three(t)
	for _, lost := range []bool{true, false} {
		w.lost = func(_, _ int, multicast bool) bool { return multicast && lost }
		w.run(2_000*ms, nil)
		for _, s := range w.nodes[0].Others(w.now, nil) {
			if s.Copies != lost || !s.Present {
				t.Errorf("multicast is lost: %v, status: %+v", lost, s)
			}
		}
	}
}

// A processor that has left in good order is found when it starts again.
func TestReturnWithoutMulticast(t *testing.T) {
	w := three(t)
	w.nodes[2].Leave(w.now)
	w.run(1_000*ms, nil)
	w.nodes[2] = nil
	w.loseMulticast()
	w.run(1_000*ms, nil)
	w.start(2)
	if !w.run(3_000*ms, func() bool { return w.together(0, 1, 2) }) {
		w.fatal("not together 3 s after the start")
	}
}

// With a failure timeout of 10 s, an attempt to form a configuration fails only after 5 s. So it
// must succeed although a newcomer does not get copies yet, and end soon if one was restarted.
func TestAttemptWithoutMulticast(t *testing.T) {
	for seed := range uint64(60) {
		w := newWorld(t, seed, 3)
		w.detect = 10_000 * ms
		w.start(0, 1, 2)
		w.meet(0, 1, 2)
		w.lost = func(from, to int, multicast bool) bool {
			return multicast && (seed%3 == 0 || seed%3 == 1 && to == 2 || seed%3 == 2 && from == 2)
		}
		w.nodes[2] = nil
		w.run(1_000*ms, nil)
		w.start(2)
		if !w.run(2_000*ms, func() bool { return w.together(0, 1, 2) }) {
			t.Errorf("seed %d: not together 2 s after the start", seed)
		}
	}
}

// A copy does not follow a Beacon with a higher version. Otherwise each copy would lead to a
// Challenge.
func TestCopiesInOrder(t *testing.T) {
	w := three(t)
	w.loseMulticast()
	w.run(1_000*ms, nil)
	var last [3]uint32
	w.tape = func(from int, kind wire.Kind, b []byte) {
		var j wire.Join
		if kind != wire.KindBeacon || j.Parse(b[wire.HeaderBytes:]) != wire.OK {
			return
		}
		if j.Version < last[from] {
			t.Errorf("processor %d sends version %d after %d", from+1, j.Version, last[from])
		}
		last[from] = j.Version
	}
	w.run(300*ms, nil)
	if last[0] == 0 {
		t.Error("no Beacons")
	}
}

// If multicast fails and some datagrams are lost, no processor reports that a firewall drops
// unicast.
func TestMissingMulticastIsNoFirewall(t *testing.T) {
	w := three(t)
	w.loseMulticast()
	w.loss = 0.05
	w.run(60_000*ms, nil)
	for i, n := range w.nodes[:3] {
		for _, p := range n.Problems() {
			if strings.Contains(p.What, "firewall drops") {
				t.Errorf("processor %d: %s", i+1, p.What)
			}
		}
	}
}

// If the network loses a fifth of all datagrams, processors do not ask for copies.
func TestLossIsNotMissingMulticast(t *testing.T) {
	w := three(t)
	w.loss = 0.2
	w.run(120_000*ms, nil)
	for i, n := range w.nodes[:3] {
		if c := n.Machine.Counters.CopyRequests; c > 0 {
			t.Errorf("processor %d has asked for copies %d times", i+1, c)
		}
	}
}

// A processor that has crashed gets one Challenge from each other one in a BeaconInterval. It gets
// none if the network does not tell how datagrams were sent.
func TestFewChallenges(t *testing.T) {
	for _, known := range []bool{true, false} {
		w := newWorld(t, 1, 3)
		w.mute = !known
		w.initial = []wire.ProcessorID{1, 2, 3}
		w.start(0, 1, 2)
		w.meet(0, 1, 2)
		w.nodes[2] = nil
		w.meet(0, 1)
		before := w.nodes[0].Machine.Counters.Challenges
		w.run(30_000*ms, nil)
		most := uint64(0)
		if known {
			most = 30_000/150 + 1
		}
		if n := w.nodes[0].Machine.Counters.Challenges - before; n > most {
			t.Errorf("%d Challenges in 30 s, want at most %d", n, most)
		}
	}
}

// A processor without multicast ignores requests for copies.
func TestNoCopiesWithoutMulticast(t *testing.T) {
	w := threeOn(t, true)
	var beacon []byte
	w.tape = func(from int, kind wire.Kind, b []byte) {
		if from == 0 && kind == wire.KindBeacon {
			beacon = b
		}
	}
	w.run(1_000*ms, nil)
	var h wire.Header
	wire.ReadHeader(beacon, &h)
	var j wire.Join
	if v := j.Parse(beacon[wire.HeaderBytes:]); v != wire.OK {
		t.Fatal(v)
	}
	j.Version, j.Rows, j.Flags = j.Version+100, nil, j.Flags|wire.JoinCopies
	b := j.AppendTo(beacon[:wire.HeaderBytes:wire.HeaderBytes])
	h.Length = uint16(len(b))
	wire.PutHeader(b, &h)
	wire.PutChecksum(b)
	w.receive(1, batch.Received{Bytes: b, From: address(0), Cast: batch.Unicast})
	w.run(100*ms, nil)
	if n := w.nodes[1].Copies(w.now); len(n) > 0 {
		t.Errorf("copies to %v", n)
	}
}

// When multicast works again, copies arrive beside it for a while. No processor takes that for
// recorded datagrams that somebody repeats.
func TestCopiesAreNoReplays(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.sealed = true
	w.start(0, 1, 2)
	w.meet(0, 1, 2)
	w.loseMulticast()
	w.run(5_000*ms, nil)
	w.lost = nil
	w.run(20_000*ms, nil)
	for i, n := range w.nodes {
		if n.Stats.Verdicts[wire.Replayed] == 0 {
			t.Errorf("processor %d got no copy beside a multicast datagram", i+1)
		}
		for _, p := range n.Problems() {
			if strings.Contains(p.What, "twice") {
				t.Errorf("processor %d: %s", i+1, p.What)
			}
		}
	}
}
