package member

import (
	"slices"

	"stampede/order"
	"stampede/wire"
)

// install begins the configuration of the attempt, and ends the old one. The representative does so
// when all members have said Hold (allHold). The others do when its Install arrives, or a datagram
// of the new configuration, which proves the same.
func (m *Machine) install(now int64) {
	a := &m.formation.attempt
	members := make([]wire.Member, len(a.members))
	for i := range a.members {
		members[i] = wire.Member{ID: a.members[i].ID, Incarnation: a.members[i].Incarnation}
	}
	begun := &Change{ID: a.id, From: m.current.id, Members: members, Joined: members, Datagram: int(a.datagramBytes)}
	c := m.formation.orderConfig(members)
	begun.MemberAddresses = slices.Concat(c.Addresses[:c.Self], c.Addresses[c.Self+1:])
	m.hearing.begun = m.hearing.begun || m.cfg.StartTogether || len(members) > 1
	m.formation.updatePeers(now)
	m.neighbours.compareSettings(a.selfReports)
	m.application.end(begun, a.survivors, a.union)
	for _, mb := range begun.Joined {
		begun.Profiles = append(begun.Profiles, m.formation.profileOf(mb.ID))
	}
	m.current.session = order.New(c, m.mem, now)
	m.current.session.PauseUnordered() // until the application has seen its event
	m.current.id, m.current.salts, m.current.addresses = a.id, a.salts, begun.MemberAddresses
	m.table.Begin(now, m.neighbours.pathsOf(members), c.Addresses, c.Timers.Heartbeat)
	m.current.obligations, m.formation.failedAttempts = nil, 0
	m.isolation, m.formation.profiles = isolation{}, nil
	m.repack = int(a.datagramBytes)
	m.change(now, installs)
	m.hearing.noteChange(now) // by updatePeers
}

// orderConfig returns the settings of the new configuration, which are the
// lowest of all members.
func (f *formation) orderConfig(members []wire.Member) order.Config {
	a := &f.attempt
	c := order.Config{
		ID: a.id, Cluster: f.cfg.Cluster, Members: members,
		Datagram: int(a.datagramBytes), MaxMessage: a.maxMessage,
		NoCheck: f.cfg.NoCheck, FixedSequencer: f.cfg.FixedSequencer, Timers: f.cfg.Timers,
	}
	c.Timers.Heartbeat = f.cfg.heartbeat(len(members))
	window, history := a.members[0].Window, a.members[0].History
	for i := range a.members {
		pm := &a.members[i]
		c.Addresses = append(c.Addresses, f.neighbours.addressOf(pm))
		if pm.ID == f.cfg.Self.ID {
			c.Self = i
		}
		window, history = min(window, pm.Window), min(history, pm.History)
	}
	c.Window = int(min(window, 1<<20))
	c.History = max(1, int(min(history, 1<<20))/len(a.members))
	return c
}

// updatePeers notes what the installation proves: all members of the new
// configuration hear each other. Members of the old one that are not in the new
// one must be heard again before they count.
func (f *formation) updatePeers(now int64) {
	a := &f.attempt
	all := make([]wire.ProcessorID, len(a.members))
	for i := range a.members {
		all[i] = a.members[i].ID
	}
	for _, p := range f.neighbours.list {
		if a.incarnation(p.id) == p.incarnation && a.has(p.id) {
			if p.excluded {
				p.excluded = false
				p.falseAlarms.noteFalseAlarm(now)
			}
			p.config, p.refreshed = a.id, now
			p.hear(now)
			if p.multicast.heard != 0 {
				p.multicast.hear(now) // there were no Joins during the attempt
			}
			p.hears = mergeHears(p.hears, all, p.id)
			p.challenge++ // an answer from before the installation no longer counts
		} else if f.current.isMember(p) {
			p.heard, p.excluded = 0, !p.leaving
		}
	}
}

// mergeHears returns the ids of a row and of the members, without that of the row's owner. Usually
// the row has them all, and is returned as it is.
func mergeHears(row, members []wire.ProcessorID, owner wire.ProcessorID) []wire.ProcessorID {
	common := 0
	eachCommon(row, members, func(int) { common++ })
	if common == len(members)-1 && !listed(row, owner) {
		return row
	}
	out := slices.Concat(row, members)
	slices.Sort(out)
	return slices.DeleteFunc(slices.Compact(out), func(id wire.ProcessorID) bool { return id == owner })
}
