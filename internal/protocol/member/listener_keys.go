package member

import "stampede/wire"

// Joins and Beacons tell which cluster keys a processor has. This package does not use the keys:
// it only passes on what it hears.

// KeysOf returns the cluster keys of a processor, as far as this one knows.
func (l *listener) KeysOf(id wire.ProcessorID) wire.KeyState {
	if id == l.cfg.Self.ID {
		return l.keys
	}
	if p := l.neighbours.find(id); p != nil {
		return p.keys
	}
	return wire.KeyState{}
}
