package evs_test

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// TestIdleReaderHoldsUpNobody: a program has received one message with Events, and waits for the next one. Meanwhile more
// than the history goes to another group.
func TestIdleReaderHoldsUpNobody(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		go drain(c.Handle(1, news))
		sender := c.Handle(2)
		send := func(to evs.Group, messages int) {
			time.Sleep(time.Second)
			start := time.Now()
			for range messages {
				if err := sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{to}, make([]byte, 1000)); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(start); took > time.Second {
				t.Errorf("the sender waited for %v", took)
			}
		}
		send(news, 1)
		send(evs.GroupNamed("other"), 8000)
	})
}
