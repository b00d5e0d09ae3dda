package bench

import (
	"testing"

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
			testenv.Must(t, s.Validate())
			r := runMeasured(t, &s, func() starter { return goroutine(open) })
			testenv.Must(t, r.Wrong())
			if h := r.PerHost[0]; h.Sent == 0 || h.Delivered != h.Sent {
				t.Errorf("%d commands, and %d answers", h.Sent, h.Delivered)
			}
		})
	}
}

func TestSwappedCommandsOfAStreamCountAsDamaged(t *testing.T) {
	tally, command := newTally(&Scenario{Senders: 1, Stream: true}), make([]byte, 64)
	for _, number := range []uint64{1, 3, 2, 4} {
		label(command, 1<<hostShift|number, 0)
		tally.Apply(command)
	}
	if n := tally.digest(1).Damaged; n != 2 {
		t.Errorf("%d damaged commands", n)
	}
}
