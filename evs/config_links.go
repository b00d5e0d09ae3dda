package evs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"stampede/sock"
)

// MaxLinks is the greatest number of links of a processor, the first one included.
const MaxLinks = sock.MaxLinks

// Link is a further local address of a processor. Its fields mean what those of Config mean for the first link.
type Link struct {
	Bind      netip.AddrPort
	BindName  string
	Interface string
	Multicast netip.AddrPort // multicast address and port on this link; default: Config.Multicast
}

// onLink returns c as if k were its only link.
func (c Config) onLink(k Link) *Config {
	c.Bind, c.BindName, c.Interface, c.Multicast, c.Links = k.Bind, k.BindName, k.Interface, cmp.Or(k.Multicast, c.Multicast), nil
	return &c
}

// socketLinks returns the fields of a sock.Config that describe the links of c, with the addresses of their names.
func (c Config) socketLinks(ctx context.Context) (all sock.Config, err error) {
	if err := c.findBind(ctx); err != nil {
		return all, err
	}
	all = sock.Config{Bind: c.Bind, Group: c.Multicast, Interface: c.Interface}
	if !c.Multicast.IsValid() {
		all.Peers = c.Peers
	}
	for i, k := range c.Links {
		one := c.onLink(k)
		if err := one.findBind(ctx); err != nil {
			if e, ok := errors.AsType[*ConfigError](err); ok {
				e.Field = fmt.Sprintf("Config.Links[%d].BindName", i)
			}
			return all, err
		}
		if !one.Bind.IsValid() && c.Bind.Addr().Unmap().Is6() {
			one.Bind = netip.AddrPortFrom(netip.IPv6Unspecified(), k.Bind.Port())
		}
		all.Links = append(all.Links, sock.Link{Bind: one.Bind, Group: one.Multicast, Interface: k.Interface})
	}
	return all, nil
}

// allLinks returns the first link of c and the others.
func (c *Config) allLinks() []Link {
	return append([]Link{{c.Bind, c.BindName, c.Interface, c.Multicast}}, c.Links...)
}

// unmapAddresses replaces IPv4 addresses that are mapped into IPv6, as package net returns them, by plain ones.
// It copies the slices and the map, which belong to the caller.
func (c *Config) unmapAddresses() {
	c.Bind = unmap(c.Bind)
	c.Multicast = unmap(c.Multicast)
	c.Peers = slices.Clone(c.Peers)
	for i, a := range c.Peers {
		c.Peers[i] = unmap(a)
	}
	c.Links = slices.Clone(c.Links)
	for i, k := range c.Links {
		c.Links[i].Bind = unmap(k.Bind)
		c.Links[i].Multicast = unmap(k.Multicast)
	}
	if given := c.PeerLinks; given != nil {
		c.PeerLinks = make(map[netip.Addr]int, len(given))
		for a, link := range given {
			c.PeerLinks[a.Unmap()] = link
		}
	}
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
