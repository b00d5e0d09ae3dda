package evs

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// checkListed warns if the peers list this host at another address than the one at which it listens. The cluster then
// works only while some host runs that is listed correctly. The socket must not take the listed address by itself,
// because that may float, be shared by all hosts, or be unknown to firewalls.
func (w *watcher) checkListed() {
	c := w.links.config.Load()
	if w.net.host == nil || c.Multicast.IsValid() || !choosesItsAddress(c) {
		return
	}
	w.stats.mu.Lock()
	listed := listedPeers(c, w.stats.named, nil)
	w.stats.mu.Unlock()
	added := difference(listed, w.listed)
	w.listed = listed
	local := w.net.facts.Local
	isLocal := func(a netip.AddrPort) bool {
		return a.Port() == local.Port() && a.Addr().WithZone("") == local.Addr().WithZone("")
	}
	if len(added) == 0 || slices.ContainsFunc(listed, isLocal) {
		return
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return
	}
	for _, a := range added {
		if a.Port() == local.Port() && !isLoopback(a) && hasIP(own, a.Addr().AsSlice()) {
			w.log.warn("peers lists this host at an address at which it does not listen, so the others may not find it after a restart", "listed", a, "local", local,
				"advice", fmt.Sprintf("set bind to %v; but if that address floats, is shared or cannot be reached, list %v in peers on all hosts", a, local))
		}
	}
}

// choosesItsAddress reports whether the settings name no address of this host, so that the processor has chosen one.
func choosesItsAddress(c *Config) bool {
	bind := c.Bind.Addr()
	return len(c.Links) == 0 && c.BindName == "" && (!bind.IsValid() || bind.IsUnspecified())
}
