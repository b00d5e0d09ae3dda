package evs

import (
	"context"
	"errors"
	"slices"
	"time"

	"stampede/internal/protocol/seal"
)

// SetSecret replaces Config.Secret, and returns the ID of the key that is derived from it. Call it at each processor,
// in any order. The processor accepts the new key at once, encrypts with it as soon as all members of its configuration
// accept it, and forgets the old key when none of them uses that any more. Stats.Key shows the progress. No message
// is lost. A processor that is not a member meanwhile can join again when it has the new secret, too.
//
// What Config returns stays the same.
func (p *Processor) SetSecret(secret []byte) (id string, err error) {
	if p.cfg.Secret == nil {
		return "", errors.New("evs: this processor was not opened with Config.Secret: use AddKeys, UseKey and DropKey")
	}
	if len(secret) < seal.MinSecretBytes {
		return "", invalid("Config.Secret", "it needs at least %d bytes", seal.MinSecretBytes)
	}
	key := seal.KeyFrom(secret)
	p.wantedKey.Store(&key)
	go p.changeSecret(&key)
	return key.ID().String(), nil
}

// changeSecret repeats approachKey until key is the only one, or SetSecret is called again.
func (p *Processor) changeSecret(key *seal.Key) {
	for done := false; !done; time.Sleep(p.cfg.Protocol.BeaconInterval / 2) { // Beacons tell the keys of the members
		if p.callInLoop(context.Background(), func() { done = p.wantedKey.Load() != key || p.approachKey(key) }) != nil {
			return
		}
	}
}

// approachKey takes the next step towards key, if it cuts off no member, and reports whether none is left. The steps
// need no agreement, because each waits until all members have taken the one before. The loop calls it with p.mu held.
func (p *Processor) approachKey(key *seal.Key) (done bool) {
	s, id, members := p.loop.sealer, key.ID(), p.memberKeysNow()
	before := s.Keys()
	lacks := func(m memberKeys) bool { return !slices.Contains(m.keys.IDs[:], uint32(id)) }
	usesSecond := func(m memberKeys) bool { return len(before) > 1 && m.keys.IDs[0] == uint32(before[1]) }
	switch has := slices.Contains(before, id); {
	case !has && len(before) < seal.MaxKeys:
		s.Add(*key)
	case has && before[0] != id:
		if !slices.ContainsFunc(members, lacks) {
			s.Use(id)
		}
	case len(before) > 1 && !slices.ContainsFunc(members, usesSecond):
		s.Drop(before[1])
	case !has && usesSecond(members[0]): // an earlier change is unfinished: settle on one key, to make room
		s.Use(before[1])
	}
	if !slices.Equal(before, s.Keys()) {
		p.setKeyChange(p.loop.keyChange)
	}
	return slices.Equal(s.Keys(), []seal.ID{id})
}
