package member

import (
	"slices"

	"stampede/wire"
)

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

// NewerKeys returns the keys of another processor that knows of a change of key that this one
// has missed, or that does not accept the key of this one. This one was started or cut off while
// the others changed their key. ok is false if there is nothing new since the last call.
//
// The other processor is confirmed. So somebody who repeats a recorded Beacon cannot make this one
// go back to an old key.
func (l *listener) NewerKeys() (keys wire.KeyState, ok bool) {
	keys, l.newerKeys = l.newerKeys, wire.KeyState{}
	return keys, keys.IDs[0] != 0
}

// noteKeys notes the keys of a confirmed processor for NewerKeys.
func (l *listener) noteKeys(k *wire.KeyState) {
	if k.IDs[0] != 0 && (k.Change > l.keys.Change || !slices.Contains(k.IDs[:], l.keys.IDs[0])) {
		l.newerKeys = *k
	}
}

// PeerHasAddedKey reports whether another processor has begun to accept a key since the last call.
func (l *listener) PeerHasAddedKey() bool {
	added := l.addedKey
	l.addedKey = false
	return added
}

// setKeysOf notes the keys of a compatible processor for KeysOf and PeerHasAddedKey.
func (l *listener) setKeysOf(p *peer, k *wire.KeyState) {
	for _, id := range k.IDs {
		l.addedKey = l.addedKey || id != 0 && !slices.Contains(p.keys.IDs[:], id)
	}
	p.keys = *k
}
