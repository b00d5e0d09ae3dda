package bench

import (
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

func TestEveryCommandOfAStreamIsAnswered(t *testing.T) {
	for _, line := range []string{"in-flight=500", "rate=2000", "in-flight=10 via=poll hosts=1"} {
		t.Run(line, func(t *testing.T) {
			s := short()
			s.Engine, s.Senders, s.Stream = "replica-memory", 1, true
			for _, a := range parseLine(line, s.Hosts) {
				testenv.Must(t, s.set(a.flag, a.values[0]))
			}
			testenv.Must(t, s.validate())
			r := runOnce(t, &s, goroutine(worker.Open))
			testenv.Must(t, r.Wrong())
			if h := r.PerHost[0]; h.Sent == 0 || h.Delivered != h.Sent {
				t.Errorf("%d commands, and %d answers", h.Sent, h.Delivered)
			}
		})
	}
}
