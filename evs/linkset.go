package evs

import (
	"net/netip"
	"sync/atomic"

	"stampede/sock"
)

// linkSet is the links and the peers of a processor. Any goroutine may read it. Only the watcher changes it.
type linkSet struct {
	net    *network
	opened *Config                // the settings that New was given
	config atomic.Pointer[Config] // opened with the changes of SetLinks

	// watched is set if the network opens and closes the links. Otherwise there is one link, and the
	// processor ends if that gets another address.
	watched atomic.Bool
}

func newLinkSet(c *Config, n *network) *linkSet {
	s := &linkSet{net: n, opened: c}
	s.config.Store(c)
	s.watched.Store(n.linked != nil && (c.AwaitAddress || len(n.linked.Links()) > 1))
	return s
}

func (s *linkSet) isWatched() bool { return s.watched.Load() }

// infos returns what the network says of each link.
func (s *linkSet) infos() []sock.LinkInfo {
	if !s.isWatched() {
		return []sock.LinkInfo{{Info: s.net.Info()}}
	}
	return s.net.linked.Links()
}

// presentAddresses returns the address that the network has on each link.
func (s *linkSet) presentAddresses() (all []netip.AddrPort) {
	for _, k := range s.infos() {
		all = append(all, k.Local)
	}
	return all
}
