package member_test

import (
	"testing"

	"stampede/wire"
)

// TestProbesAreLimited checks that requests, which are short, cause few Probes, and none that is
// longer than the datagrams of the processor that is asked.
func TestProbesAreLimited(t *testing.T) {
	w := three(t)
	var sizes []int
	w.tape = func(from int, kind wire.Kind, b []byte) {
		if from == 0 && kind == wire.KindProbe {
			sizes = append(sizes, len(b))
		}
	}
	for _, bytes := range []uint16{65_000, 65_000, 76} {
		w.forge(0, wire.KindProbe, 2, (&wire.Probe{Bytes: bytes, Request: true}).AppendTo(nil))
	}
	if want := w.nodes[0].config.Datagram; len(sizes) != 1 || sizes[0] != want {
		t.Errorf("three requests: Probes of %v bytes, want one of %d", sizes, want)
	}
	w.run(6_000*ms, nil)
	w.forge(0, wire.KindProbe, 2, (&wire.Probe{Bytes: 76, Request: true}).AppendTo(nil))
	if len(sizes) != 2 {
		t.Errorf("a request 6 s later: %d Probes, want 2", len(sizes))
	}
	w.want("", 0, 1, 2)
}

// A processor tries trains again after a pause, which doubles as long as they are lost again.
func TestPausesWithoutTrains(t *testing.T) {
	w := three(t)
	n, now := w.nodes[0], w.now
	const minute = 60_000 * ms
	for i, pause := range []int64{1, 2, 4, 8, 16, 32, 60, 60, 1} {
		if i == 8 {
			now += 61 * minute // in which trains have arrived
		}
		if isNew := n.LoseTrains(now); isNew != (pause == 1) {
			t.Errorf("loss %d: operators are told: %v", i+1, isNew)
		}
		end := now + pause*minute
		if !n.AvoidsTrains(end-1) || n.AvoidsTrains(end) {
			t.Errorf("loss %d: the pause is not %d minutes", i+1, pause)
		}
		now = end + ms
	}
}
