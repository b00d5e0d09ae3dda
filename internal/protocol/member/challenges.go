package member

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"

	"stampede/internal/protocol/links"
	"stampede/wire"
)

// A datagram proves little about its sender. It may be forged, or recorded long
// ago. So before this processor believes that another one is there, it asks it:
//
//	1 → all   Join of 1
//	2 → 1     Challenge, with a token that nobody can guess
//	1 → 2     Join of 1, with the token as its Echo
//
// Now 2 knows that 1 is alive, and receives what is sent to its address: 1 is
// confirmed. From then on, the Joins that 1 sends to everybody count, as long as
// they come from the same address, name the same incarnation, and have a higher
// version than the one before. Any other Join leads to another Challenge.
//
// A Join with a valid token counts whatever was believed before. So a false
// claim is corrected when the processor that it is about sends its next Join.
//
// Invariant: a processor that has not answered takes no memory. Its token is
// checked by computing it again.
//
// A firewall can lose what is sent to one processor, and let pass what is sent to all. Then no
// Challenge is answered. So if none was for some time, one goes to all and names who is asked. The
// answer goes to all as well.

// challenges sends Challenges, which check that another processor is alive at an address, and verifies the answers.
type challenges struct {
	*base
	outbox      *outbox
	secret      [32]byte // random secret from which the unguessable tokens in Challenges are computed
	sent        budget
	answered    budget // rate limit on this processor's answers to Challenges
	doubts      uint64 // see Machine.Doubts
	recent      challenged
	recentPaths challenged // addresses recently challenged as further paths of a peer; each needs its own Challenge
	unanswered  unanswered
	issued      issuedTokens
	nextBack    int64 // earliest time (ns) at which an unconfirmed sender of a Challenge gets one in return
}

// The lowest bits of a token tell when it was made, in ms. So an answer shows how long a datagram
// takes there and back.
const tokenTime = 1 << 11 // ms for which the token in a Challenge stays valid; a power of two

// token returns what the processor at an address must send back. challenge is the number of the
// Challenge, see peer.challenge. at is the time in ms.
func (c *challenges) token(address netip.AddrPort, challenge uint32, at int64) uint64 {
	b := make([]byte, 0, 96)
	b = append(b, c.secret[:]...)
	ip := address.Addr().As16()
	b = append(b, ip[:]...)
	b = binary.LittleEndian.AppendUint16(b, address.Port())
	b = binary.LittleEndian.AppendUint32(b, challenge)
	b = binary.LittleEndian.AppendUint64(b, uint64(at))
	sum := sha256.Sum256(b)
	const top = 1 << 63 // highest bit, which is set in every Challenge token so that no token is 0
	return binary.LittleEndian.Uint64(sum[:])&^(tokenTime-1) | uint64(at)%tokenTime | top
}

// issue returns the token for a Challenge that is sent now.
func (c *challenges) issue(now int64, to netip.AddrPort, challenge uint32) uint64 {
	token := c.token(to, challenge, now/ms)
	c.issued.add(token, to)
	return token
}

// tokenAge returns how long ago, in ns, a token was made.
func tokenAge(now int64, token uint64) int64 {
	return int64((uint64(now/ms)-token)%tokenTime) * ms
}

// isToken reports whether a token is one that this processor has sent to an address.
func (c *challenges) isToken(now int64, token uint64, address netip.AddrPort, challenge uint32) bool {
	return token != 0 && token == c.token(address, challenge, (now-tokenAge(now, token))/ms)
}

// confirms reports whether a Join answers a Challenge. p is its sender, nil if
// that is not known.
func (c *challenges) confirms(now int64, p *peer, j *wire.Join, from netip.AddrPort) bool {
	return c.isToken(now, j.Echo, from, p.nextChallenge()) || c.isToken(now, j.Echo, from, p.nextChallenge()|askedAll)
}

