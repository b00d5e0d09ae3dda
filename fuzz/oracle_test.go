package fuzz

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/wire"
)

const (
	// maxMembers is the size of the largest cluster.
	maxMembers = 9
	// sendLimit is the most datagrams that processors may send at one time. Repairs have a limit, and data needs credit.
	sendLimit = 512
	// recoveryLimit is the time after the last change within which all processors must deliver again.
	recoveryLimit = 10_000 * ms
	// markOrigin is the handle that sends marks: the one-byte messages with which checkProgress tests delivery.
	markOrigin = 0x4d4b
)

// oracle is a tap that fails a test if processors come to harm.
type oracle struct {
	t        testing.TB
	net      *network
	change   func(Packet) []Packet          // returns what to send in place of a packet; if nil, packets pass unchanged
	forge    func(*node, Packet)            // passes a sealed packet to its receiver, among forgeries; if nil, there are none
	ledgers  [maxMembers][maxMembers]ledger // the frames that have arrived, by receiver and sender
	marks    [maxMembers][maxMembers]byte   // the last mark that was delivered, by receiver and sender
	misled   [maxMembers]bool               // whether a processor has got a changed packet since it last sent one
	messages [maxMembers]int                // the number of messages that a processor has delivered, without marks
	deceived bool                           // whether a processor has accepted a datagram that none has sent
	nonces   nonces

	burstAt int64
	burst   int // datagrams sent at burstAt
}

func (o *oracle) sent(p Packet) []Packet {
	if o.burstAt != o.net.now {
		o.burstAt = o.net.now
		o.burst = 0
	}
	o.burst++
	if o.burst > sendLimit {
		o.t.Fatalf("more than %d datagrams are sent at once", sendLimit)
	}
	i := p.From.Port() - 1
	if o.misled[i] {
		o.misled[i] = false
		o.checkStatus(o.net.nodes[i])
	}
	if o.net.sealed {
		o.checkNonce(o.net.nodes[i], p)
	} else if h := headerOf(p.Bytes); h.Sender == o.net.nodes[i].id { // a repair for another sender may repeat a forgery
		o.checkOwnStability(o.net.nodes[i], h.Stable, h.Aru)
	}
	if o.change == nil {
		return []Packet{p}
	}
	return o.change(p)
}

func (o *oracle) arrive(n *node, p Packet) {
	switch {
	case o.forge != nil:
		o.forge(n, p)
	case o.net.sealed:
		o.arriveSealed(n, p)
	default:
		o.arriveClear(n, p)
	}
}

// arriveSealed passes a genuine sealed packet to n, and returns the verdict.
func (o *oracle) arriveSealed(n *node, p Packet) wire.Verdict {
	v := verdictOf(n, p)
	if k := kindOf(p.Bytes); v == wire.OK && (k == wire.KindStream || k == wire.KindPiece) {
		opened, _ := n.Config.Sealer.Peek(bytes.Clone(p.Bytes))
		o.record(n, opened)
	}
	return v
}

// verdictOf passes p to n, and returns the verdict.
func verdictOf(n *node, p Packet) wire.Verdict {
	before := n.Stats.Verdicts
	n.receive(p)
	for v, count := range n.Stats.Verdicts {
		if count > before[v] {
			return wire.Verdict(v)
		}
	}
	return wire.Short // padding is not counted
}

func (o *oracle) arriveClear(n *node, p Packet) {
	refused, ignored := dropped(n)
	n.receive(p)
	if p.Change != "" {
		o.misled[n.id-1] = true
		o.checkStatus(n)
	}
	r, i := dropped(n)
	if r > refused {
		if p.Change == "" {
			o.t.Fatalf("a processor has sent the invalid datagram %x", p.Bytes)
		}
		return
	}
	o.deceived = o.deceived || isEdited(p)
	if i == ignored {
		o.record(n, p.Bytes)
	}
}

// record adds a datagram that n has accepted to its ledgers.
func (o *oracle) record(n *node, b []byte) {
	var piece wire.Piece
	switch h := headerOf(b); {
	case h.Kind == wire.KindStream && h.Sender <= maxMembers:
		o.ledgers[n.id-1][h.Sender-1].addStream(b)
	case h.Kind == wire.KindPiece && piece.Parse(b[wire.HeaderBytes:]) == wire.OK && piece.Stream <= maxMembers:
		if int(piece.Total) <= o.net.datagram { // longer ones must be dropped, and keeping them would count as allocation
			o.ledgers[n.id-1][piece.Stream-1].addPiece(&piece)
		}
	}
}

// dropped returns how many datagrams a processor has found invalid, and how many were not meant for it.
func dropped(n *node) (refused, ignored uint64) {
	if s := n.Session(); s != nil {
		ignored = s.Counters.Strangers + s.Counters.Own
	}
	return n.Stats.DatagramsPerArrival.Count() - n.Stats.Verdicts[wire.OK], ignored + n.Counters.Stale
}

