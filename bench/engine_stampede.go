package bench

import "stampede/bench/internal/worker"

// Values of engine.timedUntil.
const (
	untilDelivered = "its delivery at the sender"
	untilAnswered  = "the answer"
)

// stampedeEngine is package evs, embedded in the worker or in a daemon.
func stampedeEngine() *engine {
	return &engine{
		name: "stampede", echoes: true, timedUntil: untilDelivered, subject: worker.Messages, timeouts: stampedeTimeouts,
		lacks: reasons{}.and("join in-flight stream", needsReplica),
	}
}

// replicaEngine is package evs/replica.
func replicaEngine(name string, stores bool) *engine {
	return &engine{
		name: name, service: true, stores: stores, timedUntil: untilAnswered, subject: worker.Replica, timeouts: stampedeTimeouts,
		lacks: reasons{"guarantee": "a command takes effect once, at one place in the order"}.
			and("zero-copy new-key forged", "only the engine stampede has it"),
		normalize: func(s *Scenario) {
			if s.Via != "poll" {
				ignoreVia(s)
			}
		},
		describe: func(s *Scenario) {
			if s.Guarantee, s.InParts = none, false; s.Via != "poll" {
				s.Via = none
			}
		},
	}
}

func stampedeTimeouts(s *Scenario) string {
	notice := "without"
	if s.CrashNotice {
		notice = "with"
	}
	return "failure timeout " + s.failureTimeout().String() + ", " + notice + " the crash notice"
}
