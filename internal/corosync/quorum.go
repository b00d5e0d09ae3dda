package corosync

import "stampede/evs"

// Quorum is Processor.Quorum with the votes of corosync.conf. It returns the zero value while the present configuration is
// undecided, or the processor is stalled.
func (s *Service) Quorum() (evs.Quorum, error) {
	if s.quorum == nil {
		return s.p.Quorum()
	}
	if s.p.Stalled() {
		return evs.Quorum{}, nil
	}
	present := s.p.Configuration().ID
	s.mu.Lock()
	defer s.unlock()
	r := s.quorum.Result()
	if r.Ring.Seq != present.Epoch {
		return evs.Quorum{}, nil
	}
	if r.Quorate { // the tie breaker, or the device of another host, has made it quorate
		r.Needed = min(r.Needed, r.Votes)
	}
	return evs.Quorum{Config: present, Quorate: r.Quorate, Votes: int(r.Votes), Needed: int(r.Needed), Total: int(r.Highest)}, nil
}
