package main

// applyTimed does what a command of format 0 says, which the logs of release 0.1.0 have. It carries the time of the replica that has
// received it, and the greatest time so far decides whether a lease is over.
func (s *locks) applyTimed(c *command) result {
	s.Now = max(s.Now, c.Now)
	l := s.Leases[c.Lock]
	if l != nil && l.Until <= s.Now {
		l = nil
	}
	if l == nil && c.Action == "acquire" {
		l = s.giveTimed(c.Lock, c.Holder)
	}
	switch {
	case l == nil:
		return result{}
	case !l.allows(c):
		return result{false, l.Holder, l.Token, l.Until - s.Now}
	case c.Action == "release":
		s.remove(c.Lock)
		return result{OK: true}
	}
	l.Until = s.Now + c.TTL
	l.measure(c.TTL)
	s.count(c.Lock, l)
	return result{true, l.Holder, l.Token, c.TTL}
}

// giveTimed gives a lock to a holder, or returns nil if too many are held.
func (s *locks) giveTimed(lock, holder string) *lease {
	s.remove(lock)
	if int64(len(s.Leases)) >= s.TidyAt {
		for lock, l := range s.Leases {
			if l.Until <= s.Now {
				s.remove(lock)
			}
		}
		s.TidyAt = min(2*int64(len(s.Leases))+1000, maxLocks)
	}
	if len(s.Leases) >= maxLocks {
		return nil
	}
	return s.give(lock, holder)
}
