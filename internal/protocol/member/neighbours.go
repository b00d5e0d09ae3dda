package member

import (
	"cmp"
	"net/netip"
	"slices"

	"stampede/internal/protocol/links"
	"stampede/wire"
)

// peer is what is known of another processor.
type peer struct {
	id wire.ProcessorID

	// The peer's present life. A peer that is not confirmed (challenges.go) is only expected, or known from relayed rows.
	incarnation uint64         // start time of the peer's current run, which distinguishes its restarts; 0 = the peer was never heard of
	address     netip.AddrPort // address by which the peer is known, though it may have others on further links; invalid = unknown
	paths       *links.Peer    // network paths on which the peer has answered a Challenge (liveness check) in its current run; nil = none
	confirmed   bool
	challenge   uint32 // sequence number of the peer's next Challenge (liveness check), so that answers to earlier ones do not count
	ended       uint64 // highest incarnation (start time) among the peer's earlier runs; 0 if none is known

	peerRow
	peerJoin
	omittedSince int64 // time (ns) since which the computed membership leaves out this peer, a healthy member; 0 = it is not left out

	// From the peer's own datagrams, not from relayed rows:
	lastHeard   int64 // time (ns) of the last sign of life from the peer itself, in this run or an earlier one; 0 = none
	heard       int64 // time (ns) of the peer's last sign of life, plus local stalls since; 0 = it counts as unheard until its next one
	lost        bool  // whether the peer was given up as failed, and has not been heard since
	excluded    bool  // whether the peer was dropped from the configuration without having asked to leave, and is not back yet
	falseAlarms falseAlarms
	delay       delay
	warnings
	multicast multicastState
	filter    filterState
	probes    probes

	second struct { // a second processor that uses the peer's id at another address; see noteSecond
		address netip.AddrPort
		since   int64 // time (ns) at which a second processor with the peer's id was first confirmed; 0 = none, or already reported
	}
}

// warnings are the problems with a peer that were reported to operators.
type warnings struct {
	refused   string // reason why this processor cannot work with the peer; empty = it can
	refusedAt int64  // time (ns) at which a Join or Beacon of the peer was last refused as incompatible
	differs   string // warning about a timing setting in which the peer differs from this processor; empty = no difference is known
}

// peerRow is the latest row of a peer, which others may have relayed.
type peerRow struct {
	version   uint32
	learned   int64 // time (ns) at which the peer's list of processors that it hears first arrived in its current run
	renewed   int64 // time (ns) at which a newer version of the peer's list of processors that it hears last arrived
	refreshed int64 // time (ns) at which the peer's list of processors that it hears last arrived; local stalls and installations advance it
	hears     []wire.ProcessorID
	config    wire.ConfigID
}

// peerJoin is what a peer has said of itself in its last Join.
type peerJoin struct {
	seen          wire.ConfigID
	maxVersion    uint8 // highest version of the wire format that the peer understands; 0 = unknown
	datagramBytes uint16
	window        uint32
	history       uint32
	keys          wire.KeyState
	leaving       bool // whether the peer has announced its departure, and has sent no Join or Beacon since
	begun         bool // whether the peer has been in a configuration with others, or in any under StartTogether; see hearing_startup.go
	waits         bool // whether the peer waits for more processors before it forms its first configuration; see hearing_startup.go
}

// neighbours are the other processors that were heard of.
type neighbours struct {
	*base
	current   *configuration
	list      []*peer // all known peers, ascending by id
	formers   formers // addresses of long-silent, forgotten peers, which still get occasional Beacons (discovery datagrams)
	strangers strangers
}

// maxPeers bounds the processors that are remembered.
const maxPeers = 1024

// find returns the peer with an id, nil if it was not heard of.
func (n *neighbours) find(id wire.ProcessorID) *peer {
	if i, ok := n.index(id); ok {
		return n.list[i]
	}
	return nil
}

func (n *neighbours) index(id wire.ProcessorID) (int, bool) {
	// Ids usually count from 1, and the list lacks only this processor's. A search would read
	// several peers, which in a large cluster are not in the cache.
	guess := uint(id) - 1
	if id > n.cfg.Self.ID {
		guess--
	}
	if guess < uint(len(n.list)) && n.list[guess].id == id {
		return int(guess), true
	}
	return slices.BinarySearchFunc(n.list, id, func(p *peer, id wire.ProcessorID) int { return cmp.Compare(p.id, id) })
}

// add adds a peer that is not known yet. If there are too many, a confirmed
// one takes the place of one that only others have told of. add returns nil
// if there is no room.
func (n *neighbours) add(id wire.ProcessorID, confirmed bool) *peer {
	if len(n.list) >= maxPeers && !(confirmed && n.dropUnconfirmed()) {
		n.Counters.NoRoom++
		return nil
	}
	p := &peer{id: id}
	i, _ := n.index(id)
	n.list = slices.Insert(n.list, i, p)
	return p
}

// dropUnconfirmed forgets a peer that only others have told of. It returns false
// if there is none.
func (n *neighbours) dropUnconfirmed() bool {
	i := slices.IndexFunc(n.list, func(p *peer) bool { return !p.confirmed && !n.isExpected(p) })
	if i >= 0 {
		n.list = slices.Delete(n.list, i, i+1)
	}
	return i >= 0
}

func (n *neighbours) isExpected(p *peer) bool { return slices.Contains(n.cfg.Expect, p.id) }

