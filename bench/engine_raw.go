package bench

import (
	"context"
	"errors"

	"stampede/evs"
)

// rawEngine is UDP sockets without the ordering protocol. See rawHost.
func rawEngine() *engine {
	return &engine{
		name: "raw", baseline: true, timedUntil: "its acknowledgement by all hosts", open: openRaw,
		lacks: lackedByOthers.and("kill", cannotSurvive).and("links", hasOneLink).
			and("loss", "it repairs slowly, since it is meant for networks without loss"),
		validate: func(s *Scenario, refuse refuseFlag) {
			refuse(s.CPUs != "" && !s.spins(), "cpus", s.CPUs, cannotPin)
			refuse(s.Compress != "off" && !s.Echo, "compress", s.Compress, "it moves the bytes as they are")
			refuse(s.sealed() && !s.Echo, "seal", s.Seal, "it moves the bytes as they are")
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
				s.Compress, s.Seal, s.Check = d.Compress, d.Seal, d.Check
			}
		},
		describe: func(s *Scenario) { s.Guarantee, s.Via, s.InParts = none, none, false },
	}
}

// roundTripEngine is rawEngine with one message in flight. Its echo is bare UDP: see bareEcho.
func roundTripEngine() *engine {
	e := rawEngine()
	e.name, e.pingPong, e.echoes = "roundtrip", true, true
	return e
}

// openRaw opens the socket that a processor would have, without the processor.
func openRaw(_ context.Context, a *assignment) (*system, error) {
	if a.Scenario.Echo {
		return openBareEcho(a)
	}
	c := configOf(a)
	if a.Scenario.engine().pingPong && c.Socket.Wait == evs.WaitAdaptive {
		c.Socket.Wait = evs.WaitBlock // the round trip with which others are compared
	}
	socket, err := evs.Listen(c)
	if err != nil {
		return nil, err
	}
	h, err := newRawHost(a, socket)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return &system{clients: []runner{h}, close: socket.Close, state: func() *state {
		s := socketState(a, socket.Info(), socket.Stats())
		s.Retransmits = h.repairs
		return s
	}}, nil
}
