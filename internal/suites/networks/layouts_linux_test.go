package networks

import (
	"context"

	"stampede/internal/lab"
)

// A layout is a way to connect three hosts by two links. Unless it says otherwise, the cards eth0 of all hosts are in
// one switch, and the cards eth1 in another.
//
// The scripts are commands of ip, for IPv4; network.expand translates them to IPv6. In them, $h is the number of a host.
// A line with $p is repeated for each of its peers, and $cable is the card for a direct cable to that peer.
type layout struct {
	name      string
	addresses [2]string // of a host on each link
	host      string    // script for each host; it runs again when a card or an address has returned
	once      string    // script for each host that runs only at the start
	router    string    // script for a router in both switches, which runs for each host; "" = no router
	sysctls   map[string]string

	oneSwitch bool // all cards are in the first switch
	oneCard   bool // both addresses are on eth0
	shared    bool // the kernel sends both links by the same card or gateway
	// arpFlux is set if either card may answer ARP requests for both addresses. Chance then decides whether a cluster
	// survives the loss of a card.
	arpFlux bool
}

const (
	twoSubnets = `
		address replace 10.9.0.$h/24 dev eth0
		address replace 10.9.1.$h/24 dev eth1`
	oneSubnet = `
		address replace 10.9.0.$h/24 dev eth0
		address replace 10.9.0.1$h/24 dev eth1`
	ownSubnets = `
		address replace 10.$h.0.1/24 dev eth0
		address replace 10.$h.1.1/24 dev eth1
		route replace default via 10.$h.0.254`
	hostRoutes = twoSubnets + `
		route replace 10.8.0.$p/32 via 10.9.0.$p
		route replace 10.8.1.$p/32 via 10.9.1.$p`
	gateways = `
		address replace 10.$h.0.254/24 dev eth0
		address replace 10.$h.1.254/24 dev eth1`
)

var (
	switched = [2]string{"10.9.0.$h", "10.9.1.$h"}
	adjacent = [2]string{"10.9.0.$h", "10.9.0.1$h"}
	routed   = [2]string{"10.$h.0.1", "10.$h.1.1"}
	virtual  = [2]string{"10.8.0.$h", "10.8.1.$h"}

	strictARP = map[string]string{"ipv4/conf/*/arp_ignore": "1", "ipv4/conf/*/arp_announce": "2"}
)

var layouts = []layout{
	{name: "flat", addresses: switched, host: twoSubnets},
	{name: "nested subnets", addresses: switched, host: `
		address replace 10.9.0.$h/16 dev eth0
		address replace 10.9.1.$h/24 dev eth1`},
	{name: "one switch", addresses: switched, host: twoSubnets, oneSwitch: true, arpFlux: true},
	{name: "one switch, strict ARP", addresses: switched, host: twoSubnets, oneSwitch: true, sysctls: strictARP},
	{name: "one subnet", addresses: adjacent, host: oneSubnet, oneSwitch: true, shared: true, arpFlux: true},
	{name: "one subnet, routed by source", addresses: adjacent, oneSwitch: true, sysctls: strictARP,
		host: oneSubnet + `
		route replace 10.9.0.0/24 dev eth0 table 100
		route replace 10.9.0.0/24 dev eth1 table 101`,
		once: `
		rule add from 10.9.0.$h table 100
		rule add from 10.9.0.1$h table 101`},
	{name: "routed by the main table", addresses: routed, router: gateways, host: ownSubnets + `
		route replace 10.$p.1.0/24 via 10.$h.1.254`},
	{name: "routed by source", addresses: routed, router: gateways,
		host: ownSubnets + `
		route replace default via 10.$h.1.254 table 101`,
		once: "rule add from 10.$h.1.1 table 101"},
	{name: "routed by source, apart", addresses: routed,
		host: ownSubnets + `
		route replace default via 10.$h.1.254 table 101`,
		once: "rule add from 10.$h.1.1 table 101",
		router: gateways + `
		rule add iif eth0 to 10.$h.1.0/24 blackhole
		rule add iif eth1 to 10.$h.0.0/24 blackhole`},
	{name: "one gateway", addresses: routed, router: gateways, host: ownSubnets, shared: true},
	{name: "one card", addresses: [2]string{"10.$h.0.1", "10.$h.0.2"}, router: gateways, oneCard: true, shared: true, host: `
		address replace 10.$h.0.1/24 dev eth0
		address replace 10.$h.0.2/24 dev eth0
		route replace default via 10.$h.0.254`},
	{name: "mesh", addresses: switched, host: `
		address replace 10.9.0.$h/24 dev eth0
		address replace 10.9.1.$h/24 dev $cable
		route replace 10.9.1.$p/32 dev $cable`},
	{name: "dummy interface", addresses: virtual, once: "link add dummy0 up type dummy", host: hostRoutes + `
		address replace 10.8.0.$h/32 dev dummy0
		address replace 10.8.1.$h/32 dev dummy0`},
	{name: "loopback interface", addresses: virtual, host: hostRoutes + `
		address replace 10.8.0.$h/32 dev lo
		address replace 10.8.1.$h/32 dev lo`},
}

// A place is where a fault hits one link of one host.
type place struct {
	*network
	host, link int // both from 1
}

func (p place) card() *lab.Link {
	if p.oneCard {
		return &p.lab.Hosts[p.host-1].Links[0]
	}
	return &p.lab.Hosts[p.host-1].Links[p.link-1]
}

// bridge returns the number of the card's switch. In a mesh, that is the cable between hosts 1 and 2.
func (p place) bridge() int {
	if p.oneCard || p.oneSwitch {
		return 1
	}
	return p.link
}

type fault struct {
	name        string
	begin, mend func(context.Context, place) error
}

var faults = []fault{
	{"cable",
		func(ctx context.Context, p place) error { return p.card().Unplug(ctx) },
		func(ctx context.Context, p place) error { return p.card().PlugInto(ctx, p.bridge()) }},
	{"switch",
		func(ctx context.Context, p place) error { return p.lab.StopSwitch(ctx, p.bridge()) },
		func(ctx context.Context, p place) error { return p.lab.StartSwitch(ctx, p.bridge()) }},
	{"ifdown",
		func(ctx context.Context, p place) error { return p.card().Down(ctx) },
		func(ctx context.Context, p place) error {
			return p.run(ctx, p.host, "link set "+p.card().Interface+" up\n"+p.layout.host)
		}},
	{"lost address",
		func(ctx context.Context, p place) error {
			return p.run(ctx, p.host, "address flush to "+p.addresses[p.link-1])
		},
		func(ctx context.Context, p place) error { return p.run(ctx, p.host, p.layout.host) }},
}

// survives reports whether a fault is sure to leave the layout a working link between any two hosts.
func (l *layout) survives(f fault) bool {
	return !l.shared && !l.arpFlux && !(l.oneSwitch && f.name == "switch")
}
