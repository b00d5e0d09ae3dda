package model

// sightings has, for each witness and each voter, the committed entries that the witness has seen on that voter's disk, or
// nil. A table is never changed, so copies of a Service can share it.
type sightings [MaxHosts][MaxHosts]*Log

// Sighting returns the entries that a witness has seen at a voter, or nil.
func (s *Service) Sighting(witness, voter Host) *Log {
	if s.sightings == nil {
		return nil
	}
	return s.sightings[witness][voter]
}

func (s *Service) setSighting(witness, voter Host, l *Log) {
	next := new(sightings)
	if s.sightings != nil {
		*next = *s.sightings
	}
	next[witness][voter] = l
	s.sightings = next
}

// Witness is rule 21: a replica notes a committed entry of this epoch that a voter's Durable covers.
func (s *Service) Witness(witness, voter Host, index int) bool {
	if index < s.Epoch.Opening || index > s.Committed.Len() || index > s.Durable(voter) {
		return false
	}
	s.setSighting(witness, voter, s.Committed.UpTo(index))
	return true
}

// Forget is rule 21: a witness loses what it has seen at a voter. That is always allowed, because it is never synced.
func (s *Service) Forget(witness, voter Host) { s.setSighting(witness, voter, nil) }

// exposedBy returns the replicas whose logs are older than what one of the witnesses has seen of them.
func (s *Service) exposedBy(witnesses Hosts) (exposed Hosts) {
	if s.sightings == nil || s.Flaw == NoWitnesses {
		return 0
	}
	for w := range witnesses.All {
		for h := range s.Hosts.All {
			if seen := s.sightings[w][h]; seen != nil && newer(seen, s.Memory[h].Log) {
				exposed = exposed.With(h)
			}
		}
	}
	return exposed
}

// Doubt is rule 21: a replica hears a witness that exposes it, and is in doubt until it adopts an epoch.
func (s *Service) Doubt(h Host) bool {
	m := &s.Memory[h]
	if !m.Counts || !(s.exposedBy(s.Hosts) | s.Epoch.Exposed).Has(h) || s.Epoch.adopted(*m) && !s.Epoch.Restarted.Has(h) {
		return false
	}
	m.Counts, m.Doubt = false, true
	return true
}

// Revert is the fault of rule 21: a replica restarts with what its disk has had at an earlier time, and notices nothing.
// The rules lose no entry as long as each exchange with that replica has a witness that exposes it.
func (s *Service) Revert(h Host, earlier Data) {
	s.Disk[h] = earlier
	s.Reverted = s.Reverted.With(h)
	s.Crash(h)
}
