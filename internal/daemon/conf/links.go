package conf

import (
	"reflect"

	"stampede/evs"
)

// PerLink is the value of a key that takes one value, or a list with a value for each link.
type PerLink[T any] []T

func (PerLink[T]) perLink() {}

// isPerLink reports whether t is a PerLink.
func isPerLink(t reflect.Type) bool { return t.Implements(reflect.TypeFor[interface{ perLink() }]()) }

// Of returns the value for link i, from 0. A single value holds for all links.
func (p PerLink[T]) Of(i int) (value T) {
	if len(p) > 0 {
		value = p[min(i, len(p)-1)]
	}
	return value
}

// setLinks sets the fields of c that describe its links.
func (s *Settings) setLinks(c *evs.Config) error {
	groups := s.Multicast
	if s.Transport == Unicast {
		groups = nil
	}
	n := max(len(s.Bind), len(s.Interface), 1)
	links := make([]evs.Link, n)
	for i := range links {
		k := &links[i]
		k.Bind, k.BindName = s.Bind.Of(i).split()
		k.Interface, k.Multicast = s.Interface.Of(i), groups.Of(i)
	}
	first := links[0]
	c.Bind, c.BindName, c.Interface, c.Multicast = first.Bind, first.BindName, first.Interface, first.Multicast
	if n > 1 {
		c.Links = links[1:]
	}
	onlyPort := len(s.Bind) == 1 && first.BindName == "" && first.Bind.Addr().IsUnspecified()
	switch {
	case len(s.Bind) > evs.MaxLinks:
		return s.wrong("bind", "%d links are too many: use at most %d", n, evs.MaxLinks)
	case n > evs.MaxLinks:
		return s.wrong("interface", "%d links are too many: use at most %d", n, evs.MaxLinks)
	case len(s.Interface) > 0 && len(s.Interface) < n:
		return s.wrong("interface", "bind has %d links: name an interface for each, or none", n)
	case len(s.Bind) > 0 && len(s.Bind) < n && !onlyPort:
		return s.wrong("bind", "interface has %d links: give an address for each, or only the port, as in 0.0.0.0:5501", n)
	case len(groups) > 1 && len(groups) != n:
		return s.wrong("multicast", "%d addresses do not fit the number of links in bind, %d: give one for all links, or one for each", len(groups), n)
	}
	return nil
}

// checkLinks reports an address that no link can have.
func (s *Settings) checkLinks() error {
	for _, m := range s.Multicast {
		if s.Transport != Unicast && (!m.Addr().Unmap().IsMulticast() || m.Port() == 0) {
			return s.wrong("multicast", "%v is not a multicast address and port, such as 239.192.7.1:5500", m)
		}
	}
	for _, a := range s.Bind {
		if at, _ := a.split(); at.Addr().Unmap().IsMulticast() {
			return s.wrong("bind", "%v is a multicast address: use an address of this machine", at)
		}
	}
	return nil
}
