package evs_test

import (
	"errors"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// startSimulated starts the processors 1 to n, and gives them time to come together.
func startSimulated(t *testing.T, c *evstest.Cluster, n int, limits evs.Limits) (ps []*evs.Processor) {
	for i := range n {
		config := c.Config(evs.ProcessorID(i + 1))
		config.Logger = quiet
		config.Limits = limits
		p, err := start(t.Context(), config)
		must(t, err)
		ps = append(ps, p)
	}
	time.Sleep(time.Second)
	return ps
}

func TestLeaveTellsWhetherTheClusterHasTheMessages(t *testing.T) {
	type ids = []evs.ProcessorID
	for name, k := range map[string]struct {
		members, messages int
		lost              ids
		since             time.Duration
		want              error
	}{
		"cut off":           {members: 3, messages: 10, lost: ids{2, 3}, want: evs.ErrUnconfirmed},
		"in the minority":   {members: 5, messages: 10, lost: ids{3, 4, 5}, want: evs.ErrUnconfirmed},
		"in one half":       {members: 4, messages: 1, lost: ids{3, 4}, want: evs.ErrUnconfirmed},
		"in the majority":   {members: 3, messages: 10, lost: ids{3}},
		"cut off, but idle": {members: 3, lost: ids{2, 3}},
		"alone for long":    {members: 3, messages: 10, lost: ids{2, 3}, since: time.Second},
	} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			p := startSimulated(t, c, k.members, evs.Limits{})[0]
			h := newHandle(t, p, testGroup)
			must(t, h.McastJoined(t.Context(), evs.Safe, []byte("confirmed")))
			collect(t, h, 1)
			c.Partition(k.lost...)
			time.Sleep(k.since)
			for range k.messages {
				must(t, h.McastJoined(t.Context(), evs.Safe, []byte("last")))
			}
			began := time.Now()
			if err := p.Leave(t.Context()); !errors.Is(err, k.want) || time.Since(began) > time.Second {
				t.Errorf("%s: %v after %v of simulated time, want %v", name, err, time.Since(began), k.want)
			}
			collect(t, h, k.messages)
		})
	}
}

func TestMembersThatLeaveTogetherAreNotLost(t *testing.T) {
	for _, gap := range []time.Duration{0, 200 * time.Microsecond, 3 * time.Millisecond} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			ps := startSimulated(t, c, 4, evs.Limits{})
			results := make(chan error, len(ps))
			for i, h := range handles(t, ps) {
				must(t, h.McastJoined(t.Context(), evs.Agreed, []byte("last")))
				go func() { results <- ps[i].Leave(t.Context()) }()
				time.Sleep(gap)
			}
			for range ps {
				must(t, <-results)
			}
		})
	}
}

// The handle receives only after Leave, when the history and the send queue are full.
func TestLoneProcessorDeliversItsQueueBeforeItLeaves(t *testing.T) {
	for _, size := range []int{1000, 60_000, 1 << 20} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			p := startSimulated(t, c, 1, evs.Limits{HistoryBytes: 8 << 20, WindowBytes: 256 << 10})[0]
			h := newHandle(t, p, testGroup)
			sent := 0
			for body := make([]byte, size); h.McastJoined(t.Context(), evs.Agreed, body) == nil; {
				sent++
			}
			must(t, p.Leave(t.Context()))
			collect(t, h, sent)
		})
	}
}
