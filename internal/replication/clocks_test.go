package replication

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// Stamp returns the time that a batch would get now, or 0.
func (c *Core) Stamp() int64 { return c.clocks.stamp() }

// clockWorld simulates only the clocks of three voters, so that days pass in seconds. Hellos take up to 50 ms, and so
// do commands, of which each step has one at a random voter.
type clockWorld struct {
	cores  [3]*Core
	skew   [3]time.Duration // of the wall clocks
	speed  [3]float64       // of the monotonic clocks
	now    time.Duration
	agreed int64
	random *rand.Rand
}

const (
	clockStep  = 50 * time.Millisecond
	clockStart = 1e18
)

func newClockWorld(c Config, skew time.Duration) *clockWorld {
	w := &clockWorld{skew: [3]time.Duration{skew, skew}, speed: [3]float64{1, 1, 1}, random: rand.New(rand.NewPCG(1, 2))}
	for i := range w.cores {
		c.Self, c.Founders = uint32(i+1), []uint32{1, 2, 3}
		c.Wall = func() int64 { return clockStart + int64(w.now+w.skew[i]) }
		w.cores[i] = New(0, c)
	}
	w.pass(2 * time.Second)
	return w
}

func (w *clockWorld) step() {
	w.now += clockStep
	for i, c := range w.cores {
		c.now += int64(w.speed[i] * float64(clockStep))
		c.ledger.progress.Time = w.agreed
	}
	if i := int(w.now / clockStep % 4); i < len(w.cores) {
		wall := w.cores[i].clocks.read()
		for k, c := range w.cores {
			if k != i {
				c.clocks.onHello(uint32(i+1), 0, wall-w.random.Int64N(int64(clockStep)))
			}
		}
	}
	for _, c := range w.cores {
		c.clocks.advance()
	}
	w.agreed = max(w.agreed, w.cores[w.random.IntN(3)].clocks.stamp())
}

// until takes steps until done or for a limit, and returns how long that was.
func (w *clockWorld) until(limit time.Duration, done func() bool) time.Duration {
	began := w.now
	for w.now-began < limit && !done() {
		w.step()
	}
	return (w.now - began).Round(100 * time.Millisecond)
}

func (w *clockWorld) pass(d time.Duration) { w.until(d, func() bool { return false }) }

// ahead returns how far the agreed time is ahead of the true time.
func (w *clockWorld) ahead() time.Duration { return time.Duration(w.agreed-clockStart) - w.now }

// recovery lets the agreed time be ahead, and returns how long a timer of 30 s takes then, and how long the lead lasts.
func recovery(c Config, lead time.Duration, speed float64) (timer, lasts time.Duration) {
	w := newClockWorld(c, lead)
	w.skew, w.speed[2] = [3]time.Duration{}, speed
	w.pass(2 * time.Second)
	due := w.agreed + 30e9
	timer = w.until(time.Hour, func() bool { return w.agreed >= due })
	return timer, 2*time.Second + timer + w.until(200*lead, func() bool { return w.ahead() < time.Second })
}

func TestLeadEndsDespiteJitterAndAFastMonotonicClock(t *testing.T) {
	for _, speed := range []float64{0.5, 1, 1.2, 2, 4} {
		timer, lasts := recovery(Config{}, time.Minute, speed)
		if timer < 32*time.Second || timer > 35*time.Second || lasts < 9*time.Minute || lasts > 11*time.Minute {
			t.Errorf("with one monotonic clock at %v times the speed, a timer of 30 s takes %v, and a lead of a minute lasts %v", speed, timer, lasts)
		}
	}
}

// TestClockConstants logs, with -v, what other values of the constants in clocks.go would do.
func TestClockConstants(t *testing.T) {
	testenv.Long(t)
	for _, slowdown := range []int64{2, 4, 10, 100} {
		timer, lasts := recovery(Config{Slowdown: slowdown}, 10*time.Minute, 1)
		t.Logf("loses 1 in %d: a timer of 30 s takes %v, and a lead of 10 min lasts %v", slowdown, timer, lasts)
		if want := 10 * time.Minute * time.Duration(slowdown); lasts < want*9/10 || lasts > want*11/10 {
			t.Errorf("the lead should last about %v", want)
		}
	}
	for _, delay := range []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute, 30 * time.Minute} {
		c, text := Config{JumpDelay: int64(delay)}, ""
		for _, wrong := range []time.Duration{2 * time.Second, 64 * time.Second, 256 * time.Second, 1024 * time.Second} {
			w := newClockWorld(c, 0)
			w.skew = [3]time.Duration{24 * time.Hour, 24 * time.Hour}
			w.pass(wrong)
			w.skew = [3]time.Duration{}
			w.pass(time.Second)
			if text += fmt.Sprintf(" %v after %v;", w.ahead().Round(time.Hour), wrong); (w.ahead() > time.Second) != (wrong > delay) {
				t.Errorf("with a delay of %v, clocks that are wrong for %v leave the time %v ahead", delay, wrong, w.ahead())
			}
		}
		w := newClockWorld(c, 0)
		w.now += time.Hour // all hosts were suspended, so their monotonic clocks have stood still
		t.Logf("delay %v: the lead is%s a right jump counts after %v", delay, text, w.until(time.Hour, func() bool { return w.ahead() > -time.Second }))
	}
}