// ask asks the processor at an address to confirm its Join. key is the ID of the cluster key that
// it seals with, 0 if that is not known. The Challenge is sealed with the same key, because that
// processor may not have the key that this one seals with.
func (c *challenges) ask(now int64, p *peer, to netip.AddrPort, key uint32) {
	if c.large && c.recent.has(to, now-3*c.joinInterval) {
		return // the answer may be on its way, behind many others
	}
	if c.sent.take(now, c.joinInterval) {
		c.recent.add(to, now)
		c.askAlways(now, p, to, key)
	}
}

// challenged records when each address last got a Challenge. Addresses with the same hash replace each
// other, so invented ones take no memory.
type challenged [maxPeers]struct {
	hash uint64
	at   int64
}

func hashAddress(a netip.AddrPort) uint64 {
	ip := a.Addr().As16()
	const prime = 0x100000001b3
	h := uint64(a.Port())
	for _, b := range ip {
		h = h*prime + uint64(b)
	}
	return h
}

func (c *challenged) add(a netip.AddrPort, now int64) {
	h := hashAddress(a)
	c[h%maxPeers].hash, c[h%maxPeers].at = h, now
}

// has reports whether an address has got a Challenge after a time.
func (c *challenged) has(a netip.AddrPort, since int64) bool {
	h := hashAddress(a)
	return c[h%maxPeers].hash == h && c[h%maxPeers].at > since
}

// askAlways is ask without the budget.
func (c *challenges) askAlways(now int64, p *peer, to netip.AddrPort, key uint32) {
	c.outbox.queue(reply{kind: wire.KindChallenge, to: to, token: c.issue(now, to, p.nextChallenge()), key: key})
}

// askedAll is added to the number of a Challenge that goes to all processors.
const askedAll = 1 << 31

// unanswered tracks for how long no Challenge has been answered.
type unanswered struct {
	since int64 // time (ns) of the first Challenge to the sender of a Join since any was last answered; 0 = none since
	next  int64 // earliest time (ns) at which a Challenge is next multicast because unicast ones go unanswered
}

// askByAll asks the sender of a Join with a Challenge to all processors, if none was answered
// for some time. key is as in ask.
func (c *challenges) askByAll(now int64, p *peer, id wire.ProcessorID, from netip.AddrPort, key uint32) {
	u := &c.unanswered
	if u.since == 0 {
		u.since = now
	}
	if c.cfg.Unicast || now < max(u.next, u.since+c.unicastTimeout()) {
		return
	}
	u.next = now + c.joinInterval
	c.askAll(now, p, id, from, key)
}

// askAll asks the processor with an id, at an address, with a Challenge to all processors.
func (c *challenges) askAll(now int64, p *peer, id wire.ProcessorID, from netip.AddrPort, key uint32) {
	c.outbox.queue(reply{kind: wire.KindChallenge, asked: id, token: c.issue(now, from, p.nextChallenge()|askedAll), key: key})
}

// budget limits how many datagrams others can make this processor send before they are confirmed.
type budget struct {
	since int64
	used  int
}

// fullBudget is the number of datagrams that a budget allows in one JoinInterval. It is enough for
// a large cluster to start quickly.
const fullBudget = 256

// take reports whether one more datagram may be sent.
func (b *budget) take(now, interval int64) bool {
	if now-b.since >= interval {
		*b = budget{since: now}
	}
	b.used++
	return b.used <= fullBudget
}

// furtherPath plus the link is the number of a Challenge for a further path. It does not count up
// like peer.challenge, because several paths are confirmed at the same time.
const furtherPath = 1 << 30

// askAt sends a Challenge for a further path. In a large cluster, an address gets at most one in each BeaconInterval.
func (c *challenges) askAt(now int64, p *peer, at links.Place) {
	if c.large && c.recentPaths.has(at.Address, now-c.cfg.BeaconInterval) {
		return // see ask
	}
	if c.sent.take(now, c.joinInterval) {
		c.recentPaths.add(at.Address, now)
		token := c.issue(now, at.Address, furtherPath+uint32(at.Link))
		c.outbox.queue(reply{kind: wire.KindChallenge, to: at.Address, way: links.On(at.Link), token: token, key: p.keys.IDs[0]})
	}
}
