package evstest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// TestChaos lets counters go through all faults, and checks that they agree afterwards, and have lost
// nothing.
func TestChaos(t *testing.T) {
	testenv.OnRequest(t)
	runs := 20
	if testing.Short() {
		runs = 3
	}
	for range runs {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			counters := map[evs.ProcessorID]*counter{}
			for id := range evs.ProcessorID(4) {
				counters[id+1] = newCounter(c.Handle(id+1, group))
			}
			for id := range evs.ProcessorID(3) {
				one := counters[id+1]
				go func() {
					for range 50 {
						one.add(1)
						time.Sleep(100 * time.Millisecond)
					}
				}()
			}
			c.Chaos(2 * time.Second)
			c.Crash(4) // it adds nothing, so nothing can be lost
			c.Chaos(time.Second)
			counters[4] = newCounter(c.Handle(4, group))
			c.Chaos(3 * time.Second)
			time.Sleep(2 * time.Second)
			for id, one := range counters {
				if one.value() != 150 {
					t.Errorf("processor %d has counted to %d, not to 150", id, one.value())
				}
			}
		})
	}
}

// members returns the members of the newest configuration that a handle has received an event of.
func members(t *testing.T, h *evs.Handle) (ids []evs.ProcessorID) {
	t.Helper()
	buf := make([]evs.Event, 16)
	for {
		n, err := h.TryReceive(buf)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range buf[:n] {
			if e.Kind == evs.Regular {
				ids = nil
				for _, m := range e.Config.Members {
					ids = append(ids, m.ID)
				}
			}
		}
		if n == 0 {
			return ids
		}
	}
}

// TestFaults makes one fault at a time, and looks at who is in a configuration with whom a second later.
func TestFaults(t *testing.T) {
	for _, test := range []struct {
		what      string
		fault     func(c *evstest.Cluster)
		one, four string // the members
	}{
		{"none", func(c *evstest.Cluster) {}, "[1 2 3 4]", "[1 2 3 4]"},
		{"partition", func(c *evstest.Cluster) { c.Partition(1, 2) }, "[1 2]", "[3 4]"},
		{"another partition", func(c *evstest.Cluster) { c.Partition(1, 2); c.Partition(3) }, "[1 2 4]", "[1 2 4]"},
		{"crash", func(c *evstest.Cluster) { c.Crash(2, 3) }, "[1 4]", "[1 4]"},
		{"long pause", func(c *evstest.Cluster) { c.Pause(time.Minute, 3) }, "[1 2 4]", "[1 2 4]"},
		{"short pause", func(c *evstest.Cluster) { c.Pause(200*time.Millisecond, 3) }, "[1 2 3 4]", "[1 2 3 4]"},
		{"all is lost", func(c *evstest.Cluster) { c.Disturb(evstest.Faults{Loss: 100}) }, "[1]", "[4]"},
		{"a third is lost", func(c *evstest.Cluster) { c.Disturb(evstest.Faults{Loss: 33}) }, "[1 2 3 4]", "[1 2 3 4]"},
		{"4 hears nobody", func(c *evstest.Cluster) {
			for id := range evs.ProcessorID(3) {
				c.DisturbLink(id+1, 4, evstest.Faults{Loss: 100})
			}
		}, "[1 2 3]", "[4]"},
		{"healed", func(c *evstest.Cluster) { c.Partition(1, 2); c.Disturb(evstest.Faults{Loss: 100}); c.Heal() }, "[1 2 3 4]", "[1 2 3 4]"},
	} {
		t.Run(test.what, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				var hs []*evs.Handle
				for id := range evs.ProcessorID(4) {
					hs = append(hs, c.Handle(id+1))
				}
				test.fault(c)
				time.Sleep(time.Second)
				if one, four := fmt.Sprint(members(t, hs[0])), fmt.Sprint(members(t, hs[3])); one != test.one || four != test.four {
					t.Errorf("1 is with %s and 4 with %s, not with %s and %s", one, four, test.one, test.four)
				}
			})
		})
	}
}

func TestDelay(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, two := c.Handle(1, group), c.Handle(2, group)
		members(t, two)
		measure := func() time.Duration {
			begin := time.Now()
			if err := one.McastJoined(t.Context(), evs.Agreed, []byte("hello")); err != nil {
				t.Fatal(err)
			}
			for e, err := range two.Events(t.Context()) {
				if err != nil {
					t.Fatal(err)
				}
				if e.Kind == evs.Deliver {
					return time.Since(begin)
				}
			}
			return 0
		}
		if d := measure(); d > time.Millisecond {
			t.Errorf("a good network needs %v", d)
		}
		c.DisturbLink(1, 2, evstest.Faults{Delay: 20 * time.Millisecond})
		if d := measure(); d < 20*time.Millisecond || d > 100*time.Millisecond {
			t.Errorf("a network with a delay of 20 ms needs %v", d)
		}
	})
}

// TestCrashEndsHandles: a program learns from its handle that its processor has crashed, and ends. Then
// it starts again as another incarnation.
func TestCrashEndsHandles(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var lives []evs.Member
		ended := 0
		program := func(config evs.Config) {
			p, err := evs.New(config)
			if err != nil {
				t.Error(err)
				return
			}
			h, err := p.Handle(evs.HandleOptions{})
			if err != nil {
				t.Error(err)
				return
			}
			if err := p.Start(t.Context()); err != nil {
				t.Error(err)
				return
			}
			lives = append(lives, p.Self())
			for _, err := range h.Events(t.Context()) {
				if errors.Is(err, evs.ErrClosed) {
					ended++
				}
			}
		}
		for life := 1; life <= 3; life++ {
			go program(c.Config(7))
			time.Sleep(time.Second)
			c.Crash(7)
			if len(lives) != life || ended != life {
				t.Fatalf("after crash %d, %d programs have run, and %d have ended", life, len(lives), ended)
			}
		}
		if len(slices.Compact(lives)) != 3 {
			t.Errorf("two incarnations are the same: %v", lives)
		}
	})
}
