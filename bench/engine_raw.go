package bench

import "stampede/bench/internal/worker"

// rawEngine is UDP sockets without the ordering protocol.
func rawEngine() *engine {
	return &engine{
		name: "raw", baseline: true, oneSize: true, unencrypted: true, timedUntil: "its acknowledgement by all hosts", subject: worker.Sockets,
		lacks: lackedByOthers.and("kill", cannotSurvive).and("links", hasOneLink).
			and("loss", "it repairs slowly, since it is meant for networks without loss"),
		validate: func(s *Scenario, refuse refuseFlag) {
			refuse(s.CPUs != "" && !s.spins(), "cpus", s.CPUs, cannotPin)
			refuse(s.Compress != "off" && !s.Echo, "compress", s.Compress, "it moves the bytes as they are")
			refuse(s.Hosts < 2 && s.engine().pingPong, "hosts", s.Hosts, "there is no other host to answer")
		},
		normalize: func(s *Scenario) {
			d := Default()
			s.Detect = 0
			if s.Via == "poll" {
				s.Wait = "spin"
			}
			if s.Via, s.Guarantee = d.Via, d.Guarantee; s.Echo {
				s.Transport, s.Socket, s.GSO, s.GRO = d.Transport, d.Socket, d.GSO, d.GRO
				s.Batch = 0
				s.Compress, s.Check = d.Compress, d.Check
			}
		},
		describe: func(s *Scenario) { s.Guarantee, s.Via, s.InParts = none, none, false },
	}
}

// roundTripEngine is rawEngine with one message in flight. Its echo is bare UDP.
func roundTripEngine() *engine {
	e := rawEngine()
	e.name, e.pingPong, e.echoes = "roundtrip", true, true
	e.subject = worker.PingPong
	return e
}
