package evs

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"time"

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
func (c Config) socketLinks() (all sock.Config, err error) {
	if err := c.findBind(); err != nil {
		return all, err
	}
	all = sock.Config{Bind: c.Bind, Group: c.Multicast, Interface: c.Interface}
	if !c.Multicast.IsValid() {
		all.Peers = c.Peers
	}
	for i, k := range c.Links {
		one := c.onLink(k)
		if err := one.findBind(); err != nil {
			if e, ok := errors.AsType[*ConfigError](err); ok {
				e.Field = fmt.Sprintf("Config.Links[%d].BindName", i)
			}
			return all, err
		}
		if !one.Bind.IsValid() && c.Bind.Addr().Unmap().Is6() {
			one.Bind = netip.AddrPortFrom(netip.IPv6Unspecified(), 0)
		}
		all.Links = append(all.Links, sock.Link{Bind: one.Bind, Group: one.Multicast, Interface: k.Interface})
	}
	return all, nil
}

// LinkedNetwork is a Network that can have several links. With Config.Links, Config.Network must be one, and
// its links count. It sends each train on the link that the train names, and names the link of each arrival.
// Any goroutine may call the methods below; sock.Socket describes them.
type LinkedNetwork interface {
	Network
	Links() []sock.LinkInfo
	LinkTo(to netip.Addr) (link int, ok bool)
	CheckLinks()
}

// LinkState is what a processor knows of one of its links.
type LinkState struct {
	// Link is the number of the link: 1 for the first, 2 for Config.Links[0], and so on.
	Link      int    `json:"link"`
	Interface string `json:"interface,omitempty"`
	// Address is the address of this processor on the link. It is not valid while the link is closed.
	Address netip.AddrPort `json:"address,omitzero"`
	// Trouble says what is wrong with the link, such as "does not reach 3". It is empty if nothing is.
	Trouble string `json:"trouble,omitempty"`
	// Warning names another link that fails together with this one, because both leave the host by the same
	// card or gateway. It is empty if there is none.
	Warning string `json:"warning,omitempty"`
	// Data is set if this processor sends its messages on the link.
	Data bool `json:"data"`
	// Members are the other members that have this link, ascending by ID. A processor with one link lists none.
	Members []LinkMember `json:"members,omitempty"`

	affected   []ProcessorID // processors with which the link does not work
	recovering bool          // whether its only trouble is that it has failed recently
	advice     string        // text for Stats.Advice: what is wrong with the link and how to repair it; empty if nothing is
}

// LinkMember is the state of a link between this processor and another member.
type LinkMember struct {
	ID ProcessorID `json:"id"`
	// Address is the address of the member on this link. It is not valid if the member was never found there.
	Address netip.AddrPort `json:"address,omitzero"`
	// Arrives is set if the link brings the member's datagrams well, and Reaches if the member says so
	// of this processor's datagrams.
	Arrives bool `json:"arrives"`
	Reaches bool `json:"reaches"`
	// Lost is the share of the member's recent datagrams that the link has lost, from 0 to 1.
	Lost float64 `json:"lost"`
	// Later is how much later the member's datagrams arrive on this link than on the fastest one.
	Later time.Duration `json:"later_ns"`
	// LastHeard is when the link last brought a datagram of the member. It is the zero time if it never has.
	LastHeard time.Time `json:"last_heard,omitzero"`
	// Data is set if this processor sends its messages to the member on this link.
	Data bool `json:"data"`
}
