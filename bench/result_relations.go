package bench

import "slices"

// relations are the comparisons of a run of Stampede with other runs. The function differ
// turns the run's scenario into that of the run to compare with.
var relations = []struct {
	name   string
	paced  bool // whether the comparison applies only to runs with a fixed rate
	differ func(*Scenario)
}{
	{"raft", false, func(s *Scenario) { ofService(s, "raft") }},
	{"raft-packed", false, func(s *Scenario) { ofService(s, "raft-packed") }},
	{"etcd", false, func(s *Scenario) { ofService(s, "etcd") }},
	{"local", false, func(s *Scenario) { // callers in the program of a replica, as many as there may be, in place of a gateway
		if s.hasGateway() {
			s.Clients, s.InFlight = min(s.InFlight, maxClients), 0
		}
	}},
	{"command", false, func(s *Scenario) { // a command that writes nothing to disk, in place of a query
		if s.Queries {
			s.Queries, s.Engine = false, "replica-memory"
		}
	}},
	{"safe", true, func(s *Scenario) { // the same, held by all in place of a majority
		if s.Engine == "replica-memory" {
			s.Engine, s.Guarantee, s.Via = "stampede", "safe", "receive"
		}
	}},
	{"raw", false, func(s *Scenario) { s.Engine = "raw" }},
	{"corosync-udp", false, func(s *Scenario) { s.Engine = "corosync-udp" }},
	{"corosync-knet", false, func(s *Scenario) { s.Engine = "corosync-knet" }},
	{"corosync-active", false, func(s *Scenario) { s.Engine = "corosync-active" }},
	{"corosync-tuned", false, func(s *Scenario) { s.Engine = "corosync-tuned" }},
	{"clear", false, func(s *Scenario) { s.Seal = "off" }},
	{"stranger", false, func(s *Scenario) { // the same forged datagrams, sent to a stranger
		if s.Forged == "member" {
			s.Forged = "stranger"
		}
	}},
	{"lossless", false, func(s *Scenario) { s.Loss, s.LinkLoss = 0, 0 }},
	{"one-link", false, func(s *Scenario) { s.Links = 0 }},
	{"roundtrip", true, func(s *Scenario) { s.Engine = "roundtrip" }}, // of as many hosts
	{"roundtrip-2", true, func(s *Scenario) {
		if !s.Echo {
			s.Engine, s.Hosts, s.Senders = "roundtrip", 2, min(2, s.Senders)
		}
	}},
	{"daemon", false, func(s *Scenario) { // programs in C by those in Go
		if vias.of(s.Via).inC() {
			s.Via = "daemon"
		}
	}},
}

// ofService replaces the engine of s, if it is Stampede's replicated service on disk.
func ofService(s *Scenario, engine string) {
	if s.Engine == "replica" {
		s.Engine = engine
	}
}

// unnamed returns the normal form of s without its names. It is equal for scenarios that mean the same run.
func (s Scenario) unnamed() Scenario {
	s.Name, s.Variant, s.VariantOf = "", "", ""
	return s.normal()
}

// relate sets the ratios.
func relate(results []Result) {
	scenarios := make([]Scenario, len(results))
	for i := range results {
		scenarios[i] = results[i].asked.unnamed()
	}
	for i := range results {
		r := &results[i]
		byLatency := r.asked.Rate > 0 || r.asked.Queries
		own, ok := r.figure(byLatency)
		if e := r.asked.engine(); !ok || e.peer || e.baseline {
			continue
		}
		for _, relation := range relations {
			other := r.asked
			relation.differ(&other)
			if other == r.asked || relation.paced && r.Rate == 0 {
				continue
			}
			n := slices.Index(scenarios, other.unnamed())
			if n < 0 {
				continue
			}
			if base, ok := results[n].figure(byLatency); ok {
				if r.Ratios == nil {
					r.Ratios = map[string]float64{}
				}
				r.Ratios[relation.name] = own / base
			}
		}
	}
}

// figure returns what a run is compared by: its throughput or median latency. ok is false if it has no such figure.
func (r *Result) figure(latency bool) (v float64, ok bool) {
	switch {
	case r.Wrong() != nil, r.RateNotReached:
	case !latency:
		v = r.DeliveredPerS
	case r.LatencyUS != nil:
		v = r.LatencyUS.P50
	}
	return v, v > 0
}

// saturation returns the lowest throughput of the floods that differ from s only in
// how deliveries are taken, or 0 if there is none.
func saturation(results []Result, s *Scenario) (lowest float64) {
	flood := func(s Scenario) Scenario {
		s.Load, s.Rate, s.Via = 0, 0, "auto"
		return s
	}
	for i := range results {
		r := &results[i]
		if r.asked.Load > 0 || r.asked.Rate > 0 || flood(r.asked).unnamed() != flood(*s).unnamed() {
			continue
		}
		if v, ok := r.figure(false); ok && (lowest == 0 || v < lowest) {
			lowest = v
		}
	}
	return lowest
}