// forget removes the peers that were not heard of for a long time.
func (n *neighbours) forget(now int64) {
	n.list = slices.DeleteFunc(n.list, func(p *peer) bool {
		if now-max(p.refreshed, p.heard, p.refusedAt) <= n.cfg.memoryTime() || n.current.isMember(p) || n.isExpected(p) {
			return false
		}
		if p.confirmed {
			for _, a := range n.table.Forget(p.paths) {
				n.formers.keep(now, a)
			}
		}
		return true
	})
}

// restart begins a new life of a peer. What it said in the one before no longer
// counts.
func (n *neighbours) restart(p *peer, incarnation uint64, address netip.AddrPort) {
	if p.confirmed {
		n.table.Forget(p.paths)
	}
	*p = peer{
		id: p.id, incarnation: incarnation, address: address, ended: max(p.ended, p.incarnation), challenge: p.challenge,
		warnings: warnings{refused: p.refused}, lastHeard: p.lastHeard,
	}
}

// hear notes that the peer is alive.
func (p *peer) hear(now int64) { p.heard, p.lastHeard = now, now }

// SetExpected replaces Config.Expect and Config.ExpectCount. The caller must not change the slice
// any more.
func (n *neighbours) SetExpected(ids []wire.ProcessorID, count int) {
	n.cfg.Expect, n.cfg.ExpectCount = ids, max(count, len(ids))
	for _, id := range ids {
		if id != n.cfg.Self.ID && n.find(id) == nil {
			n.add(id, false)
		}
	}
}

// Introduce confirms an expected processor without a Challenge. It is for simulations of large clusters
// that leave out the first start.
func (n *neighbours) Introduce(m wire.Member, address netip.AddrPort) {
	if p := n.find(m.ID); p != nil {
		p.incarnation = m.Incarnation
		n.addPath(0, p, nil, links.Place{Address: address})
	}
}

// SetSeeds replaces Config.Seeds. The caller must not change the slice any more.
func (n *neighbours) SetSeeds(seeds []netip.AddrPort) { n.cfg.Seeds = seeds }

// KnowsAddress reports whether another processor is, was or may be at an IP address. Datagrams that
// anybody can send do not change the answer.
func (n *neighbours) KnowsAddress(a netip.Addr) bool {
	return slices.ContainsFunc(n.list, func(p *peer) bool { return p.confirmed && p.paths.HasIP(a) }) ||
		slices.ContainsFunc(n.cfg.Seeds, func(s netip.AddrPort) bool { return s.Addr().Unmap() == a }) ||
		slices.ContainsFunc(n.formers, func(f former) bool { return f.address.Addr() == a })
}

// HearsAddress reports whether valid datagrams come at present from an address, or from another link of the same processor.
func (n *neighbours) HearsAddress(now int64, a netip.AddrPort) bool {
	return slices.Contains(n.cfg.Addresses, a) || // some networks return what a processor sends
		slices.ContainsFunc(n.list, func(p *peer) bool {
			isAt := p.name(a) == p.address || p.confirmed && p.paths.Claims(a)
			return isAt && p.lastHeard != 0 && now-p.lastHeard <= n.silenceLimit(p)
		}) ||
		slices.ContainsFunc(n.strangers, func(s stranger) bool { return s.address == a && now-s.last <= n.cfg.rowLife() })
}

// isFrom reports whether a processor is confirmed at the address that a datagram
// with its id came from.
func (n *neighbours) isFrom(id wire.ProcessorID, from netip.AddrPort) bool {
	p := n.find(id)
	return p != nil && p.confirmed && p.address == from
}

// problemWith returns a problem with a processor, with its address if that is known.
func (n *neighbours) problemWith(id wire.ProcessorID, what string) Problem {
	p := Problem{ID: id, What: what}
	if known := n.find(id); known != nil {
		p.Address = known.address
	} else if id == n.cfg.Self.ID && len(n.cfg.Addresses) > 0 {
		p.Address = n.cfg.Addresses[0]
	}
	return p
}

// isFresh reports whether a peer's row still counts.
func (n *neighbours) isFresh(p *peer, now int64) bool {
	return p.incarnation != 0 && p.version != 0 && now-p.refreshed <= n.cfg.rowLife()
}

// isHeard reports whether this processor hears a peer.
func (n *neighbours) isHeard(p *peer, now int64) bool {
	return p.confirmed && p.heard != 0 && n.silence(p, now) <= n.silenceLimit(p)
}

// silenceLimit returns how long a peer may be silent and still count as heard.
// Of processors in another configuration only the Beacons are heard, which are
// less frequent: one of them may be lost.
func (n *neighbours) silenceLimit(p *peer) int64 {
	if n.current.isMember(p) {
		return n.cfg.FailureTimeout
	}
	return max(n.cfg.FailureTimeout, n.cfg.BeaconInterval*5/2)
}

// silence returns how long a peer has been silent, not counting pauses of this
// processor. Right after a pause it does not grow, because datagrams that arrived
// during the pause may not have been read yet.
func (n *neighbours) silence(p *peer, now int64) int64 {
	if since := n.runningSince; now-since < n.cfg.FailureTimeout/2 {
		return max(since-p.heard, 0)
	}
	return now - p.heard
}

// noteTraffic notes which members were heard in the current configuration.
func (n *neighbours) noteTraffic() {
	if n.current.session == nil {
		return
	}
	for i, mb := range n.current.session.Members() {
		if p := n.find(mb.ID); p != nil && p.incarnation == mb.Incarnation && p.heard != 0 {
			if at := n.current.session.LastHeard(i); at > p.heard {
				p.hear(at)
			}
		}
	}
}
