package corosync

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"stampede/evs"
	"stampede/internal/corosync/abi"
)

// The values of corosync_cfg_shutdown_flags_t.
const (
	shutdownRequest = iota
	shutdownRegardless
	shutdownImmediate
)

// shutdownTimeout is the time that programs have to answer a request to shut down. Silence counts as no.
const shutdownTimeout = 5 * time.Second

// shutdown is a request to shut down the daemon.
type shutdown struct {
	asked    map[*Conn]bool // programs that were asked to agree to the shutdown and have not replied yet
	refused  bool           // whether some program has objected to the shutdown
	answered chan struct{}  // closed when all programs have replied to the shutdown request
}

func (c *Conn) callCfg(call abi.Record) abi.Record {
	s := c.s
	switch call.Code { // these calls may block, so they run without the lock
	case abi.CallCfgShutdown:
		return abi.Answer(c.tryShutdown(call.Word(0)))
	case abi.CallCfgNodeStatus:
		return s.nodeStatus(call.Word(0))
	case abi.CallCfgReload:
		if s.reload() != nil {
			return abi.Answer(abi.ErrInvalidParam) // the log has the reason
		}
	}
	s.mu.Lock()
	defer s.unlock()
	switch call.Code {
	case abi.CallCfgReload:
		return s.sendOrRefuse(abi.Record{Code: messageReload})
	case abi.CallCfgKill:
		if !slices.Contains(s.ring.Members, call.Word(0)) {
			return abi.Answer(abi.ErrNotExist)
		}
		return s.sendOrRefuse(abi.Record{Code: messageKill, Words: []uint32{call.Word(0)}, Data: slices.Clone(call.Data[:min(len(call.Data), 256)])})
	case abi.CallCfgAddresses:
		return s.addresses(cmp.Or(call.Word(0), s.NodeID()))
	case abi.CallCfgTrack:
		if c.tracksShutdown = call.Word(0) != 0; !c.tracksShutdown {
			s.reply(c, true)
		}
	case abi.CallCfgReply:
		if s.shutdown == nil {
			return abi.Answer(abi.ErrAccess)
		}
		s.reply(c, call.Word(0) != 0)
	case abi.CallCfgReopenLogs: // the daemon logs to standard error, and has no file to reopen
	default:
		return abi.Answer(abi.ErrNotSupported)
	}
	return abi.Answer(abi.OK)
}

// sendOrRefuse sends a message for a program, unless too many wait. s.mu is held.
func (s *Service) sendOrRefuse(message abi.Record) (answer abi.Record) {
	if len(s.unsent) >= maxUnsent {
		return abi.Answer(abi.ErrTryAgain)
	}
	s.send(message)
	return abi.Answer(abi.OK)
}

// tryShutdown asks the other subscribed programs whether the daemon may stop, and waits for their answers.
func (c *Conn) tryShutdown(flags uint32) (result uint32) {
	s := c.s
	s.mu.Lock()
	defer s.unlock()
	switch {
	case flags > shutdownImmediate:
		return abi.ErrInvalidParam
	case flags == shutdownImmediate:
		return abi.OK
	case s.shutdown != nil:
		return abi.ErrExist
	}
	request := &shutdown{asked: map[*Conn]bool{}, answered: make(chan struct{})}
	for other := range s.conns {
		if other.tracksShutdown && other != c {
			request.asked[other] = true
			other.Notify(abi.Record{Code: abi.EventCfgShutdown, Words: []uint32{flags}})
		}
	}
	if len(request.asked) > 0 {
		s.shutdown = request
		s.unlock()
		select {
		case <-request.answered:
		case <-time.After(shutdownTimeout):
		case <-s.ctx.Done():
		}
		s.mu.Lock()
		s.shutdown = nil
	}
	if flags == shutdownRequest && (request.refused || len(request.asked) > 0) {
		return abi.ErrBusy
	}
	return abi.OK
}

// reply counts a program's reply to the request to shut down, if the program was asked. s.mu is held.
func (s *Service) reply(c *Conn, yes bool) {
	if r := s.shutdown; r != nil && r.asked[c] {
		r.refused = r.refused || !yes
		if delete(r.asked, c); len(r.asked) == 0 {
			close(r.answered)
		}
	}
}

// linksOf returns the addresses of a node by link, or nil if it is not in the node list. s.mu is held.
func (s *Service) linksOf(id uint32) []netip.Addr {
	for _, n := range s.settings.Nodes {
		if n.ID == id {
			return n.Links
		}
	}
	return nil
}

// addresses answers abi.CallCfgAddresses. s.mu is held.
func (s *Service) addresses(id uint32) abi.Record {
	a := abi.Answer(abi.ErrNotExist)
	for _, addr := range s.linksOf(id) {
		if !addr.IsValid() {
			continue
		}
		version, b := uint32(6), [16]byte{}
		if copy(b[:], addr.Unmap().AsSlice()) == 4 {
			version = 4
		}
		a = abi.Record{Code: abi.OK, Words: append(a.Words, version), Data: append(a.Data, b[:]...)}
	}
	return a
}

// linkState is the state of one link between this host and a node. The zero value means that one of them lacks the link.
type linkState struct {
	own, theirs netip.Addr
	connected   bool
	mtu         uint32
}

// linksTo returns the links to a node by their number, or nil if it is not in the node list.
func (s *Service) linksTo(id uint32, states []evs.LinkState) (links []linkState, reachable bool) {
	s.mu.Lock()
	own, theirs, reachable := s.linksOf(s.NodeID()), s.linksOf(id), slices.Contains(s.ring.Members, id)
	s.unlock()
	if theirs == nil {
		return nil, false
	}
	links = make([]linkState, abi.MaxLinks)
	for i := range min(len(links), len(own), len(theirs)) {
		if own[i].IsValid() && theirs[i].IsValid() {
			connected := reachable && (id == s.NodeID() || isConnected(states, own[i], id))
			links[i] = linkState{own[i], theirs[i], connected, uint32(s.p.Info().DatagramBytes)}
		}
	}
	return links, reachable
}

// nodeStatus answers abi.CallCfgNodeStatus.
func (s *Service) nodeStatus(id uint32) abi.Record {
	links, reachable := s.linksTo(id, s.p.Stats().Links)
	if links == nil {
		return abi.Answer(abi.ErrNotExist)
	}
	a := abi.Answer(abi.OK, abi.Bool(reachable))
	for _, l := range links {
		a.Words = append(a.Words, abi.Bool(l.own.IsValid()), abi.Bool(l.connected), l.mtu)
		for _, addr := range []netip.Addr{l.own, l.theirs} {
			a.Data = append(addr.AppendTo(a.Data), 0)
		}
	}
	return a
}

// isConnected reports whether the link with the local address own carries datagrams to and from a member. A single link always does.
func isConnected(links []evs.LinkState, own netip.Addr, member uint32) bool {
	return slices.ContainsFunc(links, func(l evs.LinkState) bool {
		return l.Address.Addr().WithZone("") == own.WithZone("") && (len(links) == 1 || // a single link lists no members
			slices.ContainsFunc(l.Members, func(m evs.LinkMember) bool { return uint32(m.ID) == member && m.Arrives && m.Reaches }))
	})
}
