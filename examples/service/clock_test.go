package service

import (
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The clock of one of three hosts is wrong from the start, and that of another one jumps later. All agree on the right time.
func TestClock(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var ahead [4]atomic.Int64
		ahead[3].Store(int64(time.Hour))
		clocks := startClocks(t, c, func(id int) time.Duration { return time.Duration(ahead[id].Load()) })
		check := func(when string) {
			t.Helper()
			for id := 1; id <= 3; id++ {
				if d := time.Since(clocks[id].Now()); d < -time.Second || d > time.Second {
					t.Errorf("%s, the clock at processor %d is %v behind", when, id, d)
				}
			}
		}
		check("at first")
		ahead[3].Store(0)
		ahead[1].Store(int64(time.Hour))
		check("right after a jump")
		time.Sleep(5 * time.Second)
		check("after a jump")
		ahead[1].Store(-int64(time.Hour))
		time.Sleep(5 * time.Second)
		check("after a jump back")
		c.Partition(2)
		time.Sleep(5 * time.Second)
		if d := time.Since(clocks[3].Now()); d < -time.Second {
			t.Errorf("of two clocks, the one that is ahead counts: %v", d)
		}
		ahead[2].Store(int64(time.Hour))
		time.Sleep(5 * time.Second)
		if d := time.Since(clocks[2].Now()); d < -time.Second || d > time.Second {
			t.Errorf("at a processor that is alone, the clock is %v behind", d)
		}
	})
}

// startClocks runs a clock at each of three processors. ahead says by how much each host's own clock is wrong.
func startClocks(t *testing.T, c *evstest.Cluster, ahead func(id int) time.Duration) (clocks *[4]Clock) {
	clocks = new([4]Clock)
	for id := 1; id <= 3; id++ {
		clocks[id].Wall = func() time.Time { return time.Now().Add(ahead(id)) }
		clocks[id].start()
		go clocks[id].run(t.Context(), c.Handle(evs.ProcessorID(id)), "x")
	}
	time.Sleep(2 * time.Second)
	return clocks
}

// A clock that fell behind would give keys deadlines that come early once it catches up.
func TestLateReportsDoNotSetTheClockBack(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		clocks := startClocks(t, c, func(int) time.Duration { return 0 })
		c.Disturb(evstest.Faults{Delay: 100 * time.Millisecond})
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			for id := 1; id <= 3; id++ {
				if d := time.Since(clocks[id].Now()); d < 0 || d > 20*time.Millisecond {
					t.Fatalf("the clock at processor %d is %v behind", id, d)
				}
			}
		}
	})
}

// What the others no longer tell must not pass for a delay, or one wrong clock would prevail at its own host.
func TestOwnClockDoesNotOutvoteTheOthers(t *testing.T) {
	for name, ahead := range map[string]func(id int, age time.Duration) time.Duration{
		"the others are corrected": func(id int, age time.Duration) time.Duration {
			if id == 1 || age < 5*time.Second {
				return 10 * time.Second
			}
			return 0
		},
		"it runs fast": func(id int, age time.Duration) time.Duration { // Its monotonic clock does, too, so the others seem slow.
			if id == 1 {
				return 0
			}
			return -age / 2000
		},
	} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				began := time.Now()
				clocks := startClocks(t, c, func(id int) time.Duration { return ahead(id, time.Since(began)) })
				time.Sleep(20 * time.Second)
				if d := clocks[1].Now().Sub(clocks[2].Wall()); d.Abs() > 3*time.Millisecond {
					t.Errorf("the clock at processor 1 is %v ahead of the others", d)
				}
			})
		})
	}
}

// A replica that has been alone since its start does not trust the clock of its host, unless it is the only voter.
func TestClockOfAReplicaThatIsCutOff(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		handles := [3]*evs.Handle{1: c.Handle(1), 2: c.Handle(2)}
		c.Partition(1)
		time.Sleep(5 * time.Second)
		var only atomic.Bool
		clocks := [3]Clock{1: {Wall: func() time.Time { return time.Now().Add(time.Hour) }, only: only.Load}}
		for id := 1; id <= 2; id++ {
			clocks[id].start()
			go clocks[id].run(t.Context(), handles[id], "x")
		}
		time.Sleep(3 * time.Second)
		if now := clocks[1].Now(); !now.IsZero() {
			t.Errorf("alone, it has the time %v", now)
		}
		only.Store(true)
		if clocks[1].Now().IsZero() {
			t.Error("the only voter has no time")
		}
		only.Store(false)
		c.Heal()
		time.Sleep(5 * time.Second)
		if d := time.Since(clocks[1].Now()); d < -time.Second || d > time.Second {
			t.Errorf("with another one, the clock is %v behind", d)
		}
	})
}

// Without others, the clock is that of the host.
func TestClockAlone(t *testing.T) {
	var c Clock
	if d := time.Since(c.Now()); d < 0 || d > time.Hour {
		t.Errorf("it is %v behind", d)
	}
}
