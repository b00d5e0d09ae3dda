package links

import (
	"net/netip"
	"slices"

	"stampede/batch"
	"stampede/wire"
)

// A datagram is sealed once, however many paths it takes, so that the receiver can recognize the
// copies. Therefore trains are routed in two steps. Before they are sealed, Add and MarkRepairs write
// a Way to Train.Link. After that, Spread replaces each train by one for each of its paths.

// Way says which paths a train takes.
type Way uint8

const (
	dataWay    Way = iota // route on the links that members report as working; a unicast destination is a member's known address
	repairWay             // route a retransmission or its request on all paths; a unicast destination is a member's known address
	Everywhere            // route on all paths to the destination, which need not be a member
	firstLink             // route on link 0 only; firstLink+n routes on link n only (see On)
)

// On returns the way on one link, to Train.To itself or to all members.
func On(link uint8) Way { return firstLink + Way(link) }

// Add adds a datagram that does not come from order.Session to out.
func (t *Table) Add(out *batch.SendBatch, w Way, to netip.AddrPort, d *batch.Datagram) {
	if !t.several {
		out.Add(to, d)
		return
	}
	out.AddAlone(to, d)
	out.Trains[len(out.Trains)-1].Link = uint8(w)
}

// MarkRepairs lets some trains of order.Session take all paths: repeated requests, and single
// retransmissions to all, which answer a third request. The rest stays on the data's links. On a faster
// link it would overtake the data, which would then be requested. And if the second answer always
// arrived, its sender would conclude that the network loses trains.
//
// isNew reports whether a Stream datagram is sent for the first time. If it is nil, the
// configuration is changing, no Hellos tell which paths work, and all trains take all paths.
func (t *Table) MarkRepairs(out *batch.SendBatch, isNew func(*wire.Header) bool) {
	for i := range out.Trains {
		train := &out.Trains[i]
		if Way(train.Link) == dataWay && (isNew == nil || train.Count == 1 && t.isRepeat(out.Iov(train)[0], !train.To.IsValid(), isNew)) {
			train.Link = uint8(repairWay)
		}
	}
}

// isRepeat reports whether the datagram that begins with b is a repeated request, or a retransmission to all.
func (t *Table) isRepeat(b []byte, toAll bool, isNew func(*wire.Header) bool) bool {
	wire.ReadHeader(b, &t.header)
	if t.header.Kind == wire.KindNack {
		t.nack.Parse(b[wire.HeaderBytes:]) // this processor has just written it
		return slices.ContainsFunc(t.nack.Ranges, func(r wire.Range) bool { return r.Tries > 0 })
	}
	return toAll && (t.header.Kind == wire.KindPiece || t.header.Kind == wire.KindStream && !isNew(&t.header))
}

// choice is where the data for all members goes.
type choice struct {
	stale  bool // whether paths or members' reports have changed, so that the links for data must be chosen again
	chosen set  // bit set of the links chosen for data, which together reach every member that reports a usable link
	extra  set  // bit set of further links that carry data while it is unsure which links reach some member
}

// usable returns the open links that a member lists.
func (t *Table) usable(p *Peer) set { return p.peerList & t.open }

// isUnsure reports whether a member needs all paths: one side is in doubt, or the member has sent no usable list.
func (t *Table) isUnsure(p *Peer) bool { return p.inDoubt || p.ownList == 0 || t.usable(p) == 0 }

// choose takes the first of the links that most members list, and repeats that for the remaining
// members. It reports whether the result has changed.
func (t *Table) choose() (changed bool) {
	if !t.stale {
		return false
	}
	var c choice
	for {
		var votes [wire.MaxAddresses]int
		for p := range t.others() {
			if t.usable(p)&c.chosen == 0 {
				for k := range t.usable(p).all() {
					votes[k]++
				}
			}
		}
		most := slices.Max(votes[:])
		if most == 0 {
			break
		}
		c.chosen |= 1 << slices.Index(votes[:], most)
	}
	for p := range t.others() {
		if t.isUnsure(p) {
			c.extra |= (p.links() | p.peerList) & t.open
		}
	}
	changed, t.choice = c.chosen|c.extra != t.chosen|t.extra, c
	return changed
}

// dataPath returns the path for what only one member gets, or nil if it must get that on all paths.
func (t *Table) dataPath(p *Peer) (best *path) {
	links := t.usable(p)
	if !t.unicast && links&t.chosen != 0 {
		links &= t.chosen
	}
	for _, x := range p.paths {
		if links.has(x.Link) && (best == nil || x.Link == best.Link && x.fault < best.fault) {
			best = x
		}
	}
	return best
}

// SendCopies makes a peer get unicast copies of all multicast datagrams until a time.
func (t *Table) SendCopies(p *Peer, until int64) {
	if p.copiesUntil = until; !slices.Contains(t.copies, p) {
		t.copies = append(t.copies, p)
	}
}

// GetsCopies reports whether p gets unicast copies of multicast datagrams.
func (p *Peer) GetsCopies(now int64) bool { return now < p.copiesUntil }

// Spread replaces each train by one for each link or path that it must take. With one link at all
// processors, a train to all stays one, even without multicast.
func (t *Table) Spread(now int64, out *batch.SendBatch) {
	if !t.several && len(t.copies) == 0 {
		return
	}
	t.copies = slices.DeleteFunc(t.copies, func(p *Peer) bool { return !p.GetsCopies(now) })
	t.trains = append(t.trains[:0], out.Trains...)
	if t.several {
		t.choose()
		out.Trains = out.Trains[:0]
		for _, train := range t.trains {
			t.spread(out, train)
		}
	}
	for _, train := range t.trains {
		if !train.To.IsValid() {
			for _, p := range t.copies {
				t.sendTo(out, train, p)
			}
		}
	}
}

func (t *Table) spread(out *batch.SendBatch, train batch.Train) {
	w, links := Way(train.Link), t.open
	switch {
	case w >= firstLink && (train.To.IsValid() || !t.unicast):
		links &= 1 << (w - firstLink)
	case train.To.IsValid():
		p := t.peers[train.To]
		if i := slices.Index(t.names, train.To); w != Everywhere && i >= 0 {
			p = t.members[i]
		}
		if p != nil {
			if w == dataWay {
				p.directedDue = silentHellos
			}
			t.sendTo(out, train, p)
			return
		}
		links &= t.guess(train.To.Addr())
	case t.unicast:
		for p := range t.others() {
			t.sendTo(out, train, p)
		}
		return
	case w == dataWay:
		links = t.chosen | t.extra
	}
	for train.Link = range links.all() {
		out.Trains = append(out.Trains, train)
	}
}

// sendTo adds a train for each path to a peer that the train's way includes.
func (t *Table) sendTo(out *batch.SendBatch, train batch.Train, p *Peer) {
	w, links := Way(train.Link), t.open
	var only *path
	if w >= firstLink {
		links &= 1 << (w - firstLink)
	} else if w == dataWay && !t.isUnsure(p) {
		only = t.dataPath(p)
	}
	for _, x := range p.paths {
		if links.has(x.Link) && (only == nil || x == only) {
			train.Link, train.To = x.Link, x.Address
			out.Trains = append(out.Trains, train)
		}
	}
}
