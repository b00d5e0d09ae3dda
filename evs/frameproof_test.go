package evs

import (
	"testing"
	"time"

	"stampede/batch"
)

func TestOnlyDoubtsAboutFramesAreReported(t *testing.T) {
	const step, timeout = int64(100 * time.Millisecond), int64(300 * time.Millisecond)
	for _, c := range []struct {
		name     string
		doubts   func(now int64, udp bool) bool
		reported bool
		udp      bool
	}{
		{"all is well", func(int64, bool) bool { return false }, false, false},
		{"frames are lost", func(_ int64, udp bool) bool { return !udp }, true, true},
		{"everything is lost", func(int64, bool) bool { return true }, false, true},
		{"a pause in every ten seconds", func(now int64, _ bool) bool { return now%(100*step) == step }, false, false},
		{"frames are lost for ten seconds", func(now int64, udp bool) bool { return !udp && now < 100*step }, false, false},
	} {
		var p frameProof
		doubts, udp := uint64(0), false
		for now := step; now < int64(time.Minute); now += step {
			if c.doubts(now, udp) {
				doubts++
			}
			p.noteDoubts(now, doubts, timeout)
			udp = p.prefersUDP(now, new(batch.SendBatch))
		}
		if udp != c.udp || (p.finding() != "") != c.reported {
			t.Errorf("%s: UDP is preferred: %v; the finding is %q", c.name, udp, p.finding())
		}
	}
}

func TestLostTrainsGoByUDP(t *testing.T) {
	train, single := &batch.SendBatch{Trains: []batch.Train{{Count: 2}}}, &batch.SendBatch{Trains: []batch.Train{{Count: 1}}}
	for _, udpHelps := range []bool{true, false} {
		var p frameProof
		p.noteTrains(enoughLostTrains, false)
		if !p.prefersUDP(1, train) || p.prefersUDP(1, single) || p.finding() != "" {
			t.Errorf("after the losses: %+v", p)
		}
		if p.noteTrains(0, !udpHelps); p.prefersUDP(2, train) != udpHelps || (p.finding() != "") != udpHelps {
			t.Errorf("UDP helps: %v, but %+v", udpHelps, p)
		}
	}
}
