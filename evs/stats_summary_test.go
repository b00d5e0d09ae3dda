package evs_test

import (
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
	"stampede/internal/testkit/rig"
)

func TestSummary(t *testing.T) {
	gone := evs.OtherProcessor{ID: 3, Expected: true, LastHeard: time.Now().Add(-12500 * time.Millisecond), Address: netip.MustParseAddrPort("10.0.0.3:5501")}
	for want, s := range map[string]evs.Stats{
		"1 member":              {Present: 1},
		"4 members":             {Present: 4},
		"4 members, 3 expected": {Present: 4, Expected: 3},
		"3 of 3 members":        {Present: 3, Expected: 3},
		"2 of 2 members; expect does not list processors 3 and 4":        {Present: 2, Expected: 2, Others: []evs.OtherProcessor{{ID: 2, Present: true, Expected: true}, {ID: 3, Present: true}, {ID: 4, Present: true}}},
		"2 of 3 members, missing 3 (last heard 12 s ago, from 10.0.0.3)": {Present: 2, Expected: 3, Others: []evs.OtherProcessor{gone}},
	} {
		if got := s.Summary(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestMembersInTheLog: the log warns of missing and lost processors, and not of those that leave.
func TestMembersInTheLog(t *testing.T) {
	hasOwnNetwork(t)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		cs := []evs.Config{c.Config(1), c.Config(2), c.Config(3)}
		var log logLines
		for i := range cs {
			cs[i].Expect.IDs, cs[i].FailureTimeout = []evs.ProcessorID{1, 2, 3}, 5*time.Second
		}
		cs[0].Logger = slog.New(&log)
		open(t, cs[:1])
		log.await(t, "WARN processors are missing status=1 of 3 members, missing 2 (never heard), 3 (never heard) advice=start processors 2 and 3")
		others := open(t, cs[1:])
		log.await(t, "INFO no processor is missing now status=3 of 3 members")
		must(t, others[0].Leave(testContext(t)))
		log.await(t, "left=[2]")
		if lost := log.with("WARN configuration"); len(lost) > 0 {
			t.Errorf("%q, but nobody was lost", lost)
		}
		friend.Of(others[1]).Abort()
		log.await(t, "left=[3]")
		log.await(t, "WARN configuration")
	})
}

// The advice follows what arrives: here the datagrams of a cluster with another name.
func TestAdviceNamesRefusals(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cs := configs(t, 2, multicast)
		for i := range cs {
			cs[i].Cluster += fmt.Sprint(i)
			cs[i].Expect, cs[i].StartTogether = evs.Expected{}, false
		}
		p := open(t, cs[:1])[0]
		open(t, cs[1:]) // the configuration of the first one does not change
		awaitAdvice(t, p, "another name")
	})
}

// TestSetExpected: a cluster that waits for a processor which will not come begins without it. Later
// it gets another one.
func TestSetExpected(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, err := evs.New(withNetwork(t, configs(t, 2, unicast)[0]))
		must(t, err)
		defer p.Close()
		started := make(chan error, 1)
		go func() { started <- p.Start(testContext(t)) }()
		must(t, p.SetExpected(evs.Expected{IDs: []evs.ProcessorID{1}}))
		must(t, <-started)
		says := func(want string) {
			t.Helper()
			rig.Until(t, "the summary is "+want, func() bool { s := p.Stats(); return s.Summary() == want })
		}
		says("1 of 1 members")
		must(t, p.SetExpected(evs.Expected{IDs: []evs.ProcessorID{1, 7}}))
		says("1 of 2 members, missing 7 (never heard)")
		mustFail(t, p.SetExpected(evs.Expected{IDs: []evs.ProcessorID{7}}), "this processor, 1, is missing")
		says("1 of 2 members, missing 7 (never heard)")
	})
}
