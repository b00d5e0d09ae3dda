package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"stampede/wire"
)

// This file has the commands for worlds with several networks. A link of a processor attaches it to
// one of them. Scripts name networks, because processors can number their links differently.

// networkList is indexes of networks. A script counts from 1: 2,1
type networkList []int

func (l *networkList) parse(p *parser) {
	*l = nil
	for word := range strings.SplitSeq(p.next(), ",") {
		i := int(p.numberIn(word, span{1, wire.MaxAddresses})) - 1
		if slices.Contains(*l, i) {
			p.fail("network %s is named twice", word)
		}
		*l = append(*l, i)
	}
}

// set returns the networks as bits.
func (l networkList) set() (bits uint8) {
	for _, i := range l {
		bits |= 1 << i
	}
	return bits
}

// knownNetwork is the index of a network to which a processor is attached.
type knownNetwork int

func (k *knownNetwork) parse(p *parser) {
	*k = knownNetwork(p.numberIn(p.next(), span{1, int64(p.script.networks)}) - 1)
}

// on applies a command to one network instead of all: on 2 cut 1>3
type on struct {
	Network knownNetwork
	Do      reaction
}

func (c on) run(w *world) {
	w.selected = w.nets[c.Network:][:1]
	c.Do.run(w)
	w.selected = w.nets
}

// on names a network in the log, unless it is the only one.
func (w *world) on(net *network) string {
	if len(w.nets) == 1 {
		return ""
	}
	return fmt.Sprint(" on ", net.i+1)
}

// cable pulls the cables of processors, or puts them back: on 1 unplug 4
type cable struct {
	IDs       []wire.ProcessorID
	unplugged bool
}

func (c cable) run(w *world) {
	for _, net := range w.selected {
		for _, id := range c.IDs {
			net.ports[w.node(id).i].unplugged = c.unplugged
		}
	}
}

// attach gives processors a link on the selected networks: on 2 attach all
type attach struct {
	IDs   []wire.ProcessorID
	First bool `option:"first"` // whether the new link gets the number 1, instead of the last one
}

func (c attach) run(w *world) {
	for _, net := range w.selected {
		for _, id := range c.IDs {
			switch n := w.node(id); {
			case slices.Contains(n.links, net.i):
			case c.First:
				w.relink(n, slices.Concat(networkList{net.i}, n.links))
			default:
				w.relink(n, slices.Concat(n.links, networkList{net.i}))
			}
		}
	}
}

// detach removes the links of processors on the selected networks: on 1 detach all
type detach struct{ IDs []wire.ProcessorID }

func (c detach) run(w *world) {
	for _, net := range w.selected {
		for _, id := range c.IDs {
			n := w.node(id)
			w.relink(n, slices.DeleteFunc(slices.Clone(n.links), func(i int) bool { return i == net.i }))
		}
	}
}

// relink changes the links of a node as package evs does. Datagrams that wait at a removed link are lost.
func (w *world) relink(n *node, links networkList) {
	inboxes, kept := make([][]parcel, len(links)), []int{}
	for i, net := range links {
		if k := slices.Index(n.links, net); k >= 0 && n.up {
			inboxes[i], kept = n.inboxes[k], append(kept, k)
		}
	}
	now := n.clock.at(w.Now)
	if len(links) == 0 || n.up && len(kept) < len(n.links) && n.core.Unreached(now, kept) != nil {
		w.log("%v keeps its links", n)
		return
	}
	n.links, n.inboxes = links, inboxes
	w.onRelink.publish(n)
	w.log("%v has links on the networks %03b", n, links.set())
	if n.up {
		n.core.SetAddresses(now, n.addresses())
		w.wake(n, w.Now)
	}
}

// addresses returns the address of a node on each of its links.
func (n *node) addresses() (all []netip.AddrPort) {
	for _, net := range n.links {
		all = append(all, addressOn(net, n.id))
	}
	return all
}

// mirror repeats on another network whatever is sent, even if a fault then loses it: on 1 mirror 2 spoofed
type mirror struct {
	To      knownNetwork
	Spoofed bool          `option:"spoofed"` // whether a datagram that is copied to another network gets its sender's address on that network as source
	Delay   time.Duration `option:"delay"`   // extra delay of a datagram that is copied to another network, on top of that network's delay
}

func (c mirror) run(w *world) {
	for _, net := range w.selected {
		net.mirrors = append(net.mirrors, c)
	}
}

// repeat sends r the copies that mirrors make of a datagram.
func (w *world) repeat(r *node, original parcel) {
	for _, m := range original.net.mirrors {
		p := original
		if p.net, p.forged = w.nets[m.To], true; m.Spoofed {
			p.source = addressOn(p.net.i, p.from.id)
		}
		w.arrive(w.Now+int64(p.net.quality.Delay+m.Delay), r, p)
		w.coverage.Replays++
	}
}
