package evs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"stampede/internal/keyfile"
	"stampede/internal/protocol/seal"
	"stampede/wire"
)

// A cluster changes its key while it runs, in three steps:
//
//	AddKeys, at each processor  it accepts datagrams that are sealed with the new key
//	UseKey, at one              all seal with it, from the same place in the agreed order on
//	DropKey, at one             all forget the old key
//
// In between two keys are valid. So no datagram is refused, whichever processor changes first.

// MemberKeys are the keys of one member of a configuration.
type MemberKeys struct {
	Member
	// Keys are the IDs of the keys that are valid at the member, as stampede keygen prints
	// them. The member encrypts its datagrams with the first one, and accepts those of others
	// with any of them.
	Keys []string `json:"keys"`
}

// errClear is the error of all calls about keys at a processor that has none.
var errClear = errors.New("evs: this processor has no key: set key in stampede.toml (Config.KeyFile in Go), and start it again")

// Keys returns the keys of each member of the present configuration, as far as this processor
// knows. The others tell it when their keys change, and several times a second.
//
// Keys, AddKeys, UseKey and DropKey block until Start is called. A function that Serve runs must
// not call them: they return ErrServing.
func (p *Processor) Keys(ctx context.Context) ([]MemberKeys, error) {
	members, _, err := p.memberKeys(ctx)
	var list []MemberKeys
	for _, m := range members {
		x := MemberKeys{Member: m.Member}
		for _, id := range m.keys.IDs {
			if id != 0 {
				x.Keys = append(x.Keys, seal.ID(id).String())
			}
		}
		list = append(list, x)
	}
	return list, err
}

// AddKeys makes this processor accept datagrams that are encrypted with the keys in a key file.
// It still encrypts its own with the same key as before. At most two keys can be valid. AddKeys
// ignores keys that are valid already, and returns the IDs of the others. It refuses a key that
// was dropped since this processor was opened.
//
// Add a new key at each processor before UseKey. Also add it to the file Config.KeyFile:
// otherwise the processor does not have the key after a restart.
func (p *Processor) AddKeys(ctx context.Context, file string) (added []string, err error) {
	if p.cfg.Secret != nil {
		return nil, errors.New("evs: the key is derived from a secret, such as Corosync's authkey: replace that on all hosts, and reload (Processor.SetSecret in Go)")
	}
	if p.cfg.KeyFile == "" {
		return nil, errClear
	}
	keys, err := keyfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("evs: %w", err)
	}
	var ids []string
	var failed error
	if err := p.callInLoop(ctx, func() { ids, failed = p.addKeys(keys) }); err != nil {
		return nil, err
	}
	return ids, failed
}

// addKeys adds the keys that are not valid yet. Afterwards it clears keys, so that no copy of a
// secret remains. The loop calls it.
func (p *Processor) addKeys(keys []seal.Key) (added []string, err error) {
	defer clear(keys)
	s := p.loop.sealer
	if s == nil {
		return nil, errClear
	}
	valid := s.Keys()
	keys = slices.DeleteFunc(keys, func(k seal.Key) bool { return slices.Contains(valid, k.ID()) })
	for i := range keys {
		if id := keys[i].ID(); slices.Contains(p.loop.dropped, id) {
			return nil, fmt.Errorf("evs: key %v was dropped, and somebody else may know it: remove it from the file, and make a new key if you need one", id)
		}
	}
	if len(valid)+len(keys) > seal.MaxKeys {
		return nil, fmt.Errorf("evs: with %v there would be more than %d valid keys: drop one first", keys, seal.MaxKeys)
	}
	for _, k := range keys {
		if err := s.Add(k); err != nil {
			return added, fmt.Errorf("evs: %w", err)
		}
		added = append(added, k.ID().String())
	}
	p.loop.reportedKeys = nil // log the next change, even if it only drops the new key again
	p.announceKeys()
	p.log("keys added", "keys", added)
	return added, nil
}

