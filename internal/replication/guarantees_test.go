package replication

import "testing"

// Daemons of Stampede 0.11.0 and older apply raise-guarantees to the messages of replicas, too.
func TestAcknowledgementCountsWithStrongerGuarantee(t *testing.T) {
	c := phases()[3]
	m := durable{position: c.ledger.log.last()}
	c.Deliver(0, 2, true, m.append(c.out.head(durableMessage)))
	if _, counted := c.epoch.durables[2]; !counted || c.dropped > 0 {
		t.Errorf("the Durable was counted: %v; %d messages were dropped", counted, c.dropped)
	}
}
