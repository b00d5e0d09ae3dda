package evs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"stampede/internal/backoff"
)

// Host names in Config are looked up again and again, because the addresses behind them change:
// hosts move, and the name of a service gets more addresses while its hosts start. Each name has a
// goroutine for that, because the answer of a name server can take seconds.

const (
	lookupLimit    = 5 * time.Second
	minLookupPause = time.Second      // interval between DNS lookups while this processor is alone, or after a new configuration
	maxLookupPause = 30 * time.Second // limit of the backoff between DNS lookups while the configuration is stable
	maxSeeds       = 1024             // greatest number of addresses that are used of one peer's host name
)

// lookUp returns the addresses of a host. Tests replace it.
var lookUp = func(ctx context.Context, host string) ([]netip.Addr, error) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range found {
		found[i] = found[i].Unmap()
	}
	return found, err
}

// followNames tells the protocol the addresses of the present PeerNames, until the processor ends or
// followNames is called again.
func (p *Processor) followNames() {
	c := p.links.config.Load()
	ctx, cancel := context.WithCancel(context.Background())
	if before := p.links.stopLookups.Swap(&cancel); before != nil {
		(*before)()
	}
	if len(c.PeerNames) == 0 {
		return
	}
	go func() {
		select {
		case <-p.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	found := make([][]netip.AddrPort, len(c.PeerNames)) // only the loop uses it
	for i, name := range c.PeerNames {
		go p.followName(ctx, name, func(now []netip.AddrPort) {
			if found[i] = now; ctx.Err() == nil {
				p.loop.core.SetSeeds(p.seeds(slices.Concat(append(found, c.Peers)...)))
			}
		})
	}
	if _, ok := p.net.(hostNetwork); ok && c.namesChooseInterface() && !p.links.isWatched() {
		go p.watchRoute(ctx, c)
	}
}

// followName looks up one name again and again. After each success it lets the loop call found with
// the addresses. After a failure it calls nothing, so the addresses found before stay in use.
func (p *Processor) followName(ctx context.Context, name string, found func([]netip.AddrPort)) {
	defer p.noteLookup(name, nil)
	failed, pause, last := false, minLookupPause, ConfigID{}
	for ctx.Err() == nil {
		addresses, err := lookUpPeer(ctx, name, p.facts.Local.Addr().Is6())
		if p.noteLookup(name, err); ctx.Err() != nil {
			break
		}
		if err == nil {
			p.callInLoop(ctx, func() { found(addresses[:min(len(addresses), maxSeeds)]) })
		} else if _, is := errors.AsType[*ipVersionError](err); is && !failed {
			p.warn("cannot use a peer's name", "peer", name, "error", err)
		} else if !failed {
			p.warn("cannot find a peer by its name: check the name and the name server; trying again", "peer", name, "error", err)
		}
		failed = err != nil

		now := p.Configuration()
		if pause = backoff.Grow(pause, 2, minLookupPause, maxLookupPause); len(now.Members) < 2 || now.ID != last {
			pause = minLookupPause
		}
		last = now.ID
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// noteLookup remembers a name without a usable address, for Stats.Advice.
func (p *Processor) noteLookup(name string, err error) {
	s := &p.stats
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.unknownPeer, s.lookupError = name, err
	} else if s.unknownPeer == name {
		s.unknownPeer = ""
	}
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