// UseKey makes all members of the configuration encrypt with a key, all from the same place in the
// order of messages. No message is lost, and the configuration does not change. UseKey returns
// when all members have changed. If some member lacks the key, the error names it, and nothing
// has changed. Processors that are off need the key in their key file: Stats.Missing names the
// expected ones.
func (p *Processor) UseKey(ctx context.Context, id string) error {
	key, err := parseKeyID(id)
	if err != nil {
		return err
	}
	lacks := func(k wire.KeyState) bool { return !slices.Contains(k.IDs[:], key) }
	if err := p.awaitNone(ctx, beforeChange, lacks, "key "+id+" is missing at %s: add it there first"); err != nil {
		return err
	}
	if err := p.agreeOnKeys(ctx, keyChange{use: key}); err != nil {
		return err
	}
	usesOther := func(k wire.KeyState) bool { return k.IDs[0] != key }
	return p.awaitNone(ctx, afterChange, usesOther, "%s still encrypts with another key than "+id+": try again")
}

// DropKey makes all members of the configuration forget a key. From then on they refuse datagrams
// that are encrypted with it, also those of processors that are not in the configuration. If some
// member still encrypts with the key, the error names it, and nothing has changed.
func (p *Processor) DropKey(ctx context.Context, id string) error {
	key, err := parseKeyID(id)
	if err != nil {
		return err
	}
	uses := func(k wire.KeyState) bool { return k.IDs[0] == key }
	if err := p.awaitNone(ctx, beforeChange, uses, "key "+id+" is in use at %s: use another one first"); err != nil {
		return err
	}
	has := func(k wire.KeyState) bool { return slices.Contains(k.IDs[:], key) }
	members, own, err := p.memberKeys(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(members, func(m memberKeys) bool { return has(m.keys) }) {
		return fmt.Errorf("evs: no member has a key %s", id)
	}
	if err := p.agreeOnKeys(ctx, keyChange{use: own.IDs[0], drop: key}); err != nil {
		return err
	}
	return p.awaitNone(ctx, afterChange, has, "key "+id+" is still valid at %s: try again")
}

// parseKeyID returns the number of a key's ID, which has 8 hexadecimal digits.
func parseKeyID(id string) (uint32, error) {
	n, err := strconv.ParseUint(id, 16, 32)
	if err != nil || len(id) != 8 || n == 0 {
		return 0, fmt.Errorf("evs: %.20q is not the ID of a key, which has 8 hexadecimal digits", id)
	}
	return uint32(n), nil
}

// processors returns "processor 3", or "processors 3, 4 and 5".
func processors(ids []string) string {
	last := len(ids) - 1
	if last == 0 {
		return "processor " + ids[0]
	}
	return "processors " + strings.Join(ids[:last], ", ") + " and " + ids[last]
}

// Values of changed in awaitNone.
const beforeChange, afterChange = false, true

// awaitNone waits until the keys of no member are wrong. If that takes too long, it returns problem as
// an error, in which %s stands for the members whose keys are wrong.
//
// After a change, this processor has the right keys already. If they are wrong again, there was another
// change.
func (p *Processor) awaitNone(ctx context.Context, changed bool, wrong func(wire.KeyState) bool, problem string) error {
	beacons := 20 // on a busy host, the Beacon that tells of a new key can be late
	if changed {
		beacons = 100 // a busy member may act on a control message much later than this one
	}
	const interval = 5 * time.Millisecond
	for end := time.Now().Add(time.Duration(beacons) * p.cfg.Protocol.BeaconInterval); ; {
		members, own, err := p.memberKeys(ctx)
		if err != nil {
			return err
		}
		if changed && wrong(own) {
			return errors.New("evs: somebody else has changed the keys at the same time: see stampede keys list")
		}
		members = slices.DeleteFunc(members, func(m memberKeys) bool { return !wrong(m.keys) })
		if len(members) == 0 {
			return nil
		}
		if time.Now().After(end) {
			ids := make([]string, len(members))
			for i, m := range members {
				ids[i] = m.String()
			}
			return fmt.Errorf("evs: "+problem, processors(ids))
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

type memberKeys struct {
	Member
	keys wire.KeyState
}

// memberKeys returns the keys of the members of the present configuration, and those of this
// processor. Before the first configuration this processor is the only member.
func (p *Processor) memberKeys(ctx context.Context) ([]memberKeys, wire.KeyState, error) {
	var list []memberKeys
	var own wire.KeyState
	err := p.callInLoop(ctx, func() {
		list = p.memberKeysNow()
		own = p.loop.core.KeysOf(wire.ProcessorID(p.cfg.ID))
	})
	if err != nil {
		return nil, wire.KeyState{}, err
	}
	if own.IDs[0] == 0 {
		return nil, own, errClear
	}
	return list, own, nil
}

// memberKeysNow is memberKeys for the loop. It calls it with p.mu held.
func (p *Processor) memberKeysNow() (list []memberKeys) {
	members := []Member{p.self}
	if p.current != nil {
		members = p.current.Members
	}
	for _, m := range members {
		list = append(list, memberKeys{m, p.loop.core.KeysOf(wire.ProcessorID(m.ID))})
	}
	return list
}

// keyChange is the body of a control message: all members seal with the key use, and then
// forget the key drop, if it is not 0. Later changes have higher numbers.
type keyChange struct{ use, drop, number uint32 }

func (c keyChange) append(b []byte) []byte {
	for _, n := range []uint32{c.use, c.drop, c.number} {
		b = binary.LittleEndian.AppendUint32(b, n)
	}
	return b
}

// agreeOnKeys makes all members change their keys, and returns when this one has. The number of the
// change is the time in seconds since 1970, but higher than that of each member's last change. A counter would
// begin again after a restart, because processors do not store it.
func (p *Processor) agreeOnKeys(ctx context.Context, c keyChange) error {
	members, _, err := p.memberKeys(ctx)
	if err != nil {
		return err
	}
	c.number = uint32(time.Now().Unix())
	for _, m := range members {
		c.number = max(c.number, m.keys.Change, m.keys.Change+1) // the sum can overflow
	}
	return p.agree(ctx, controlKeys, c.append(nil))
}

// maxClockError is how far, in seconds, the clocks of processors may differ before the numbers of their changes lose their meaning.
const maxClockError = 24 * 3600

// limitChange returns the number of a change that another processor has reported, but at most that of
// tomorrow. So if a processor reports a number in the far future, later changes still get higher ones.
func limitChange(number uint32) uint32 {
	return min(number, uint32(time.Now().Unix())+maxClockError)
}

// isSuperseded reports whether this processor knows of a later change than c. That happens if c has waited in a
// send queue, or if this processor delivers c late and followKeys has adopted the later change meanwhile.
//
// Two kinds of change take effect despite a low number. One comes from version 0.2.0 or earlier on a host whose
// clock is days behind. The other drops the key in use, which must not stay valid.
func (l *loop) isSuperseded(c keyChange) bool {
	number, known := limitChange(c.number), limitChange(l.keyChange)
	return number < known && known-number < maxClockError && l.sealer.Keys()[0] != seal.ID(c.drop)
}

// changeKeys does what a keyChange says. The loop calls it with p.mu held.
func (p *Processor) changeKeys(body []byte) error {
	s := p.loop.sealer
	if s == nil || len(body) < 12 {
		return errClear
	}
	c := keyChange{binary.LittleEndian.Uint32(body), binary.LittleEndian.Uint32(body[4:]), binary.LittleEndian.Uint32(body[8:])}
	if c.drop != 0 {
		d := p.loop.dropped
		p.loop.dropped = append(d[max(len(d)-100, 0):], seal.ID(c.drop)) // a member may lie, and drop very many
	}
	if p.loop.isSuperseded(c) {
		c.use = uint32(s.Keys()[0]) // only the drop remains to be done
	}
	follows := s.Keys()[0] == seal.ID(c.use)
	err := s.Use(seal.ID(c.use))
	if err == nil && slices.Contains(s.Keys(), seal.ID(c.drop)) {
		err = s.Drop(seal.ID(c.drop))
	}
	if err != nil {
		p.warn("the other members have changed their key without this processor: copy the key file from another host, and start this processor again", "error", err)
		return fmt.Errorf("evs: %w", err)
	}
	// Each change gets a higher number than those before. If the clock of the processor that made it is
	// behind, c.number is too low. But if this processor uses the key already, it has probably heard of
	// this change before (followKeys), and has its number.
	number := p.loop.keyChange
	if !follows {
		number++
	}
	p.setKeyChange(max(number, limitChange(c.number)))
	return nil
}

// followKeys makes this processor seal with the key of another one if the two might not understand
// each other otherwise. k are the keys of the other one. It knows of a later change than this one, or
// does not accept the key of this one. For example, the network was cut, and the other side has
// changed its key:
//
//	this side   keys A and B are valid, A seals
//	other side  A was dropped, B seals
//
// All members on this side hear the other processor, and change to B, too. They need no message to
// agree on it, because they wait until B is valid at all of them.
//
// Perhaps not this side has missed a change, but the other one. So members of a configuration follow
// only a later change. A processor that is alone always follows.
//
// The other processor has just answered a Challenge. So nobody can make this one go back to an old key
// with a recorded Beacon. The loop calls followKeys with p.mu held.
func (p *Processor) followKeys(k wire.KeyState) {
	l := &p.loop
	if l.sealer == nil {
		return
	}
	members := p.memberKeysNow()
	newer := limitChange(k.Change) > l.keyChange && !l.mayBeReplay(k, members)
	lacks := func(m memberKeys) bool { return !slices.Contains(m.keys.IDs[:], k.IDs[0]) }
	if (newer || len(members) == 1) && !slices.ContainsFunc(members, lacks) && l.sealer.Use(seal.ID(k.IDs[0])) == nil {
		p.setKeyChange(limitChange(k.Change)) // also if it is lower than before: this one must notice the next change there
		return
	}
	const interval = int64(10 * time.Second)
	own := l.sealer.Keys()[0]
	if now := p.now(); !slices.Contains(k.IDs[:], uint32(own)) && now >= l.nextKeyWarning {
		l.nextKeyWarning = now + interval
		p.warn("another processor does not accept the key of this one: give all hosts the same key file, "+
			"and run stampede keys add on each", "key", own.String(), "other", seal.ID(k.IDs[0]).String())
	}
}

// mayBeReplay reports whether k may come from a member that has just applied a superseded change. Versions up to 0.2.0
// do that, and give the change the next number, so that it looks like a new one. To ignore k is safe only
// while this processor's deliveries are not behind: if the change is new, its message is then delivered in a moment.
func (l *loop) mayBeReplay(k wire.KeyState, members []memberKeys) bool {
	own, session := uint32(l.sealer.Keys()[0]), l.core.Session()
	if k.Change != l.keyChange+1 || k.IDs[1] != own || session == nil || l.more || l.core.OldDeliveries() > 0 {
		return false
	}
	_, behind := session.SendersWait()
	return !behind && slices.ContainsFunc(members, func(m memberKeys) bool { return m.keys == k })
}

// validKeys returns the IDs of the keys of this processor. It seals with the first one.
func (l *loop) validKeys() (ids []string) {
	for _, id := range l.sealer.Keys() {
		ids = append(ids, id.String())
	}
	return ids
}

// setKeyChange notes that this processor has taken part in the change with number n. It tells the
// other processors, and logs the change.
func (p *Processor) setKeyChange(n uint32) {
	p.loop.keyChange = n
	p.announceKeys()
	ids := p.loop.validKeys()
	if slices.Equal(ids, p.loop.reportedKeys) {
		return // this is in the log already: the message and other processors tell of the same change
	}
	p.loop.reportedKeys = ids
	p.log("keys changed", "keys", ids)
	go func() { // the loop must not wait for a file
		if err := keyfile.CheckRestart(p.cfg.KeyFile, ids); err != nil && p.cfg.Secret == nil {
			p.warn("the key file is out of date: after a restart this processor may not find the others", "error", err)
		}
	}()
}

// announceKeys tells the other processors which keys this one has.
func (p *Processor) announceKeys() {
	keys := wire.KeyState{Change: p.loop.keyChange}
	for i, id := range p.loop.sealer.Keys() {
		keys.IDs[i] = uint32(id)
	}
	p.loop.core.SetKeys(p.now(), keys)
}
