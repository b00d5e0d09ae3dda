package evs

import (
	"runtime"
	"time"
)

// yieldSoleThread lets the other goroutines run if they have no other thread. The loop does not sleep between the
// limited steps of a flood, so readers would wait until the runtime preempts it.
func (l *loop) yieldSoleThread() {
	if runtime.GOMAXPROCS(0) > 1 {
		return
	}
	if began := l.clock.now(); l.yields.isDue(began) {
		runtime.Gosched()
		l.yields.note(began, l.clock.now())
	}
}

const (
	// longYield is half of the runtime's time slice. A reader returns the thread much sooner.
	longYield = int64(5 * time.Millisecond)
	// yieldPauseFactor keeps long yields to about a twentieth of the time.
	yieldPauseFactor = 20
	// maxYieldPause keeps a process that was stopped from going without yields for minutes.
	maxYieldPause = int64(time.Second)
)

// yieldPause suspends the yields while another goroutine computes. Such a goroutine keeps the thread for a whole time slice,
// so frequent yields would starve a flood. The pause begins after two long yields in a row, because a single one may only
// mean that the kernel has preempted the process.
type yieldPause struct {
	until   int64 // time (ns) before which the loop does not yield
	wasLong bool  // whether the last yield took more than longYield
}

func (p *yieldPause) isDue(now int64) bool { return now >= p.until }

// note records when a yield has begun and ended.
func (p *yieldPause) note(began, ended int64) {
	took := ended - began
	isLong := took > longYield
	if isLong && p.wasLong {
		p.until = ended + min(yieldPauseFactor*took, maxYieldPause)
	}
	p.wasLong = isLong
}
