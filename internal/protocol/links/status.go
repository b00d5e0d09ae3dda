package links

import "net/netip"

// Fault is what a receiver finds wrong with a path. A higher value is worse.
type Fault uint8

// The values of a Fault.
const (
	None       Fault = iota
	Recovering       // the path had a fault recently, and is avoided until its hold-down time ends
	Lossy            // the path loses many more Hellos than another path from the same peer
	NoTrains         // the path loses trains, and another path from the same peer does not
	Short            // the path loses full-size datagrams, as with too small an MTU
	NoUnicast        // the path loses unicast, and another path from the same peer does not
	Silent           // no datagrams arrive on the path
)

func (f Fault) String() string {
	return [...]string{"none", "recovering", "lossy", "no trains", "short", "no unicast", "silent"}[f]
}

// Status describes one link of this processor with regard to another processor.
type Status struct {
	Address netip.AddrPort // the other processor's address on this link; invalid = none is confirmed
	Absent  bool           // whether the other processor has no link that is paired with this one
	Fault   Fault          // fault of this link in the direction from the other processor to this one; None if it works
	Arrives bool           // whether the other processor's datagrams arrive on this link without any fault
	Reaches bool           // whether the other processor reports good reception on this link; equal to Arrives if it has sent no report
	Works   bool           // whether the link is open, and both sides have just found it to work
	Data    bool           // whether this link currently carries this processor's data to the other processor
	Lost    float64        // fraction (0 to 1) of the other processor's last 256 Hellos that this link lost, without outages
	Later   int64          // ns by which the other processor's Hellos arrive later here than on the fastest link
	Heard   int64          // time (ns) at which the other processor's last datagram arrived on this link; 0 = it is not confirmed there
}

// Status returns the status of each link with regard to a peer, or nil if this processor has one
// link. A peer that sends no Hellos, such as one in another configuration, is judged by other
// datagrams: a path is silent after timeout ns without one.
func (t *Table) Status(now int64, p *Peer, timeout int64) []Status {
	if len(t.own) <= 1 {
		return nil
	}
	var expected set
	for i, link := range p.pairs {
		if len(p.addresses) >= len(t.own) || !p.Has(p.addresses[i]) {
			expected |= link
		}
	}
	list := make([]Status, len(t.own))
	for k := range list {
		list[k] = Status{Fault: Silent, Absent: !expected.has(uint8(k))}
	}
	judged, data := p.isMember && p.peerList != 0, t.dataPath(p)
	for _, x := range p.paths {
		if t.unicast && p.isSpare(x) {
			continue
		}
		s := Status{Address: x.Address, Fault: x.fault, Lost: float64(x.losses()) / lossWindow, Later: x.lateness, Heard: x.heard}
		if !judged {
			if s.Fault = None; now-x.heard > timeout {
				s.Fault = Silent
			}
		}
		s.Arrives = s.Fault == None
		s.Reaches = judged && t.usable(p).has(x.Link) || !judged && s.Arrives
		s.Works = s.Arrives && s.Reaches && !x.doubted && t.open.has(x.Link)
		s.Data = p.isMember && t.open.has(x.Link) && (data == nil || data.Link == x.Link)
		if best := &list[x.Link]; !best.Address.IsValid() || s.Fault < best.Fault {
			*best = s
		}
	}
	return list
}
