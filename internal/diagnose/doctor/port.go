package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Port is a network card through which an interface reaches other hosts. A zero field is unknown.
type Port struct {
	Name   string
	Driver string // name of the driver, as in ethtool -i

	RxRing, RxRingMax int                // present and largest size of the receive ring, in descriptors
	Coalescing        *Coalescing        // nil if the driver does not report it
	Features          map[string]Feature // offloads, by their names in ethtool -k
	FlushTimeout      int                // gro_flush_timeout: ns for which the kernel may hold packets to merge them
}

// Coalescing is how a card delays its receive interrupts, as ethtool -c shows it.
type Coalescing struct {
	Delay    time.Duration // rx-usecs
	Adaptive bool          // adaptive-rx
}

// Feature is an offload of a card.
type Feature struct {
	Active bool
	Fixed  bool // whether the driver forbids switching the offload on or off
}

// ports judges each port of an interface. A report has each topic once, so the findings of a bond's ports are joined.
func (r *report) ports(c *Card, windowDatagrams int) {
	first := len(r.all)
	for i := range c.Ports {
		p := &c.Ports[i]
		var own report
		own.ring(p, windowDatagrams)
		own.coalescing(p)
		own.offloads(p, p.Name == c.Name && slices.Contains(guestDrivers, p.Driver))
		for _, f := range own.all {
			if j := slices.IndexFunc(r.all[first:], func(other Finding) bool { return other.Topic == f.Topic }); j >= 0 {
				r.all[first+j].join(f)
			} else {
				r.all = append(r.all, f)
			}
		}
	}
}

// bySeverity has the grades, the best one first.
var bySeverity = []Grade{Good, Unknown, Better, Bad}

// join adds another finding with the same topic to f, which gets the worse grade and the changes of both.
func (f *Finding) join(other Finding) {
	if slices.Index(bySeverity, other.Grade) > slices.Index(bySeverity, f.Grade) {
		f.Grade = other.Grade
	}
	f.Found += "; " + other.Found
	f.Brings = cmp.Or(f.Brings, other.Brings)
	for _, change := range other.Change {
		if !slices.Contains(f.Change, change) {
			f.Change = append(f.Change, change)
		}
	}
}

// resetsLink is the warning for ethtool -G and -L, which make the driver rebuild its queues.
const resetsLink = "may take the link down for seconds, so run it before the processor starts"

// ring compares the receive ring with the window, all of which can arrive before a core reads it.
func (r *report) ring(p *Port, windowDatagrams int) {
	const topic = "ring"
	found := fmt.Sprintf("%s has %d of %d receive descriptors, for a window of %d datagrams", p.Name, p.RxRing, p.RxRingMax, windowDatagrams)
	switch {
	case p.RxRing == 0:
		r.add(Unknown, topic, "the driver of %s does not tell the size of its receive ring", p.Name)
	case p.RxRing >= windowDatagrams || p.RxRing >= p.RxRingMax:
		r.add(Good, topic, "%s", found)
	default:
		r.add(Better, topic, "%s", found).
			change("the card does not drop bursts of several senders; ethtool -G "+resetsLink, fmt.Sprintf("ethtool -G %s rx %d", p.Name, p.RxRingMax))
	}
}

const (
	longDelay    = 20 * time.Microsecond // interrupt delay above which the latency of a quiet cluster suffers
	advisedDelay = 10 * time.Microsecond // shortest fixed delay that igb, igc and e1000e accept
)

// adaptiveUpTo has the drivers that lack adaptive-rx. For them, the lowest values of rx-usecs above 0 are no
// delays, but choose an adaptive mode. The table has the highest such value.
var adaptiveUpTo = map[string]int64{"ixgbe": 1, "ixgbevf": 1, "igb": 3, "igbvf": 3, "igc": 3, "e1000": 4, "e1000e": 4}

