package evs_test

import (
	"fmt"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The stamps of processor 1 reach the newcomer at 3 later than the reply of 2, or only through a recovery.
func TestNewcomerGetsTheReplyToItsRequest(t *testing.T) {
	for name, disturb := range map[string]func(*evstest.Cluster){
		"late stamps":                           func(c *evstest.Cluster) { c.DisturbLink(1, 3, evstest.Faults{Delay: 5 * time.Millisecond}) },
		"loss":                                  func(c *evstest.Cluster) { c.Disturb(evstest.Faults{Loss: 10, Jitter: time.Millisecond}) },
		"the sequencer is lost before the join": func(c *evstest.Cluster) { c.Partition(1) },
		"the sequencer is lost during the join": func(c *evstest.Cluster) {
			c.DisturbLink(1, 3, evstest.Faults{Loss: 100})
			c.DisturbLink(3, 2, evstest.Faults{Delay: 40 * time.Millisecond}) // 3 gets no repair from 2 in time.
		},
	} {
		for _, g := range []evs.Guarantee{evs.Unordered, evs.FIFO} {
			t.Run(fmt.Sprint(name, "/", g), func(t *testing.T) {
				evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
					ps := startSimulated(t, c, 3, evs.Limits{})
					server := newHandle(t, ps[1], testGroup)
					newcomer := openAt(t, ps[2], evs.HandleOptions{GroupChanges: true})
					time.Sleep(100 * time.Millisecond)
					disturb(c)
					must(t, newcomer.Join(t.Context(), testGroup))
					must(t, newcomer.McastJoined(t.Context(), evs.FIFO, []byte("request")))
					collect(t, server, 1)
					must(t, server.McastJoined(t.Context(), g, []byte("reply")))
					must(t, server.McastJoined(t.Context(), evs.Agreed, []byte("end")))
					if name == "the sequencer is lost during the join" {
						c.Partition(1)
					}
					if got := collect(t, newcomer, 2); got[0].payload != "reply" && got[1].payload != "reply" {
						t.Errorf("the newcomer has got %v", got)
					}
				})
			})
		}
	}
}

func TestNewcomerGetsItsOwnUnorderedMessage(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		for i, p := range open(t, configs(t, 2, multicast)) {
			h := openAt(t, p, evs.HandleOptions{GroupChanges: true})
			must(t, h.Join(t.Context(), evs.Group{'a', byte(i)}))
			must(t, h.McastJoined(t.Context(), evs.Unordered, []byte("first")))
			must(t, h.McastJoined(t.Context(), evs.Agreed, []byte("second")))
			if got := collect(t, h, 1); got[0].payload != "first" {
				t.Errorf("the newcomer has got %v", got)
			}
		}
	})
}

func TestFIFODoesNotWaitForFinishedOrPlainJoins(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startSimulated(t, c, 3, evs.Limits{})
		h := openAt(t, ps[2], evs.HandleOptions{GroupChanges: true})
		must(t, h.Join(t.Context(), testGroup))
		time.Sleep(10 * time.Millisecond)
		c.Partition(1)
		newHandle(t, ps[2], testGroup)
		began := time.Now()
		must(t, newHandle(t, ps[1]).McastGroups(t.Context(), evs.FIFO, []evs.Group{testGroup}, nil))
		collect(t, h, 1)
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("without a sequencer, the message took %v of simulated time", took)
		}
	})
}
