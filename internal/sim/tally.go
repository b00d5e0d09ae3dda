package sim

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"stampede/wire"
)

// This file measures what processors do, for the conditions "counts" and "uses". It looks only at
// datagrams, events and the log, so it does not depend on what the protocol believes.

// tally is what a processor has done since begin.
type tally struct {
	events    int64 // number of regular and transitional configurations that the processor has entered
	switches  int64 // number of times that the processor has stopped sending its data on one of its networks (failovers)
	doubled   int64 // number of passes of the processor's loop that sent new data on several networks at once
	warnings  int64 // number of problems that the processor has reported
	requests  int64 // number of datagrams whose retransmission the processor has requested; a repeated request counts again
	datagrams int64 // number of datagrams that the processor has sent
	bytes     int64 // number of bytes that the processor has sent, before encryption
	backlog   int64 // most bytes that have waited in copies for the application

	gap          int64           // longest time in ns without a delivery from a sender that still had messages scheduled at the script command "begin"
	lastDelivery map[*life]int64 // time (ns) of the last delivery from each sender that still had messages scheduled at "begin"; at first that of "begin"
}

// quantities names what tally.values returns.
var quantities = []string{"gap", "events", "switches", "doubled", "warnings", "requests", "datagrams", "bytes", "backlog"}

// values returns the quantities. A gap that still lasts counts, unless its sender has ended or has sent all.
func (t *tally) values(now int64) []int64 {
	gap := t.gap
	for sender, last := range t.lastDelivery {
		if o := sender.node; o.up && o.record == sender && o.sendsUntil > last {
			gap = max(gap, now-last)
		}
	}
	return []int64{gap, t.events, t.switches, t.doubled, t.warnings, t.requests, t.datagrams, t.bytes, t.backlog}
}

// beginTally resets the counts. Gaps are measured for the processors that have a load, or are sending at intervals.
func (w *world) beginTally(n *node) {
	n.tally = tally{lastDelivery: map[*life]int64{}}
	for _, o := range w.nodes {
		if o.up && o.sendsUntil > w.Now {
			n.tally.lastDelivery[o.record] = w.Now
		}
	}
}

func (t *tally) deliver(now int64, sender *life) {
	if last, ok := t.lastDelivery[sender]; ok {
		t.gap, t.lastDelivery[sender] = max(t.gap, now-last), now
	}
}

func (t *tally) request(body []byte) {
	var nack wire.Nack
	nack.Parse(body)
	for _, r := range nack.Ranges {
		t.requests += int64(r.Count)
	}
}

// tallies describes all tallies for a line of the script that asks about them.
func (w *world) tallies() (text string) {
	if line := w.lineText(); !strings.Contains(line, " counts ") && !strings.Contains(line, " uses ") {
		return ""
	}
	for _, n := range w.nodes[:min(len(w.nodes), 9)] {
		values := n.tally.values(w.Now)
		text += fmt.Sprintf("\n\t%v: networks %03b, gap %v", n, n.data.networks, time.Duration(values[0]).Round(100*time.Microsecond))
		for i := 1; i < len(values); i++ {
			text += fmt.Sprintf(", %s %d", quantities[i], values[i])
		}
	}
	return text
}

// counts parses the rest of the condition "IDS counts QUANTITY A[..B]". A gap has only its upper limit.
func (p *parser) counts(ids []wire.ProcessorID) condition {
	var limits span
	i := p.oneOf(quantities...)
	if quantities[i] == "gap" {
		limits.max = int64(p.duration(""))
	} else {
		limits = p.span("0..1000000000000")
	}
	return func(w *world) func() bool {
		return forAll(ids, func(n *node) bool {
			if quantities[i] == "gap" && len(n.tally.lastDelivery) == 0 {
				w.failf(unmeasured, "%v has measured no gap, because nobody was sending at begin: put a load, or a send with every, before it", n)
			}
			v := n.tally.values(w.Now)[i]
			return limits.min <= v && v <= limits.max
		})(w)
	}
}

// dataLinks tells which networks carry the data of a processor: those that its newest Stream datagram took in
// the pass in which it was first sent.
type dataLinks struct {
	config, seq uint64 // configuration tag and sequence number of the processor's newest data datagram
	networks    uint8  // bit mask of the networks on which the processor sent its newest data datagram
	settled     uint8  // bit mask of the networks that carried the data at first, or after the last failover; ignores networks added since
	inPass      uint8  // bit mask of the networks that carry the newest data datagram of the loop's current pass; 0 = none was sent
}

// noteData notes that a processor sends a Stream datagram, which may be a repair.
func (w *world) noteData(n *node, h *wire.Header, net *network) {
	d, s := &n.data, n.core.Session()
	switch {
	case h.Sender != n.id || s == nil || h.Config != s.Tag():
	case h.Config != d.config || h.Seq > d.seq:
		d.config, d.seq, d.inPass = h.Config, h.Seq, 1<<net.i
	case h.Seq == d.seq && d.inPass != 0:
		d.inPass |= 1 << net.i
	}
}

// endData notes that a processor has sent all datagrams of a pass.
func (w *world) endData(n *node) {
	d := &n.data
	if d.inPass == 0 {
		return
	}
	if d.inPass&(d.inPass-1) != 0 {
		n.tally.doubled++
	}
	if d.settled = cmp.Or(d.settled, d.inPass); d.settled&^d.inPass != 0 {
		d.settled = d.inPass
		n.tally.switches++
		w.coverage.Switches++
	}
	if d.networks != d.inPass && len(n.links) > 1 {
		w.log("%v sends its data on the networks %03b", n, d.inPass)
	}
	d.networks, d.inPass = d.inPass, 0
}