func (r *report) coalescing(p *Port) {
	const topic, brings = "coalescing", "a lower latency for each hop, but more interrupts"
	c := p.Coalescing
	if c == nil {
		r.add(Unknown, topic, "the driver of %s does not tell how long it delays interrupts", p.Name)
		return
	}
	const adapts = "%s adapts the delay of its interrupts to the load, up to about 250µs (%s)"
	shorten := fmt.Sprintf("ethtool -C %s rx-usecs %d", p.Name, advisedDelay.Microseconds())
	switch usecs := c.Delay.Microseconds(); {
	case c.Adaptive: // Only this command names adaptive-rx, because the kernel refuses it for a driver that lacks it.
		r.add(Better, topic, adapts, p.Name, "adaptive-rx on").change(brings, shorten+" adaptive-rx off")
	case usecs == 0:
		r.add(Good, topic, "%s is set to interrupt without a delay", p.Name)
	case usecs <= adaptiveUpTo[p.Driver]:
		r.add(Better, topic, adapts, p.Name, fmt.Sprintf("%s shows this mode as rx-usecs %d", p.Driver, usecs)).change(brings, shorten)
	case c.Delay > longDelay:
		r.add(Better, topic, "%s delays interrupts by %v", p.Name, c.Delay).change(brings, shorten)
	default:
		r.add(Good, topic, "%s delays interrupts by %v", p.Name, c.Delay)
	}
}

// useOneQueue returns the change that leaves the port one receive queue.
func (p *Port) useOneQueue() string {
	switch p.Driver {
	case "gve": // It has no combined queues.
		return "ethtool -L " + p.Name + " rx 1 tx 1"
	case "sfc": // It refuses ethtool -L.
		return "load the module sfc with rss_cpus=1"
	}
	return "ethtool -L " + p.Name + " combined 1"
}

// offloads are the features of a card that help with trains of datagrams.
var offloads = []struct {
	topic   string
	names   []string // names of the offload in ethtool -k; it is enough if one of them is on
	without string
	brings  string
}{
	{"offload-segmentation", []string{"tx-udp-segmentation"}, "the kernel splits trains just before the card",
		"the card splits trains, which saves processor time of the sender"},
	{"offload-checksum", []string{"tx-checksum-ip-generic", "tx-checksum-ipv4", "tx-checksum-ipv6"},
		"the kernel computes the checksums, and sends no trains before Linux 6.11", "less processor time for each datagram that is sent"},
	{"offload-gather", []string{"tx-scatter-gather"}, "the kernel copies everything that is sent once more", "one copy less for everything that is sent"},
	{"offload-gro", []string{"rx-gro"}, "datagrams arrive one by one", "trains arrive as trains, for a fraction of the processor time"},
}

// ethtoolNames are the names for ethtool -K, where they differ from those of ethtool -k.
var ethtoolNames = map[string]string{"rx-gro": "gro", "tx-scatter-gather": "sg", "tx-checksum-ip-generic": "tx"}

// guestDrivers are the drivers of the interfaces that containers get. If no port is visible below such an interface,
// the card belongs to another network namespace.
var guestDrivers = []string{"veth", "netkit", "macvlan", "ipvlan", "802.1Q VLAN Support"}

// offloads judges the offloads of a port. isGuest says that it gets its packets from a card of another network namespace.
func (r *report) offloads(p *Port, isGuest bool) {
	if p.Features == nil {
		r.add(Unknown, "offloads", "the driver of %s does not tell", p.Name)
		return
	}
	for _, o := range offloads {
		active := slices.IndexFunc(o.names, func(name string) bool { return p.Features[name].Active })
		possible := slices.IndexFunc(o.names, func(name string) bool { f, ok := p.Features[name]; return ok && !f.Fixed })
		switch {
		case isGuest && o.topic == "offload-gro": // By default, a card merges datagrams only for the sockets of its own namespace.
			r.add(Unknown, o.topic, "%s belongs to a container, where datagrams arrive one by one unless the host has rx-udp-gro-forwarding on", p.Name).
				change(o.brings, "on the host, for its card or for the tunnel of an overlay network: ethtool -K DEVICE rx-udp-gro-forwarding on")
		case active >= 0:
			r.add(Good, o.topic, "%s is on at %s", o.names[active], p.Name)
		case possible >= 0:
			name := o.names[possible]
			word, ok := ethtoolNames[name]
			if !ok {
				word = name
			}
			r.add(Better, o.topic, "%s is off at %s", name, p.Name).change(o.brings, fmt.Sprintf("ethtool -K %s %s on", p.Name, word))
		default:
			r.add(Better, o.topic, "%s does not support it: %s", p.Name, o.without).change(o.brings, "a card, or a virtual machine's network, that supports it")
		}
	}
}
