package member

import (
	"net/netip"
	"slices"

	"stampede/internal/protocol/links"
	"stampede/wire"
)

// A processor with several links lists their addresses in its Joins. Its first path is confirmed as
// challenges.go describes. Each further one takes a Challenge of its own, and its address must be in a
// Join that has come on a confirmed path. So nobody can add an address to another processor, and a
// second processor with the same id is not mistaken for a second link.
//
// Package links chooses among the paths. The other files of this package know a peer by one address.

// furtherPath plus the link is the number of a Challenge for a further path. It does not count up
// like peer.challenge, because several paths are confirmed at the same time.
const furtherPath = 1 << 30

// name returns the address by which a peer is known, if it is confirmed at the address a. Otherwise it
// returns a. p may be nil.
func (p *peer) name(a netip.AddrPort) netip.AddrPort {
	if p != nil && p.confirmed && a != p.address && p.paths.Has(a) {
		return p.address
	}
	return a
}

// addPath confirms a peer at a place. addresses are those in its Join, if this is its first path.
func (n *neighbours) addPath(now int64, p *peer, addresses []netip.AddrPort, at links.Place) {
	if !p.confirmed {
		p.paths, p.confirmed = new(links.Peer), true
		n.table.SetAddresses(p.paths, addresses)
	}
	n.table.Confirm(now, p.paths, at)
	p.address = p.paths.Address()
	n.formers.drop(at.Address)
}

// pathsOf returns the paths to the members of a new configuration, with nil for this processor.
func (n *neighbours) pathsOf(members []wire.Member) []*links.Peer {
	list := make([]*links.Peer, len(members))
	for i, mb := range members {
		if p := n.find(mb.ID); p != nil && p.confirmed {
			list[i] = p.paths
		} else if mb.ID != n.cfg.Self.ID {
			list[i] = new(links.Peer) // it has restarted since it answered, and will be missed
		}
	}
	return list
}

// awaitsPath handles a Join or Beacon that may come from a further link of the peer p, which may be
// nil. It reports whether the Join must be ignored, because that path is not confirmed yet.
func (l *listener) awaitsPath(now int64, p *peer, j *wire.Join, at links.Place) bool {
	if !l.table.Several() || p == nil || !p.confirmed || j.Incarnation != p.incarnation || p.paths.IsAt(at) {
		return false
	}
	switch {
	case !p.paths.Has(at.Address) && (len(j.Addresses) <= 1 || !p.paths.Claims(at.Address)):
		// If the address is new, a copy of this Join on a confirmed path will tell it.
		return len(j.Addresses) > 1 && slices.ContainsFunc(j.Addresses, p.paths.Has) && l.neighbours.isHeard(p, now)
	case l.challenges.isToken(now, j.Echo, at.Address, furtherPath+uint32(at.Link)),
		!p.paths.Has(at.Address) && l.challenges.confirms(now, nil, j, at.Address): // it was asked as a stranger on several links at once
		l.neighbours.addPath(now, p, nil, at)
		return false
	}
	l.challenges.askAt(now, p, at)
	return !p.paths.Has(at.Address) && l.neighbours.isHeard(p, now)
}

// askAt sends a Challenge for a further path.
func (c *challenges) askAt(now int64, p *peer, at links.Place) {
	if c.large && c.recent.has(at.Address, now-c.cfg.BeaconInterval) {
		return // see ask
	}
	if c.sent.take(now, c.joinInterval) {
		c.recent.add(at.Address, now)
		token := c.token(at.Address, furtherPath+uint32(at.Link), now/ms)
		c.outbox.queue(reply{kind: wire.KindChallenge, to: at.Address, way: links.On(at.Link), token: token, key: p.keys.IDs[0]})
	}
}

// askForPaths sends Challenges to the addresses that peers have named, and at which they are not
// confirmed. Without multicast, nothing else may ever go there.
func (c *copies) askForPaths(now int64) {
	if !c.cfg.Unicast || !c.table.Several() {
		return
	}
	for _, p := range c.neighbours.list {
		if c.neighbours.isHeard(p, now) {
			for _, at := range c.table.Unconfirmed(p.paths) {
				c.challenges.askAt(now, p, at)
			}
		}
	}
}

// isCopy reports whether a Join that does not count has probably come on a faster path before. If
// a forged version is the reason, no Join counts for a while, and then a Challenge corrects it.
func (l *listener) isCopy(now int64, p *peer, j *wire.Join, from netip.AddrPort) bool {
	return l.table.Several() && p != nil && p.confirmed && from == p.address && j.Incarnation == p.incarnation &&
		j.Version <= p.version && now-p.renewed < l.cfg.BeaconInterval
}
