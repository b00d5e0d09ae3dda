package evs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// lookUp returns the addresses of a host. Tests replace it.
var lookUp = func(ctx context.Context, host string) ([]netip.Addr, error) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range found {
		found[i] = found[i].Unmap()
	}
	return found, err
}

// LookUpPeers returns Peers and the present addresses of PeerNames that have the IP version of Bind.
// It waits for the name servers for up to 5 seconds. If some names have no such address, it returns
// an error that lists them, together with the addresses of the other names.
func (c Config) LookUpPeers(ctx context.Context) ([]netip.AddrPort, error) {
	v6 := c.withDefaults().Bind.Addr().Unmap().Is6()
	found, errs := make([][]netip.AddrPort, len(c.PeerNames)), make([]error, len(c.PeerNames))
	var all sync.WaitGroup
	for i, name := range c.PeerNames {
		all.Go(func() { found[i], errs[i] = lookUpPeer(ctx, name, v6) })
	}
	all.Wait()
	return slices.Concat(append([][]netip.AddrPort{c.Peers}, found...)...), errors.Join(errs...)
}

// lookUpPeer returns the addresses that one of Config.PeerNames has.
func lookUpPeer(ctx context.Context, name string, v6 bool) (found []netip.AddrPort, err error) {
	host, port, err := splitName(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupLimit)
	defer cancel()
	addresses, err := lookUp(ctx, host)
	if err != nil || len(addresses) == 0 {
		return nil, err
	}
	for _, a := range addresses {
		if a.Is6() == v6 {
			found = append(found, netip.AddrPortFrom(a, port))
		}
	}
	if found == nil {
		return nil, &ipVersionError{host, addresses[0]}
	}
	return found, nil
}

// ipVersionError reports a name whose addresses all have another IP version than the processor.
type ipVersionError struct {
	host    string
	address netip.Addr // one of the addresses that the host name resolves to, for the error's text
}

func (e *ipVersionError) Error() string {
	has, uses, bind := "IPv6", "IPv4", "[::]"
	if e.address.Is4() {
		has, uses, bind = uses, has, "0.0.0.0"
	}
	return fmt.Sprintf("%s has only %s addresses (%v), but this processor uses %s: set bind to an %[2]s address or to %[5]s with a port, "+
		"or give the name an %[4]s address", e.host, has, e.address, uses, bind)
}

// splitName returns the host and the port of "db1.example.org:5501".
func splitName(name string) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(name)
	n, wrong := strconv.ParseUint(text, 10, 16)
	if err != nil || wrong != nil || host == "" || n == 0 {
		return "", 0, fmt.Errorf("%q is not a host name and port, such as db1.example.org:5501", name)
	}
	return host, uint16(n), nil
}

// findBind replaces the address in Bind by one that BindName has and that belongs to this host. It
// takes the IP version of Multicast or the first of Peers. Without these it prefers IPv4, so that all
// processors of a cluster choose the same version.
func (c *Config) findBind() error {
	if c.BindName == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupLimit)
	defer cancel()
	addresses, err := lookUp(ctx, c.BindName)
	if err != nil {
		return invalid("Config.BindName", "%w: use an address of this host", err)
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	far := c.Multicast
	if !far.IsValid() && len(c.Peers) > 0 {
		far = c.Peers[0]
	}
	var best netip.Addr
	for _, a := range addresses {
		if hasIP(own, a.AsSlice()) && !a.IsLoopback() && (!far.IsValid() || far.Addr().Unmap().Is6() == a.Is6()) && (!best.IsValid() || a.Is4()) {
			best = a
		}
	}
	if is6 := far.Addr().Unmap().Is6(); far.IsValid() && !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return a.Is6() == is6 }) {
		return invalid("Config.BindName", "%s stands for %v, and the others are at %v: use only IPv4 or only IPv6 for bind, multicast and peers",
			c.BindName, addresses, far)
	}
	if !best.IsValid() {
		return invalid("Config.BindName", "%s stands for %v, and at none of these addresses can others reach this host: "+
			"use one that the command ip address shows", c.BindName, addresses)
	}
	c.Bind = netip.AddrPortFrom(best, c.Bind.Port())
	return nil
}

// Without an address in Config.Bind, the route to the peers decides on the interface. Names make that hard: /etc/hosts often gives
// the host's own name a loopback address, and the names of other hosts may be unknown until these have started.
//
//	peers                                    interface
//	some address that is not loopback        the one on the route to it
//	localhost, or several loopback sockets   loopback: the cluster is on one host
//	otherwise                                the one of the default route, until watcher.watchInterface knows better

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

// hasIP reports whether ip is among the addresses of an interface or a host.
func hasIP(own []net.Addr, ip net.IP) bool {
	return slices.ContainsFunc(own, func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(ip) })
}
