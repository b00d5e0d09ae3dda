package sock

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
)

// MaxLinks is the greatest number of links of a socket, the first one included.
const MaxLinks = 8

// Link is a further local address of a socket. Its fields mean what those of Config mean for the first link.
type Link struct {
	Bind      netip.AddrPort
	Group     netip.AddrPort // multicast address and port on this link; zero = the same as Config.Group
	Interface string
}

// LinkInfo is the state of a link. While the link is closed, Local is not valid.
type LinkInfo struct {
	Info
	Err error // why the link is closed, or did not work at the last check; nil = nothing is wrong
}

// severalLinks is the implementation of a Socket whose links CheckLinks opens and closes. Its methods lock the socket themselves.
type severalLinks interface {
	states() []LinkInfo
	linkTo(to netip.Addr) (link int, ok bool)
	findRoutes(peers []netip.AddrPort)
	check()
}

func (s *Socket) several() (severalLinks, bool) {
	l, ok := s.current.Load().impl.(severalLinks)
	return l, ok
}

// Links returns the state of each link, in the order of their numbers.
func (s *Socket) Links() []LinkInfo {
	if l, ok := s.several(); ok {
		return l.states()
	}
	return []LinkInfo{{Info: s.Info()}}
}

// LinkTo returns the number of the link whose network has an address, or else of the link from whose address
// the route leaves by its own interface. A closed link keeps its network until the links are changed. ok is
// false unless there is exactly one such link. A socket with one link always returns that link. With several, LinkTo
// can wait for the kernel, for example while a NIC is reset, so call it beside the loop.
func (s *Socket) LinkTo(to netip.Addr) (link int, ok bool) {
	if l, ok := s.several(); ok {
		return l.linkTo(to.Unmap())
	}
	return 0, true
}

// CheckLinks closes each link that has lost its address, or that needs its interface while that is down or gone,
// and tries to open the links that were closed before. This can take milliseconds, so call it beside the loop,
// about once a second. The loop follows in its next receive. If the socket was opened with one link and without
// Config.AwaitAddress, CheckLinks does nothing until its links are changed: use CheckHost.
func (s *Socket) CheckLinks() {
	if l, ok := s.several(); ok {
		l.check()
	}
}

// LinkChange is a change of a socket's links that PrepareLinks has checked.
type LinkChange struct {
	// From has an element for each link after the change: the number that the link has now, or -1 if it is
	// closed or new. The links that From does not name are removed.
	From []int
	// Apply makes the change. Only the loop may call it, and before any other change is prepared. The next
	// CheckLinks opens the new links.
	Apply func() error
}

// PrepareLinks returns the change that gives the socket the links of to. Only Bind, Group, Interface, Links and
// Peers count; Peers only for the choice of an interface and of the size of datagrams. A link that stays goes on without losing a packet.
// The IP version, and whether there is multicast, cannot change.
func (s *Socket) PrepareLinks(to Config) (change LinkChange, err error) {
	c := *s.config
	c.Bind, c.Group, c.Interface, c.Links, c.Peers = to.Bind, to.Group, to.Interface, to.Links, to.Peers
	configs, err := c.linkConfigs()
	if err != nil {
		return change, err
	}
	if i := s.info(); c.Group.IsValid() != i.Multicast || i.Local.IsValid() && c.Bind.IsValid() && c.Bind.Addr().Unmap().Is6() != i.Local.Addr().Is6() {
		return change, invalid("Bind", "an open socket cannot change its IP version, or between multicast and unicast")
	}
	present := s.Links()
	for _, c := range configs {
		from := slices.IndexFunc(present, c.describes)
		if change.From = append(change.From, from); from >= 0 {
			present[from] = LinkInfo{}
		}
	}
	if _, ok := s.several(); !ok && slices.Equal(change.From, []int{0}) {
		change.Apply = func() error { return nil }
	} else if err = c.allowsLinks(); err == nil {
		change.Apply, err = s.prepareLinks(c, configs, change.From)
	}
	return change, err
}

// describes reports whether an open link has what c, the Config of one link, asks for.
func (c Config) describes(k LinkInfo) bool {
	own := c.Bind.Addr()
	if !own.IsValid() || own.IsUnspecified() {
		if own = k.Local.Addr(); c.Interface == "" {
			p, err := newPlan(c)
			if err != nil {
				return false
			}
			own = p.ifAddr
		}
	}
	if c.Interface != "" {
		if ifi, err := interfaceByName(c.Interface); err != nil || ifi.Name != k.Interface {
			return false
		}
	}
	return k.Local.IsValid() && c.Group == k.Group && cmp.Or(c.Bind.Port(), k.Local.Port()) == k.Local.Port() &&
		(own == k.Local.Addr() || own == k.Local.Addr().WithZone(""))
}

// allowsLinks returns an error if a socket with c cannot open and close links.
func (c Config) allowsLinks() error {
	switch {
	case runtime.GOOS != "linux":
		return invalid("Links", "several links need Linux: use one")
	case c.Kind == Portable:
		return invalid("Links", "the portable socket has only one link, which cannot change: use another kind of socket")
	case c.Coalesce == On:
		return invalid("Coalesce", "needs a socket with one link")
	}
	return nil
}

// linkConfigs returns a Config for each link of c, or an error that no change of the host can cure.
func (c Config) linkConfigs() ([]Config, error) {
	if len(c.Links) >= MaxLinks {
		return nil, invalid("Links", "%d links are too many: use at most %d", len(c.Links)+1, MaxLinks)
	}
	var all []Config
	v6 := false
	for i, link := range append([]Link{{c.Bind, c.Group, c.Interface}}, c.Links...) {
		p := plan{Config: c}
		p.Bind, p.Group, p.Interface, p.Links = link.Bind, cmp.Or(link.Group, c.Group), link.Interface, nil
		err := errors.Join(p.checkNumbers(), p.checkAddresses())
		own := p.Bind.Addr()
		fixed := own.IsValid() && !own.IsUnspecified()
		switch {
		case err != nil:
		case !fixed && p.Interface == "" && len(c.Links) > 0:
			err = invalid("Bind", "with several links, each one needs an address or an interface")
		case i > 0 && p.v6 != v6:
			err = invalid("Bind", "the links have different IP versions: use only IPv4 or only IPv6")
		case p.multicast() != c.Group.IsValid():
			err = invalid("Group", "the first link has no multicast address: set one for all links, or for none")
		case fixed && p.Bind.Port() != 0 && slices.ContainsFunc(all, func(other Config) bool { return other.Bind == p.Bind }):
			err = invalid("Bind", "two links have the address %v: give each link an address of its own", p.Bind)
		}
		if err != nil {
			return nil, linkError(i, err)
		}
		all, v6 = append(all, p.Config), p.v6
	}
	return all, nil
}

// linkError makes an error about the Config of link i name the field that the user has set.
func linkError(i int, err error) error {
	if e, ok := errors.AsType[*ConfigError](err); ok && i > 0 && slices.Contains([]string{"Bind", "Group", "Interface"}, e.Field) {
		return &ConfigError{fmt.Sprintf("Links[%d].%s", i-1, e.Field), e.Err}
	}
	return err
}
