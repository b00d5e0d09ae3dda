package replica

import "testing"

// The log is kept in memory until the snapshot is complete, so the snapshot rests only while the log grows slowly.
func TestSnapshotHurriesWhileTheLogGrowsFast(t *testing.T) {
	w := &pacedWriter{m: &machine{origin: new(origin)}}
	rests := func(steps int, loggedPerStep int64) (n int) {
		for range steps {
			if w.m.logged.Add(loggedPerStep); w.mayRest(paceBytes) {
				n++
			}
		}
		return n
	}
	if n := rests(100, paceBytes/4); n != 100 {
		t.Errorf("%d rests in 100 steps while the log grows slowly", n)
	}
	if n := rests(100, paceBytes); n != 0 {
		t.Errorf("%d rests while the log grows as fast as the snapshot", n)
	}
	if n := rests(100, 0); n < 100-maxDebt/paceBytes {
		t.Errorf("%d rests in 100 steps after the burst", n)
	}
	if w.m.stop.Store(true); rests(1, 0) != 0 {
		t.Error("the snapshot rests while StopAll waits for it")
	}
}
