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

// awaitsPath handles a Join or Beacon that may come from a further link of the peer p, which may be
// nil. It reports whether the Join must be ignored, because that path is not confirmed yet.
func (l *listener) awaitsPath(now int64, p *peer, j *wire.Join, at links.Place) bool {
	several := l.table.Several() || len(j.Addresses) > 1 // the peer may just have got its second link
	if !several || p == nil || !p.confirmed || j.Incarnation != p.incarnation || p.paths.IsAt(at) {
		return false
	}
	switch {
	case !p.paths.Has(at.Address) && !p.paths.Claims(at.Address):
		// If the address is new, a copy of this Join on a confirmed path will tell it.
		return len(j.Addresses) > 1 && slices.ContainsFunc(j.Addresses, p.paths.Has) && l.neighbours.isHeard(p, now)
	case !l.table.Wants(p.paths, at):
		return !p.paths.Has(at.Address) && l.neighbours.isHeard(p, now)
	case l.challenges.isToken(now, j.Echo, at.Address, furtherPath+uint32(at.Link)),
		!p.paths.Has(at.Address) && l.challenges.confirms(now, nil, j, at.Address): // it was asked as a stranger on several links at once
		l.neighbours.addPath(now, p, nil, at)
		return false
	}
	l.challenges.askAt(now, p, at)
	return !p.paths.Has(at.Address) && l.neighbours.isHeard(p, now)
}

// isCopy reports whether a Join that does not count has probably come on a faster path before. If
// a forged version is the reason, no Join counts for a while, and then a Challenge corrects it.
func (l *listener) isCopy(now int64, p *peer, j *wire.Join, from netip.AddrPort) bool {
	return l.table.Several() && p != nil && p.confirmed && from == p.address && j.Incarnation == p.incarnation &&
		j.Version <= p.row.version && now-p.row.renewed < l.cfg.BeaconInterval
}
