package evs_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// A program makes changes only while its configuration is quorate. One processor of three is not enough.
func ExampleQuorum() {
	peers := []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:7641"), netip.MustParseAddrPort("127.0.0.1:7642")}
	p, h, _ := member(evs.Config{ID: 1, Expect: evs.Expected{IDs: []evs.ProcessorID{1, 2, 3}},
		Bind: peers[0], Peers: peers}, evs.GroupNamed("orders"))
	defer p.Close()
	for e, err := range h.Events(context.Background()) {
		if err != nil {
			log.Fatal(err)
		}
		if e.Kind == evs.Regular {
			fmt.Println("members:", e.Config.Members, "may change:", e.Config.Quorate)
			break
		}
	}
	// Output: members: [1] may change: false
}

// startExpecting starts a processor that expects ids.
func startExpecting(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, only bool, ids ...evs.ProcessorID) *evs.Processor {
	config := c.Config(id)
	config.Expect, config.OnlyExpected = evs.Expected{IDs: ids}, only
	p, err := evs.New(config)
	if err == nil {
		t.Cleanup(func() { p.Close() })
		err = p.Start(t.Context())
	}
	must(t, err)
	return p
}

func TestQuorumCountsExpectedMembers(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		var all []*evs.Processor
		for id := range evs.ProcessorID(3) {
			all = append(all, startExpecting(t, c, id+1, false, 1, 2, 3))
		}
		startExpecting(t, c, 4, false, 4)
		check := func(votes ...int) {
			t.Helper()
			time.Sleep(3 * time.Second)
			for i, p := range all {
				want := evs.Quorum{Config: p.Configuration().ID, Quorate: votes[i] >= 2, Votes: votes[i], Needed: 2, Total: 3}
				if got, err := p.Quorum(); got != want || err != nil {
					t.Errorf("processor %d: got %+v, %v; want %+v", i+1, got, err, want)
				}
			}
		}
		check(3, 3, 3)
		c.Partition(3, 4)
		check(2, 2, 1)
	})
}

// Handle.Quorum answers for the present, so only the events tell a late reader that it was alone.
func TestLateReaderKnowsTheQuorumOfEachEvent(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		var p *evs.Processor
		for id := range evs.ProcessorID(3) {
			p = startExpecting(t, c, id+1, false, 1, 2, 3)
		}
		time.Sleep(3 * time.Second)
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		c.Partition(3)
		time.Sleep(3 * time.Second)
		c.Heal()
		time.Sleep(3 * time.Second)
		events := make([]evs.Event, 64)
		n, err := h.Receive(t.Context(), events)
		must(t, err)
		var got []string
		for _, e := range events[:n] {
			if e.Config.Counted != (e.Kind == evs.Regular) || e.Config.Quorate && !e.Config.Counted {
				t.Errorf("%+v", e.Config)
			}
			if e.Kind == evs.Regular {
				got = append(got, fmt.Sprint(e.Config.Members, e.Config.Quorate))
			}
		}
		if want := []string{"[1 2 3] true", "[3] false", "[1 2 3] true"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// A lone processor without peers forms its configuration in its first step.
func TestFirstEventCountsWhatWasExpectedBeforeStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, err := evs.New(withNetwork(t, evs.Config{ID: 1, Expect: evs.Expected{Count: 1}}))
		must(t, err)
		defer p.Close()
		h, err := p.Handle(evs.HandleOptions{})
		must(t, err)
		must(t, p.SetExpected(evs.Expected{Count: 3}))
		must(t, p.Start(t.Context()))
		events := make([]evs.Event, 1)
		_, err = h.Receive(t.Context(), events)
		must(t, err)
		if c := events[0].Config; !c.Counted || c.Quorate {
			t.Errorf("%+v", c)
		}
	})
}

func TestQuorumInServe(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := evs.Config{ID: 1, FailureTimeout: failureTimeout(t, time.Minute)} // a stalled processor is not quorate
		p, h, _ := member(withNetwork(t, c), evs.GroupNamed("g"))
		defer p.Close()
		if _, err := h.Quorum(t.Context()); err == nil {
			t.Error("there is a quorum although nothing is expected")
		}
		p.SetExpected(evs.Expected{Count: 1})
		var q evs.Quorum
		err := h.Serve(t.Context(), func([]evs.Event) error {
			q, _ = h.Quorum(t.Context())
			return context.Canceled
		})
		if !q.Quorate {
			t.Errorf("got %+v, %v", q, err)
		}
		h.Close()
		if _, err := h.Quorum(t.Context()); err == nil {
			t.Error("a closed handle has a quorum")
		}
	})
}

// The representative, which has the lowest ID, is removed like any other member.
func TestOnlyExpectedExcludesAndAdmits(t *testing.T) {
	ids := []evs.ProcessorID{1, 2, 3}
	for _, removed := range []evs.ProcessorID{1, 3} {
		simulate(t, func(t *testing.T, c *evstest.Cluster) {
			all := map[evs.ProcessorID]*evs.Processor{}
			for _, id := range ids {
				all[id] = startExpecting(t, c, id, true, ids...)
			}
			rest := slices.DeleteFunc(slices.Clone(ids), func(id evs.ProcessorID) bool { return id == removed })
			for _, list := range [][]evs.ProcessorID{ids, rest, ids} {
				for _, id := range rest {
					must(t, all[id].SetExpected(evs.Expected{IDs: list}))
				}
				time.Sleep(2 * time.Second)
				settled := all[2].Configuration()
				time.Sleep(3 * time.Second)
				if now := all[2].Configuration(); now.ID != settled.ID || fmt.Sprint(now.Members) != fmt.Sprint(list) {
					t.Fatalf("with the list %v: %+v, and later %+v", list, settled, now)
				}
				if q, _ := all[removed].Quorum(); q.Quorate != (len(list) == 3) {
					t.Errorf("with the list %v, processor %d has %+v", list, removed, q)
				}
			}
		})
	}
}

func TestProcessorWithoutAVoteLogsWhy(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var log logLines
		config := c.Config(4)
		config.Logger = slog.New(&log)
		config.Expect.Count = 3
		p, err := evs.New(config)
		must(t, err)
		must(t, p.SetExpected(evs.Expected{Count: 4}))
		must(t, p.SetExpected(evs.Expected{Count: 2}))
		must(t, p.Close())
		if lines := log.with("processor 4 has no vote"); len(lines) != 2 {
			t.Errorf("the log has %q, want a line for each number below 4", lines)
		}
	})
}
