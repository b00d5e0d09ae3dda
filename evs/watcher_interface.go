package evs

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Without an address in Config.Bind, the route to the peers decides on the interface. Names make that hard: /etc/hosts often gives
// the host's own name a loopback address, and the names of other hosts may be unknown until these have started.
//
//	peers                                    interface
//	some address that is not loopback        the one on the route to it
//	localhost, or several loopback sockets   loopback: the cluster is on one host
//	otherwise                                the one of the default route, until watchRoute knows better

// debianHost is the address that Debian's installer gives to the name of the host. No processor binds to it by default.
var debianHost = netip.AddrFrom4([4]byte{127, 0, 1, 1})

func isLoopback(a netip.AddrPort) bool { return a.Addr().Unmap().IsLoopback() }

// namesChooseInterface reports whether the interface depends on the addresses of PeerNames.
func (c *Config) namesChooseInterface() bool {
	return len(c.PeerNames) > 0 && !c.Multicast.IsValid() && c.Bind.Addr().IsUnspecified() && c.BindName == "" && c.Interface == "" &&
		!slices.ContainsFunc(c.Peers, func(a netip.AddrPort) bool { return !isLoopback(a) })
}

// routePeers returns the peers whose route decides on the interface; nil stands for the default route. found is from
// LookUpPeers, and complete is false if that has failed for some name.
func (c *Config) routePeers(found []netip.AddrPort, complete bool) []netip.AddrPort {
	if others := slices.DeleteFunc(slices.Clone(found), isLoopback); len(others) > 0 {
		return others
	}
	several := slices.ContainsFunc(found, func(a netip.AddrPort) bool { return a != found[0] }) &&
		!slices.ContainsFunc(found, func(a netip.AddrPort) bool { return a.Addr() == debianHost })
	localhost := !slices.ContainsFunc(c.PeerNames, func(name string) bool { return !isLocalhost(name) })
	if localhost || complete && several || !hasNetwork(c.Bind.Addr().Unmap().Is6()) {
		return found
	}
	return nil
}

// isLocalhost reports whether one of Config.PeerNames means the loopback interface on every host (RFC 6761, section 6.3).
func isLocalhost(name string) bool {
	host, _, _ := splitName(name)
	if a, err := netip.ParseAddr(host); err == nil {
		return a.IsLoopback()
	}
	labels := strings.Split(strings.ToLower(host), ".")
	return slices.Contains(labels, "localhost") || labels[0] == "ip6-localhost"
}

// hasNetwork reports whether this host has an address of that IP version at which others may reach it.
func hasNetwork(v6 bool) bool {
	own, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.IsGlobalUnicast() && (n.IP.To4() == nil) == v6
	})
}

// seeds returns the addresses at which to look for these peers. A loopback address stands for this host, so
// its processor may be bound to the same address as this one.
func (p *Processor) seeds(peers []netip.AddrPort) []netip.AddrPort {
	own, list := p.facts.Local, slices.Clip(peers)
	for _, a := range peers {
		if own.IsValid() && a.Port() != own.Port() && (isLoopback(a) && !isLoopback(own) || a.Addr() == debianHost) {
			list = append(list, netip.AddrPortFrom(own.Addr(), a.Port()))
		}
	}
	return list
}

// routeInterval is the time between two checks of watchRoute.
const routeInterval = 2 * time.Second

// routeError is why watchRoute ends a processor.
type routeError struct{ error }

// WrongInterface tells a daemon that a new processor with the same settings will work.
func (routeError) WrongInterface() {}

// watchRoute ends the processor if it is alone, and Config.PeerNames now call for another interface. A new processor can
// bind to the right address. Two checks in a row must fail, because the others may reach this processor all the same.
func (p *Processor) watchRoute(ctx context.Context, c *Config) {
	ticker := time.NewTicker(routeInterval)
	defer ticker.Stop()
	for wrong := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if len(p.Configuration().Members) > 1 || !p.hasWrongInterface(ctx, c) {
			wrong = 0
		} else if wrong++; wrong >= 2 {
			p.failIfAlone(ctx, routeError{fmt.Errorf("the peers %s are not reached through %s, whose address was taken before their names had these addresses: "+
				"start this processor again, or set interface", strings.Join(c.PeerNames, ", "), p.facts.Interface)})
		}
	}
}

// failIfAlone ends the processor with err, unless its configuration has other members. A lookup can take
// seconds, in which they may have joined.
func (p *Processor) failIfAlone(ctx context.Context, err error) {
	p.callInLoop(ctx, func() {
		if p.current == nil || len(p.current.Members) == 1 {
			p.loop.fatal = err
		}
	})
}

// hasWrongInterface reports whether there are routes to the peers, and the socket's interface is on none of them.
func (p *Processor) hasWrongInterface(ctx context.Context, c *Config) (wrong bool) {
	found, err := c.LookUpPeers(ctx)
	peers := c.routePeers(found, err == nil)
	if len(peers) == 0 || isLoopback(peers[0]) {
		return len(peers) == 0 && err == nil && isLoopback(p.facts.Local)
	}
	ifi, err := net.InterfaceByName(p.net.Info().Interface)
	if err != nil {
		return false // watchHost reports it
	}
	own, _ := ifi.Addrs()
	for _, a := range peers[:min(len(peers), maxSeeds)] {
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a)) // sends nothing
		if err != nil {
			continue
		}
		from := conn.LocalAddr().(*net.UDPAddr).IP
		conn.Close()
		if hasIP(own, from) {
			return false
		}
		wrong = true
	}
	return wrong
}

// hasIP reports whether ip is among the addresses of an interface or a host.
func hasIP(own []net.Addr, ip net.IP) bool {
	return slices.ContainsFunc(own, func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(ip) })
}
