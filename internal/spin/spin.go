// Package spin keeps goroutines that spin from starving the other goroutines of the program.
//
// A goroutine that spins occupies a P, the runtime's permission to run Go code. While another P is
// free, that does no harm, and to yield would only wake a thread. If spinners occupy all Ps, the runtime
// runs other goroutines only when it preempts a spinner, every 10 ms. So spinners count themselves, and
// yield if they leave no P or no CPU free.
package spin

import (
	"runtime"
	"sync"
	"time"
)

const (
	// censusInterval is how often spinners count themselves. Spinners that share a P and do not yield yet
	// run for 10 ms each, and a few of them must fit into the interval.
	censusInterval = 50 * time.Millisecond
	// parkInterval is how often a spinner that leaves no P free lets the runtime poll the network, which
	// takes a few µs. shortParkInterval applies instead if Spinner.Serves is set and yields are cheap.
	parkInterval      = 250 * time.Microsecond
	shortParkInterval = parkInterval / 5
	// yieldSpacing limits the share of a spinner's time that the scheduler takes to 1/yieldSpacing. A
	// yield takes 0.1 µs, but 10 µs if the goroutine is locked to its thread.
	yieldSpacing = 8
)

var start = time.Now()

// census counts the spinners of the program.
var census struct {
	sync.Mutex
	period            time.Duration // start of the current interval in which spinning goroutines are counted, as time since the program started
	present, previous int           // numbers of spinning goroutines counted in the current censusInterval, and in the one before
}

// count adds a spinner to the period, and returns the number of spinners.
func count(period time.Duration) int {
	c := &census
	c.Lock()
	defer c.Unlock()
	if period > c.period {
		if period-c.period > censusInterval {
			c.present = 0
		}
		c.period, c.present, c.previous = period, 0, c.present
	}
	c.present++
	return max(c.present, c.previous)
}

// Spinner is the state of one goroutine that spins. The zero value is ready for use.
type Spinner struct {
	// Serves is set if the spinner works for other goroutines, so that their delay matters as much as its own.
	Serves bool
	// Warn, unless it is nil, is given to CheckQuota at the first Yield.
	Warn func(message string, args ...any)

	nextCensus, nextYield, nextPark time.Duration // times since program start at which to count spinning goroutines, to yield, and to park in the netpoller

	needsP   bool          // whether spinning goroutines occupy all Ps (GOMAXPROCS), so that they must yield to other goroutines
	needsCPU bool          // whether spinning goroutines occupy all CPUs while GOMAXPROCS is higher, so that they must yield to other threads
	spacing  time.Duration // least time between two calls of runtime.Gosched by the spinning goroutine
	parker   parker
}

// Close releases the descriptor that Yield may have opened. Any goroutine may call it, also during Yield.
func (s *Spinner) Close() { s.parker.close() }

// Yield lets other goroutines run if they cannot otherwise. Call it whenever a turn of the spinning
// loop has found nothing to do. Usually it only reads the clock.
func (s *Spinner) Yield() {
	now := time.Since(start)
	if now >= s.nextCensus {
		if s.nextCensus == 0 && s.Warn != nil {
			CheckQuota(s.Warn)
		}
		period := now.Truncate(censusInterval)
		spinners, ps, cpus := count(period), runtime.GOMAXPROCS(0), runtime.NumCPU()
		s.needsP, s.needsCPU = spinners >= ps, spinners >= cpus && ps > cpus
		s.nextCensus, s.spacing = period+censusInterval, parkInterval
	}
	if s.needsCPU {
		yieldCPU()
	}
	switch {
	case !s.needsP:
	case now >= s.nextPark:
		// All spinners park at the same time: the runtime polls only if no goroutine is runnable.
		interval := parkInterval
		if s.Serves && s.spacing < shortParkInterval {
			interval = shortParkInterval
		}
		s.nextPark = now.Truncate(interval) + interval
		s.parker.park()
	case now >= s.nextYield:
		runtime.Gosched()
		end := time.Since(start)
		s.spacing = min(s.spacing, yieldSpacing*(end-now)) // the shortest yield shows the scheduler's own cost
		s.nextYield = end + s.spacing
	}
}
