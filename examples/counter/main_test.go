package main

import (
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

func TestCounters(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one, two, three := open(t, c.Handle(1)), open(t, c.Handle(2)), open(t, c.Handle(3))
		one.Do(t.Context(), []byte("apples"))
		c.Partition(1, 2) // 3 is alone
		two.Do(t.Context(), []byte("apples"))
		c.Heal()
		c.Crash(1)
		if count, err := three.Do(t.Context(), []byte("apples")); string(count) != "3" {
			t.Errorf("the third apple has number %s: %v", count, err)
		}
	})
}

func open(t *testing.T, h *evs.Handle) *replica.Replica {
	r, err := replica.Open(t.Context(), h, counters{}, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}
