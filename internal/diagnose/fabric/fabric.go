// Package fabric tests the network between hosts, and says in words which host to look at.
//
// Every host runs a prober, which does what the parent tells it in lines of JSON (package hosts):
//
//	parent                              prober
//	survey      ──────────────────────▶
//	            ◀──────────────────────  the ports that other programs occupy
//	assignment  ──────────────────────▶  opens its sockets
//	            ◀──────────────────────  ready
//	flows       ──────────────────────▶  sends datagrams (package probe) to other hosts
//	            ◀──────────────────────  done: what it sent, and how fast
//	count       ──────────────────────▶
//	            ◀──────────────────────  counts: what it heard of each flow
//
// Flows and a count are a round. A test is a few rounds, and a pass makes each test once. A flow
// never has more under way than its window, so a healthy network loses nothing, however busy the
// hosts are.
//
// The prober: prober.go follows orders, lane.go sends and counts on one socket, flow.go decides
// when a flow may send, tcp.go has the TCP streams, and card.go reads the network card.
//
// The parent: run.go decides on the number of passes, pass.go and pass_figures.go have the tests,
// round.go turns a round into measurements, traffic.go finds the traffic of other programs, ports.go
// chooses the ports, and crew.go talks to the probers.
//
// The verdict is a pure function of the measurements (result.go). judge.go judges one pass, with
// blame.go, judge_cards.go and judge_rates.go. history.go combines the passes, absent.go explains
// untested hosts, baseline.go compares with an earlier test, and print.go writes the result.
package fabric

import (
	"net/netip"
	"time"

	"stampede/internal/diagnose/probe"
)

// assignment tells a prober who it is.
type assignment struct {
	Host      int // from 1
	Run       uint64
	Multicast netip.AddrPort // zero = none
	Interface string
	Hosts     []netip.Addr
	Ports     Ports
	Lanes     int // 0 = one for each core
}

// order is a line that a prober reads. At most one of its fields is set.
type order struct {
	Survey     netip.AddrPort `json:",omitzero"` // the first port to try
	Assignment *assignment    `json:",omitempty"`
	Flows      []flow         `json:",omitempty"` // those of one lane are sent one after another
	Streams    *streams       `json:",omitempty"`
	Count      bool           `json:",omitempty"`
	Look       bool           `json:",omitempty"` // at the card
}

// report is a line that a prober writes: the answer to one order.
type report struct {
	Occupied occupied `json:",omitzero"`
	Ready    ready    `json:",omitzero"`
	Done     []sent   `json:",omitempty"`
	Streamed Link     `json:",omitzero"`
	Counts   counts   `json:",omitzero"`
	Card     Card     `json:",omitzero"`
	Failed   string   `json:",omitempty"`
}

// ready describes the host's sockets.
type ready struct {
	Datagram int // bytes of a full one
	Room     int // full datagrams that fit into a receive buffer
	Lanes    int
}

// sent describes a flow that has ended, as its sender saw it.
type sent struct {
	Flow           uint16
	Count          int           // datagrams
	Echoes         int           // received
	Begun, Ended   time.Duration // by the clock of the sender
	Held           time.Duration // see pacer.hold
	Trip, P50, P99 time.Duration // the shortest round trip, and percentiles
}

// counts has the flows that a host has heard since the last count, and its counters.
type counts struct {
	Flows []heard
	counters
}

// counters only grow.
type counters struct {
	Dropped uint64 // packets that the host itself dropped on arrival, because it was too slow
	Unsent  uint64 // packets that it dropped because its own queue was full
	Damaged uint64 // packets that arrived with a wrong checksum
	In, Out uint64 // bytes of all programs on the interface
}

func (c counters) since(before counters) counters {
	return counters{
		grown(before.Dropped, c.Dropped), grown(before.Unsent, c.Unsent), grown(before.Damaged, c.Damaged),
		grown(before.In, c.In), grown(before.Out, c.Out),
	}
}

// grown returns by how much a counter has grown. A driver may reset it.
func grown(before, after uint64) uint64 { return after - min(before, after) }

// heard is what a host has heard of one flow.
type heard struct {
	From int // host, from 1
	Flow uint16
	probe.Tally
}
