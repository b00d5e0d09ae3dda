package links

import "net/netip"

// Fault is what a receiver finds wrong with a path. A higher value is worse.
type Fault uint8

// The values of a Fault.
const (
	None       Fault = iota
	Recovering       // the path had a fault lately, and is avoided for a while
	Lossy            // it loses many more Hellos than another path
	Short            // it loses long datagrams
	Silent           // nothing arrives
)

func (f Fault) String() string {
	return [...]string{"none", "recovering", "lossy", "short", "silent"}[f]
}

// Status describes one link of this processor with regard to another processor.
type Status struct {
	Address netip.AddrPort // the other processor's address on this link; invalid = none is confirmed
	Absent  bool           // the other processor has fewer links, and none in this network
	Fault   Fault          // fault of the direction from the other processor to this one
	Arrives bool           // Fault is None
	Reaches bool           // the other processor receives well from this link
	Data    bool           // this link carries this processor's data to the other one
	Lost    float64        // share of the other processor's last Hellos that were lost, from 0 to 1
	Later   int64          // ns by which its Hellos arrive later than on the fastest link
	Heard   int64          // time of its last datagram on this link; 0 = none has arrived
}
