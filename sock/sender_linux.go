package sock

import (
	"net/netip"

	"stampede/batch"
)

// send sends all trains of b with as few system calls as possible.
func (s *sender) send(b *batch.SendBatch) (err error) {
	s.batch, s.waitLeft = b, SendPatience
	raw := s.raw
	if raw != nil {
		raw.batch, raw.waitLeft = b, SendPatience
		if raw.bypass != nil {
			raw.followTables()
		}
	}
	for i := range b.Trains {
		if err = s.addForAll(&b.Trains[i]); err != nil {
			break
		}
	}
	if err == nil && raw != nil {
		err = raw.flush()
	}
	if err == nil {
		err = s.flush()
	}
	s.inspect()
	s.end()
	if raw != nil {
		raw.end()
	}
	return err
}

// addForAll adds t once for each destination.
func (s *sender) addForAll(t *batch.Train) error {
	switch {
	case t.Count <= 0 || s.plan.several && t.Link != s.plan.link:
		return nil
	case t.To.IsValid() && t.To != s.plan.Group:
		if t.To.Addr().IsMulticast() && s.group.size > 0 {
			s.setLoopback(s.plan.loopsBack(s.batch.NoLoopback))
		}
		return s.addUnicast(outgoing{train: t, peer: toAddress}, t.To)
	case s.group.size > 0:
		return s.addMulticast(outgoing{train: t, peer: toGroup})
	case len(s.peers) == 0:
		s.status.stats.NoPeers += uint64(t.Count)
	}
	for i, to := range s.peers {
		if err := s.addUnicast(outgoing{train: t, peer: int32(i)}, to); err != nil {
			return err
		}
	}
	return nil
}

// addMulticast adds a train for the group. Beside a packet socket, UDP carries only the copy
// for this host.
func (s *sender) addMulticast(o outgoing) error {
	loopback := s.plan.loopsBack(s.batch.NoLoopback)
	if s.raw == nil || loopback && s.raw.othersHere {
		s.setLoopback(loopback)
		if err := s.addTrain(o); err != nil || s.raw == nil {
			return err
		}
	}
	return s.raw.addTrain(o)
}

// addUnicast adds a train for one address, unless that host is absent.
func (s *sender) addUnicast(o outgoing, to netip.AddrPort) error {
	if s.destinations == nil {
		return s.addTrain(o)
	}
	o.to = s.destinations.find(to)
	n := s.destinations.admit(o.to, o.train.Count)
	if n == o.train.Count {
		if s.takesFrames(o.to) {
			return s.raw.addTrain(o)
		}
		return s.addTrain(o)
	}
	s.status.stats.DroppedUnreachable += uint64(o.train.Count - n)
	if n == 0 {
		return nil
	}
	return s.add(o) // the first datagram is a probe
}
