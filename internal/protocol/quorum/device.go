package quorum

import "math"

// A quorum device is a program on each host that asks an arbiter outside the cluster, and polls with the answer. Its
// vote holds for one configuration, at its own host, and until DeviceTimeout.

// RegisterDevice tells whether this host has a quorum device.
func (m *Machine) RegisterDevice(registered bool) {
	if registered {
		m.setDevice(DeviceRegistered, DeviceRegistered)
	} else {
		m.setDevice(DeviceRegistered|DeviceAlive|DeviceVotes|awaitsDevice|MasterWins, 0)
	}
}

// SetMasterWins tells whether this host shares the vote of its device with the members that do so, too.
func (m *Machine) SetMasterWins(allow bool) {
	var flags Flags
	flags.set(MasterWins, allow)
	m.setDevice(MasterWins, flags)
}

// Poll takes the answer of the registered device. It returns false if that is for another configuration.
func (m *Machine) Poll(now int64, ring Ring, vote bool) bool {
	if ring != m.own.Ring {
		return false
	}
	flags := DeviceAlive
	flags.set(DeviceVotes, vote)
	m.deadline = now + m.settings.DeviceTimeout
	m.setDevice(DeviceAlive|DeviceVotes|awaitsDevice, flags)
	return true
}

// Deadline returns when Step must be called, or math.MaxInt64.
func (m *Machine) Deadline() int64 {
	if !m.own.Has(DeviceAlive) {
		return math.MaxInt64
	}
	return m.deadline
}

// Step withdraws the vote of a device that has not polled in time.
func (m *Machine) Step(now int64) {
	if now >= m.Deadline() {
		m.setDevice(DeviceAlive|DeviceVotes|awaitsDevice, 0)
	}
}

// setDevice replaces the flags in mask.
func (m *Machine) setDevice(mask, flags Flags) {
	if m.own.Flags&mask == flags {
		return
	}
	if !m.own.Has(awaitsDevice) { // the first poll of a configuration belongs to the announcement at its beginning
		m.announce(m.result.Quorate)
	}
	m.own.Flags = m.own.Flags&^mask | flags
	m.count()
}

// awaitDevice withdraws the vote for the configuration that has ended.
func (m *Machine) awaitDevice(now int64) {
	m.own.set(DeviceVotes, false)
	if m.own.Has(DeviceAlive) && !m.own.Has(awaitsDevice) { // further changes do not prolong the wait
		m.own.set(awaitsDevice, true)
		m.deadline = now + m.settings.DeviceSyncTimeout
	}
}

// deviceHas reports whether a device whose vote counts at this host has the flag.
func (m *Machine) deviceHas(flag Flags) bool {
	return m.own.Has(flag) ||
		m.own.Has(MasterWins) && m.any(func(r Report) bool { return r.Has(MasterWins) && r.Has(flag) })
}
