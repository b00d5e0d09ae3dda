package replica_test

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// Each datagram wakes all replicas. A command needs at most five: itself, its stamp, and a Durable of each replica. A read
// needs three: the question and two answers. The stamps of UNORDERED messages need no datagrams of their own.
func TestDatagramsOfALoneCaller(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var processors []*evs.Processor
		replicas := map[evs.ProcessorID]*replica.Replica{}
		for id := evs.ProcessorID(1); id <= 3; id++ {
			cfg := c.Config(id)
			cfg.Protocol.MoveSequencer = evs.SwitchOff
			p, err := evs.New(cfg)
			testenv.Must(t, err)
			defer p.Close()
			h, err := p.Handle(evs.HandleOptions{})
			testenv.Must(t, err)
			testenv.Must(t, p.Start(t.Context()))
			replicas[id], err = replica.Open(t.Context(), h, counters{}, replica.Options{Name: "counters", InMemory: true, Voters: ids{1, 2, 3}})
			testenv.Must(t, err)
			defer replicas[id].Close()
			processors = append(processors, p)
		}
		c.Disturb(evstest.Faults{Delay: 200 * time.Microsecond})
		c.DisturbLink(3, 1, evstest.Faults{Delay: 300 * time.Microsecond}) // Otherwise one stamp would serve two answers.
		time.Sleep(3 * time.Second)

		count := func(call func() error) float64 {
			const calls = 1000
			before := sentDatagrams(processors)
			for range calls {
				testenv.Must(t, call())
			}
			return float64(sentDatagrams(processors)-before) / calls
		}
		for id, r := range replicas {
			command := count(func() error {
				_, err := r.Do(t.Context(), []byte("a"))
				return err
			})
			read := count(func() error { return r.Read(t.Context(), func() {}) })
			if min(command, read) < 1 {
				t.Fatal("the metrics do not count the datagrams")
			}
			if command > 5.3 || read > 3.3 {
				t.Errorf("at replica %d, a command takes %.1f datagrams, and a read %.1f", id, command, read)
			}
		}
	})
}

func sentDatagrams(processors []*evs.Processor) (sum uint64) {
	for _, p := range processors {
		for _, m := range p.Metrics() {
			if m.Name == "order_sent" || m.Name == "order_sent_acks" {
				sum += m.Value
			}
		}
	}
	return sum
}
