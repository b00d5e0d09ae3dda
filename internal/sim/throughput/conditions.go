package throughput

import "stampede/internal/sim/netmodel"

// Conditions are the faults and limits of a network that congestion control must cope with. They need Run.Link.
// Loss, reordering and the policer affect whole trains, unless Run.Lone is set.
type Conditions struct {
	Unicast  bool    // the sender's link carries a copy for each receiver
	SlowPort float64 // bits/s of the switch's port to the last host; 0 = Run.Link
	Policer  float64 // bits/s above which the switch drops what a host sends; 0 = no limit
	Loss     float64 // probability that a receiver loses a packet
	Delay    int64   // ns that are added to each way
	Reorder  int64   // largest random delay in ns, with which packets overtake each other
	Bulk     bool    // a flow like TCP shares the port to the last host
	Quiet    bool    // the last host sends 100 small messages a second; Result.Latency is theirs
}

// port returns the line of the switch's port to h, for a train of so many bytes. The switch does not wait for the end of a
// train, so the train itself needs no room.
func (w *world) port(h *host, bytes int) netmodel.Line {
	l := netmodel.Line{Rate: w.Link}
	if w.SlowPort > 0 && int(h.id) == w.Hosts {
		l.Rate = w.SlowPort
	}
	if w.Port > 0 {
		l.Buffer = w.Port + bytes
	}
	return l
}

// drops counts the packets at a place that can drop them.
type drops struct{ offered, dropped int }

// count counts packets with a fate, and reports whether they have passed.
func (d *drops) count(packets int, f netmodel.Fate) bool {
	d.offered += packets
	if f.Lost != netmodel.None {
		d.dropped += packets
	}
	return f.Lost == netmodel.None
}

func (d drops) share() float64 { return float64(d.dropped) / float64(max(d.offered, 1)) }