func (o *oracle) delivered(n *node, sender wire.ProcessorID, d *order.Delivery) {
	l := &o.ledgers[n.id-1][sender-1]
	for f := range d.Messages {
		fault := ""
		switch {
		case sender == n.id:
		case !l.hasMessage(f.Number, f.Body):
			fault = "is not what its datagrams contain"
		case d.Frames == nil && len(f.Body) > maxMessage:
			fault = "is longer than the limit"
		case f.Inline && int(f.Set)*wire.GroupBytes > len(f.Body):
			fault = "is shorter than its groups"
		case !f.Inline && !l.hasSet(f.Set, d.Sets[f.Set].Keys):
			fault = "goes to groups that were not announced"
		}
		if fault != "" {
			o.t.Fatalf("at processor %d, message %d of processor %d %s: %d bytes, %.100x", n.id, f.Number, sender, fault, len(f.Body), f.Body)
		}
		if f.Origin == markOrigin && len(f.Body) == 1 {
			o.marks[n.id-1][sender-1] = f.Body[0]
		} else {
			o.messages[n.id-1]++
		}
	}
	if d.Chunk == nil {
		// A later input may reassemble the same message in this pool buffer, where stale bytes would look correct.
		clear(d.Message)
	}
}

// checkStatus reads what Stats and Metrics of package evs read, and what n would answer to a proposal.
func (o *oracle) checkStatus(n *node) {
	var buffer [maxMembers]member.Status
	for _, other := range n.Others(o.net.now, buffer[:0]) {
		if other.Measured.RoundTrip < 0 {
			o.t.Fatalf("processor %d reports %+v", n.id, other)
		}
	}
	n.Refusal(o.net.now)
	n.Duplicate()
	n.Ordered()
	if s := n.Session(); s != nil {
		var a wire.Answer
		s.Report(&a)
		o.checkOwnStability(n, a.Stable, a.Position)
		s.Sequencer()
		s.SendersWait()
		if f := s.Flow(); f.WindowBytes < 0 || f.ShareBytes < 0 || f.Delay < 0 {
			o.t.Fatalf("processor %d reports %+v", n.id, f)
		}
	}
}

// checkProgress checks that the processors come together, and that each delivers a new Safe message of each.
func (o *oracle) checkProgress() {
	w := o.net
	end := w.now + recoveryLimit
	for mark := byte(1); w.now < end && w.await(end-w.now, w.united); mark++ {
		all := w.running()
		for _, n := range all {
			n.send(batch.Message{Guarantee: wire.Safe, Origin: markOrigin}, []byte{mark})
		}
		waits := func(n *node) bool {
			n.release() // records the delivered marks in o.marks
			return bytes.Count(o.marks[n.id-1][:], []byte{mark}) < len(all) || n.OldDeliveries() > 0
		}
		// A mark does not reach all processors if their configuration splits.
		w.await(1000*ms, func() bool { return !slices.ContainsFunc(all, waits) || !w.united() })
		if !slices.ContainsFunc(all, waits) {
			return
		}
	}
	states := ""
	for _, n := range w.running() {
		states += fmt.Sprintf("\nprocessor %d has the members %v, and their marks %v; it reports %v", n.id, n.members, o.marks[n.id-1][:w.members], n.Problems())
	}
	o.t.Fatalf("the processors do not deliver each other's messages again%s", states)
}

// outcome counts what the application of a processor has seen. The ledgers vouch for the contents of the messages.
type outcome struct{ messages, configurations, members int }

func (o *oracle) outcomes() (all []outcome) {
	for i, n := range o.net.nodes {
		all = append(all, outcome{o.messages[i], int(n.Counters.Configs), len(n.members)})
	}
	return all
}

// checkOutcomes checks that each running processor has seen as much as in the conversation without changes.
func (o *oracle) checkOutcomes(honest []outcome) {
	for i, got := range o.outcomes() {
		if got != honest[i] && !o.net.nodes[i].stopped {
			o.t.Fatalf("processor %d has %+v instead of %+v", i+1, got, honest[i])
		}
	}
}

// checkBuffers ends a processor's configuration, and checks that all memory for arrivals is free then.
func (o *oracle) checkBuffers(n *node) {
	n.release()
	n.Session().Close()
	if p := n.memory.Pool; p.Free() != p.Len() {
		o.t.Fatalf("processor %d has lost %d bytes of its reassembly pool", n.id, p.Len()-p.Free())
	}
	for _, slab := range []*batch.Slab{n.memory.Arrivals, n.memory.Control} {
		slab.Close()
		if free, total := slab.Chunks(); free != total {
			o.t.Fatalf("processor %d has lost %d chunks", n.id, total-free)
		}
	}
}
