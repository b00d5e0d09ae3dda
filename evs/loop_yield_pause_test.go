package evs

import (
	"testing"
	"time"
)

func TestYieldsPauseOnlyWhileAGoroutineComputes(t *testing.T) {
	const ms = time.Millisecond
	var p yieldPause
	var now int64
	for i, y := range []struct{ took, pause time.Duration }{
		{took: 1 * ms},
		{took: 50 * ms}, // The kernel has preempted the process once.
		{took: 1 * ms},
		{took: 10 * ms},
		{took: 10 * ms, pause: 200 * ms},
		{took: 20 * ms, pause: 400 * ms},
		{took: time.Hour, pause: time.Second},
		{took: 1 * ms},
	} {
		p.note(now, now+int64(y.took))
		now += int64(y.took + y.pause)
		if !p.isDue(now) || y.pause > 0 && p.isDue(now-1) {
			t.Errorf("yield %d: the pause differs from %v by %v", i, y.pause, time.Duration(p.until-now))
		}
	}
}
