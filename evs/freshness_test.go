package evs_test

import (
	"context"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// startThree starts the processors 1 to 3, and waits until they are in one configuration.
func startThree(t *testing.T, c *evstest.Cluster, secret []byte) (ps []*evs.Processor) {
	for id := range evs.ProcessorID(3) {
		config := c.Config(id + 1)
		config.Expect.Count, config.Secret = 3, secret
		p, err := evs.New(config)
		must(t, err)
		t.Cleanup(func() { p.Close() })
		must(t, p.Start(t.Context()))
		ps = append(ps, p)
	}
	time.Sleep(2 * time.Second)
	return ps
}

func TestNewFailureTimeoutTakesEffect(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startThree(t, c, nil)
		mustFail(t, ps[0].SetFailureTimeout(time.Millisecond), "not within")
		before := ps[0].Configuration().ID
		set := func(timeout time.Duration) {
			for _, p := range ps {
				must(t, p.SetFailureTimeout(timeout))
				time.Sleep(time.Second)
			}
		}
		set(20 * time.Second)
		c.Pause(10*time.Second, 3)
		time.Sleep(15 * time.Second)
		set(60 * time.Millisecond)
		if now := ps[0].Configuration(); now.ID != before {
			t.Fatalf("after a pause within the timeout: %+v", now)
		}
		c.Crash(3)
		time.Sleep(200 * time.Millisecond)
		if now := ps[0].Configuration(); len(now.Members) != 2 {
			t.Errorf("after three timeouts: %+v", now)
		}
	})
}

// Processor 3 stands still, and is cut off when it runs again. From one failure timeout on, it never claims the quorum.
func TestStalledProcessorHasNoQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		p := startThree(t, c, nil)[2]
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		if q, _ := p.Quorum(); !q.Quorate || p.Stalled() {
			t.Fatalf("before the pause: %+v", q)
		}
		c.Pause(3*time.Second, 3)
		time.Sleep(evs.DefaultFailureTimeout + 25*time.Millisecond)
		c.Partition(3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if q, err := h.Quorum(ctx); err != context.DeadlineExceeded || !p.Stalled() {
			t.Errorf("during the pause: %+v, %v", q, err)
		}
		for range 3000 {
			if q, _ := p.Quorum(); q.Quorate {
				t.Fatalf("%+v", q)
			}
			time.Sleep(time.Millisecond)
		}
		if q, err := h.Quorum(t.Context()); q.Votes != 1 || err != nil {
			t.Errorf("after the pause: %+v, %v", q, err)
		}
	})
}

func TestStallOfAllEndsInTheSameConfiguration(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		p := startThree(t, c, nil)[0]
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		before, _ := p.Quorum()
		c.Pause(time.Second, 1, 2, 3)
		time.Sleep(time.Second / 2)
		if q, err := h.Quorum(t.Context()); q != before || err != nil {
			t.Errorf("got %+v, %v; want %+v", q, err, before)
		}
	})
}

// Processor 3 pauses for half of the failure timeout again and again. It stays quorate until it is cut off.
func TestCrawlingProcessorLosesTheQuorumInTime(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		const pause, cut = evs.DefaultFailureTimeout / 2, 10
		p := startThree(t, c, nil)[2]
		for i := range 30 {
			if i == cut {
				c.Partition(3)
			}
			c.Pause(pause, 3)
			time.Sleep(pause + time.Millisecond)
			if q, _ := p.Quorum(); i < cut && !q.Quorate || i > cut+2 && q.Quorate {
				t.Fatalf("after pause %d: %+v", i, q)
			}
		}
	})
}

// The last heartbeat of a member that rests can be an eighth of the failure timeout older than its last step. So its
// answers are stale that much sooner.
func TestRestingProcessorIsStalledSooner(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		const timeout = 8 * time.Second
		ps := startThree(t, c, nil)
		for _, p := range ps {
			must(t, p.SetFailureTimeout(timeout))
		}
		time.Sleep(2 * timeout)
		p := ps[2]
		must(t, p.SetFailureTimeout(timeout)) // makes it take a step, and does not end the rest
		time.Sleep(10 * time.Millisecond)
		c.Pause(2*timeout, 3)
		time.Sleep(timeout * 13 / 16)
		if q, _ := p.Quorum(); !q.Quorate || p.Stalled() {
			t.Errorf("after 13/16 of the timeout: %+v", q)
		}
		time.Sleep(timeout * 2 / 16)
		if q, _ := p.Quorum(); q.Quorate || !p.Stalled() {
			t.Errorf("after 15/16 of the timeout: %+v", q)
		}
	})
}

// A processor without other members sleeps for half of the default failure timeout. That must not count toward a stall.
func TestSleepOfALoneProcessorIsNoStall(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		const timeout = evs.DefaultFailureTimeout
		config := c.Config(1)
		config.FailureTimeout = timeout
		p, err := evs.New(config)
		must(t, err)
		defer p.Close()
		must(t, p.Start(t.Context()))
		for phase := time.Duration(0); phase < timeout/2; phase += 10 * time.Millisecond {
			time.Sleep(4*timeout + phase)
			c.Pause(2*timeout, 1)
			time.Sleep(timeout - time.Millisecond)
			if p.Stalled() {
				t.Errorf("phase %v: stalled before the timeout", phase)
			}
			time.Sleep(timeout * 3 / 4)
			if !p.Stalled() {
				t.Errorf("phase %v: not stalled after 7/4 of the timeout", phase)
			}
		}
	})
}
