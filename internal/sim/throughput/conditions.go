package throughput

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

// policerBurst is the size of the policer's bucket, in ns at its rate.
const policerBurst = 20 * ms

// police reports whether the policer lets a train of h pass.
func (w *world) police(h *host, t *train) bool {
	if w.Policer == 0 {
		return true
	}
	paid := max(h.policed, w.Now-policerBurst) + int64(float64(t.wire)*w.Link/w.Policer)
	if paid <= w.Now {
		h.policed = paid
	}
	return h.tally.policer.count(t.count, paid <= w.Now)
}

// enqueue adds packets that occupy a link for wire ns to the queue of the switch's port to h. They arrive at h.linkIn.
// It returns false if the queue is full.
func (w *world) enqueue(h *host, packets int, wire int64) bool {
	rate := w.Link
	if w.SlowPort > 0 && int(h.id) == w.Hosts {
		rate, wire = w.SlowPort, int64(float64(wire)*w.Link/w.SlowPort)
	}
	fits := w.Port == 0 || float64(h.linkIn-w.Now)*rate/8e9 <= float64(w.Port)
	if fits {
		h.linkIn = max(w.Now, h.linkIn) + wire
	}
	return h.tally.port.count(packets, fits)
}

// drops counts the packets at a place that can drop them.
type drops struct{ offered, dropped int }

func (d *drops) count(packets int, passed bool) bool {
	if d.offered += packets; !passed {
		d.dropped += packets
	}
	return passed
}

func (d drops) share() float64 { return float64(d.dropped) / float64(max(d.offered, 1)) }

// bulkFlow fills the queue of a port as TCP does. After a loss its window falls to 0.7, as that of CUBIC, and it regains
// that in about 30 round trips.
type bulkFlow struct {
	to          *host
	window      float64 // congestion window, in packets
	inFlight    int
	decreasedAt int64 // time (ns) of the last decrease of the window; 0 during slow start
}

// send sends what the window allows.
func (f *bulkFlow) send(w *world) {
	wire := int64(8e9 * float64(w.MTU+frame) / w.Link)
	for ; f.inFlight < int(f.window) && !w.draining; f.inFlight++ {
		sent, passed := w.Now, w.enqueue(f.to, 1, wire)
		w.At(f.to.linkIn+2*w.delay()+w.rng.Int64N(4*wire), func() {
			f.inFlight--
			switch {
			case passed:
				f.to.tally.bulk += wire
				if f.window += max(1/f.window, 0.012); f.decreasedAt == 0 {
					f.window++
				}
			case sent > f.decreasedAt:
				f.window, f.decreasedAt = max(0.7*f.window, 2), w.Now
			}
			f.send(w)
		})
	}
}
