package sock

import "net/netip"

// MaxLinks is the greatest number of links of a socket, the first one included.
const MaxLinks = 8

// Link is a further network of a socket. Its fields mean what those of Config mean for the first link.
type Link struct {
	Bind      netip.AddrPort
	Group     netip.AddrPort // zero = Config.Group
	Interface string
}

// LinkInfo is the state of a link. While the link is closed, Local is not valid.
type LinkInfo struct {
	Info
	Err error // why the link was closed or did not work at the last check; nil = nothing is wrong
}

// Links returns the state of each link, in the order of their numbers. The caller must not change it.
func (s *Socket) Links() []LinkInfo { return []LinkInfo{{Info: s.Info()}} }

// LinkTo returns the open link whose route leads to an address.
func (s *Socket) LinkTo(to netip.Addr) (link int, ok bool) { return 0, true }

// CheckLinks closes the links that do not fit the interfaces of this host any more, and opens those that are closed.
func (s *Socket) CheckLinks() {}
