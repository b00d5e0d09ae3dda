package order

import (
	"bytes"
	"math"
	"slices"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/sim/agenda"
	"stampede/wire"
)

// These tests send a session what no honest member sends: one false datagram, or the datagrams
// of a member that lies. They check that the harm ends by itself.

// forge gives a member a datagram that claims to be from another one. change alters its header,
// which is otherwise the one that an honest acknowledgement would have now.
func (w *world) forge(to, from int, k wire.Kind, body []byte, change func(h *wire.Header)) {
	w.t.Helper()
	w.lies = true
	s := w.nodes[from].s
	h := wire.Header{
		Kind: k, Sender: s.ids[from], Cluster: 5, Config: s.tag,
		Seq: s.sender.next - 1, Aru: s.aru, Released: s.released, Stable: s.stable,
	}
	if change != nil {
		change(&h)
	}
	b := append(make([]byte, wire.HeaderBytes), body...)
	h.Length = uint16(len(b))
	wire.PutHeader(b, &h)
	wire.PutChecksum(b)
	if v := w.validator.Check(b, &h); v != wire.OK {
		w.t.Fatalf("the forged datagram is refused: %v", v)
	}
	w.nodes[to].s.Receive(w.now, &h, b, w.nodes[to].s.cfg.Addresses[from], nil)
	w.nodes[to].due = true
}

// message returns a Message frame for the group set 0.
func message(g wire.Guarantee, payload string) []byte {
	return append(wire.AppendMessage(nil, g, 0, 0, len(payload)), payload...)
}

// chat lets each member send a message every ms, for some ms.
func (w *world) chat(ms int) {
	for range ms {
		for _, n := range w.nodes {
			n.send(wire.Agreed, make([]byte, 400))
		}
		w.run(1_000_000, nil)
	}
}

// alarms returns what a member has reported.
func (n *node) alarms() (list []Alarm) {
	for a := n.s.Alarm(); a != nil; a = n.s.Alarm() {
		list = append(list, *a)
	}
	return list
}

// TestForgedDatagramIsNoticed forges the next datagram of member 1 for the two others. Both
// must notice that it is not what member 1 has sent, and isolate itself.
func TestForgedDatagramIsNoticed(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	w.run(50_000_000, nil)
	for _, to := range []int{0, 2} {
		w.forge(to, 1, wire.KindStream, message(wire.Agreed, "forged"), func(h *wire.Header) {
			h.Seq, h.First = h.Seq+1, w.nodes[1].s.LastSent()+1
		})
	}
	w.nodes[1].send(wire.Agreed, []byte("original"))
	w.run(50_000_000, nil)
	for _, i := range []int{0, 2} {
		if a := w.nodes[i].alarms(); len(a) == 0 || !a[len(a)-1].Apart || a[0].Member != 20 {
			t.Errorf("member %d reports %+v", i, a)
		}
	}
}

// TestReplacedDatagramIsNoticed gives member 2 a forged datagram in place of the true one, which is
// lost. Its digest differs from those of the others. It must isolate itself, and they must not.
// That holds whether the members then send nothing more, or data all the time.
func TestReplacedDatagramIsNoticed(t *testing.T) {
	for _, busy := range []bool{false, true} {
		w := newWorld(t, 1, shape{})
		w.chat(5)
		w.run(50_000_000, nil)
		seq := w.nodes[1].s.sender.next
		w.forge(2, 1, wire.KindStream, message(wire.Agreed, "forged"), func(h *wire.Header) {
			h.Seq, h.First = seq, w.nodes[1].s.LastSent()+1
		})
		w.fault.cut = func(from, to int, h *wire.Header) bool { return to == 2 && h.Kind == wire.KindStream && h.Seq == seq }
		w.nodes[1].send(wire.Agreed, []byte("original"))
		if busy {
			w.chat(500)
		} else {
			w.run(100_000_000, nil)
		}
		for i, apart := range []bool{false, false, true} {
			if a := w.nodes[i].alarms(); apart != (len(a) == 1 && a[0].Apart) {
				t.Errorf("busy %v: member %d reports %+v", busy, i, a)
			}
		}
	}
}

// TestReplacedOrderIsNoticed gives member 1 a forged datagram in place of the sequencer's next one,
// which is lost. So it reads another order than the others, or none. Some member must isolate
// itself soon, whether one sends a single message, or one or all send data all the time.
func TestReplacedOrderIsNoticed(t *testing.T) {
	for what, frames := range map[string]func(next uint64) []byte{
		"no stamp":                      func(uint64) []byte { return []byte{0} },
		"a stamp for the next datagram": func(next uint64) []byte { return wire.AppendStamp(nil, 30, 1, next) },
		"a stamp for what nobody sends": func(next uint64) []byte { return wire.AppendStamp(nil, 30, 1000, next) },
		"another sequencer":             func(uint64) []byte { return wire.AppendHandoff(nil, 30, 0, nil) },
		"itself as the sequencer":       func(uint64) []byte { return wire.AppendHandoff(nil, 20, 0, nil) },
	} {
		for _, busy := range [][]int{nil, {0}, {0, 1, 2}} {
			w := newWorld(t, 1, shape{})
			w.chat(5)
			w.run(50_000_000, nil)
			seq := w.nodes[0].s.sender.next
			w.forge(1, 0, wire.KindStream, frames(w.nodes[1].s.streams[2].placed+1), func(h *wire.Header) { h.Seq = seq })
			w.fault.cut = func(_, to int, h *wire.Header) bool {
				return to == 1 && h.Kind == wire.KindStream && h.Sender == 10 && h.Seq == seq
			}
			if busy == nil {
				w.nodes[2].send(wire.Agreed, []byte("original"))
			}
			for range 1000 {
				for _, i := range busy {
					w.nodes[i].send(wire.Agreed, make([]byte, 400))
				}
				w.run(1_000_000, nil)
			}
			if !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.s.audit.isolated }) {
				t.Errorf("%s, busy members %v: no member has isolated itself", what, busy)
			}
		}
	}
}

// TestForgedCopyIsRefused forges a second copy of a datagram that the members hold. They must
// report it, and find out from its sender that they hold the right one.
func TestForgedCopyIsRefused(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	for _, n := range w.nodes {
		n.asleep = true // so the datagrams are not freed
	}
	w.chat(5)
	seq := w.nodes[1].s.sender.next - 2
	for _, to := range []int{0, 2} {
		w.forge(to, 1, wire.KindStream, message(wire.Agreed, "forged"), func(h *wire.Header) {
			h.Seq, h.First = seq, w.nodes[1].s.LastSent()
		})
	}
	w.run(50_000_000, nil)
	for _, i := range []int{0, 2} {
		if a := w.nodes[i].alarms(); len(a) != 1 || a[0].Apart || !a[0].Forged {
			t.Errorf("member %d reports %+v", i, a)
		}
	}
	for _, n := range w.nodes {
		n.asleep, n.due = false, true
	}
	w.within(1_000_000_000)
}

// TestForgedOwnDatagramIsNoticed gives a member a datagram in its own name that it has not sent.
// The others may have it, too, so it must isolate itself before it sends another one under that
// number.
func TestForgedOwnDatagramIsNoticed(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	w.forge(1, 1, wire.KindStream, message(wire.Agreed, "forged"), func(h *wire.Header) {
		h.Seq, h.First = h.Seq+1, w.nodes[1].s.LastSent()+1
	})
	if a := w.nodes[1].alarms(); len(a) != 1 || !a[0].Apart {
		t.Errorf("reports %+v", a)
	}
}

// TestFalseAckIsCorrected forges an acknowledgement of member 2 for everything that will ever
// exist. What member 2 says afterwards must count again, so that nothing is freed that it
// lacks.
func TestFalseAckIsCorrected(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	for _, to := range []int{0, 1} {
		w.forge(to, 2, wire.KindAck, (&wire.Ack{LeastReleased: 1 << 63, Overloads: 1<<32 - 1}).AppendTo(nil), func(h *wire.Header) {
			h.Aru, h.Released, h.Stable = 1<<63, 1<<63, 1<<63
		})
	}
	w.chat(5)
	w.fault.loss = 0.3
	w.chat(100)
	w.fault.loss = 0
	w.within(5_000_000_000)
	for _, to := range []int{0, 1} {
		if m := &w.nodes[to].s.members[2]; m.aru > w.nodes[2].s.aru {
			t.Errorf("member %d still believes %+v", to, m)
		}
	}
}

// TestFalseStableIsNoLoss lets a member lack datagrams, and forges one acknowledgement for each
// other member that calls everything stable. The member must still get what it lacks.
func TestFalseStableIsNoLoss(t *testing.T) {
	for _, members := range []int{3, smallGroup + 2} {
		w := newWorld(t, 1, shape{members: members})
		w.chat(5)
		w.run(50_000_000, nil)
		late := w.nodes[members-1]
		w.fault.cut = func(_, to int, h *wire.Header) bool { return to == late.i && h.Kind == wire.KindStream }
		w.chat(5)
		for to := range late.i {
			from := 0 // the sequencer
			if to == from {
				from = 1
			}
			w.forge(to, from, wire.KindAck, (&wire.Ack{LeastReleased: 1 << 63}).AppendTo(nil), func(h *wire.Header) { h.Stable = 1 << 63 })
		}
		w.run(200_000_000, nil)
		if s := w.nodes[0].s; s.stable > late.s.aru {
			t.Errorf("%d members: the sequencer takes %d for stable, member %d holds %d", members, s.stable, late.i, late.s.aru)
		}
		w.fault.cut = nil
		w.within(1_000_000_000)
		for _, n := range w.nodes {
			if a := n.alarms(); len(a) > 0 {
				t.Errorf("%d members: member %d reports %+v", members, n.i, a)
			}
		}
	}
}

// TestFalseTimeIsCorrected forges an acknowledgement of member 2 from the far future. Later ones
// must still prove that member 2 is alive.
func TestFalseTimeIsCorrected(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.forge(0, 2, wire.KindAck, (&wire.Ack{Sent: math.MaxInt64}).AppendTo(nil), nil)
	w.run(1_000_000_000, nil)
	if silence := w.now - w.nodes[0].s.LastHeard(2); silence > 100_000_000 {
		t.Errorf("member 2 seems silent for %v", time.Duration(silence))
	}
}

// TestFalsePiecesDoNotShortenDatagrams gives member 2 the datagrams of member 1 in pieces of 10
// bytes. If it has never asked for them, they prove nothing. If it has got nothing else in spite of
// many requests, it must not ask for a configuration with datagrams that hold nothing.
func TestFalsePiecesDoNotShortenDatagrams(t *testing.T) {
	for _, lost := range []bool{false, true} {
		w := newWorld(t, 1, shape{})
		w.fault.cut = func(from, to int, h *wire.Header) bool {
			return lost && to == 2 && h.Kind == wire.KindStream && h.Sender == 20
		}
		for range 2 * enoughInPieces {
			seq := w.nodes[1].s.sender.next
			w.nodes[1].send(wire.Agreed, make([]byte, 100))
			w.nodes[1].pass()
			whole := bytes.Clone(w.nodes[1].s.sender.self.held(seq).bytes)
			if lost {
				w.run(100_000_000, nil)
			}
			for at := 0; at < len(whole); at += 10 {
				p := wire.Piece{Stream: 20, Seq: seq, Offset: uint16(at), Total: uint16(len(whole)), Bytes: whole[at:min(at+10, len(whole))]}
				w.forge(2, 1, wire.KindPiece, p.AppendTo(nil), nil)
			}
			w.run(1_000_000, nil)
		}
		if a := w.nodes[2].alarms(); lost != (len(a) == 1) || lost && a[0].Longest < batch.MinDatagram {
			t.Errorf("datagrams are lost: %v. Member 2 reports %+v", lost, a)
		}
	}
}

// TestStuckMemberNoticesIt makes the others free all that member 2 lacks. It must notice that it
// can never get it, even if the others say little.
func TestStuckMemberNoticesIt(t *testing.T) {
	for _, heartbeat := range []int64{0, 1_000_000_000} {
		w := newWorld(t, 1, shape{heartbeat: heartbeat})
		w.chat(5)
		w.fault.cut = func(from, to int, h *wire.Header) bool { return to == 2 }
		for i := range 30 {
			if i < 20 {
				w.nodes[0].send(wire.Agreed, make([]byte, 400))
			}
			w.run(1_000_000, nil)
			aru := w.nodes[0].s.aru
			for _, to := range []int{0, 1} {
				w.forge(to, 2, wire.KindAck, (&wire.Ack{}).AppendTo(nil), func(h *wire.Header) { h.Aru, h.Released = aru, aru })
			}
		}
		w.fault.cut = nil
		w.run(1_000_000_000+3*heartbeat, nil)
		if a := w.nodes[2].alarms(); len(a) != 1 || !a[0].Apart {
			t.Errorf("heartbeat %v: reports %+v", time.Duration(heartbeat), a)
		}
	}
}

// TestFalseSharesAreCorrected forges an acknowledgement of the sequencer that gives each member
// a share of one datagram.
func TestFalseSharesAreCorrected(t *testing.T) {
	w := newWorld(t, 1, shape{window: 600, history: 600})
	w.chat(50)
	before := w.nodes[1].share()
	w.forge(1, 0, wire.KindAck, (&wire.Ack{Digest: 1 << 30, Shares: []wire.Share{{Member: 10, Share: 1}, {Member: 20, Share: 1}, {Member: 30, Share: 1}}}).AppendTo(nil), nil)
	w.chat(50)
	if after := w.nodes[1].share(); after < before {
		t.Errorf("share %d, %d before", after, before)
	}
}

// TestFalseNumberIsCorrected forges acknowledgements that claim that their sender has sent more
// datagrams than it has. The member must stop asking for them, in large groups too, no matter which
// members send data, and also if somebody goes on with the claims.
func TestFalseNumberIsCorrected(t *testing.T) {
	for _, members := range []int{3, smallGroup + 2} {
		for _, senders := range []int{0, 1, members} {
			w := newWorld(t, 1, shape{members: members})
			w.chat(5)
			w.run(100_000_000, nil)
			st, claimed := &w.nodes[2].s.streams[1], w.nodes[1].s
			corrected := func() bool { return st.high < claimed.sender.next }
			for i := range 100 {
				if i%10 == 0 {
					w.forge(2, 1, wire.KindAck, (&wire.Ack{}).AppendTo(nil), func(h *wire.Header) { h.Seq = 1 << 40 })
				}
				for _, n := range w.nodes[members-senders:] {
					n.send(wire.Agreed, make([]byte, 400))
				}
				if w.run(1_000_000, corrected) {
					break
				}
			}
			if !corrected() {
				t.Errorf("%d members, %d send: datagrams up to %d count as sent, %d were", members, senders, st.high, claimed.sender.next-1)
			}
			w.within(1_000_000_000)
		}
	}
}

// TestNewDatagramsOvertakeTheNumber: somebody has claimed that member 1 has sent many datagrams. It
// then sends an acknowledgement, which corrects this, and two more datagrams. The first of them is
// lost, and the second one overtakes the acknowledgement. Member 2 must not take the second one for
// a false one.
func TestNewDatagramsOvertakeTheNumber(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	w.run(100_000_000, nil)
	w.fault.cut = func(from, to int, h *wire.Header) bool { return from == 1 && to == 2 && h.Kind == wire.KindAck }
	w.forge(2, 1, wire.KindAck, (&wire.Ack{}).AppendTo(nil), func(h *wire.Header) { h.Seq += 10 })
	w.run(50_000_000, nil)
	one := w.nodes[1]
	one.s.Acknowledge()
	w.fault.cut = nil
	one.pass()
	var delayed agenda.Queue[flying]
	for at, f := range w.wire.TakeDue(w.now + hour) {
		delayed.Add(at+1_000_000, f)
	}
	w.wire = delayed
	lost := one.s.sender.next
	w.fault.cut = func(from, to int, h *wire.Header) bool { return h.Kind == wire.KindStream && h.Seq == lost }
	for range 2 {
		one.send(wire.Unordered, make([]byte, 400))
		one.pass()
	}
	w.run(2_000_000, nil)
	if a := w.nodes[2].alarms(); len(a) > 0 {
		t.Fatalf("member 2 reports %+v", a[0])
	}
	w.fault.cut = nil
	w.within(1_000_000_000)
}

// crafted is a queue of datagrams that no packer would make.
type crafted struct {
	chunks    *batch.Slab
	datagrams [][]byte // frames
}

func (c *crafted) Take(dst []batch.Datagram) (n, backlog int) {
	for ; n < len(dst) && len(c.datagrams) > 0; n++ {
		b, chunk := c.chunks.Copy(append(make([]byte, wire.HeaderBytes), c.datagrams[0]...))
		dst[n] = batch.Datagram{Bytes: b, Chunk: chunk}
		c.datagrams = c.datagrams[1:]
	}
	return n, len(c.datagrams)
}

// TestUnfinishedMessagesAreDropped lets a member begin 1,200 long messages and finish none.
func TestUnfinishedMessagesAreDropped(t *testing.T) {
	for _, g := range []wire.Guarantee{wire.Unordered, wire.FIFO, wire.Agreed} {
		for _, descending := range []bool{false, true} {
			w := newWorld(t, 1, shape{})
			w.chat(5)
			w.lies = true
			liar := w.nodes[1]
			c := &crafted{chunks: batch.NewSlab(liar.packs)}
			for i := range uint64(1200) {
				f := wire.Fragment{Guarantee: g, Number: 1000 + i, Total: 60_000}
				if descending {
					f.Number = 3000 - i
				}
				c.datagrams = append(c.datagrams, append(wire.AppendFragment(nil, &f, 10), make([]byte, 10)...))
			}
			liar.source = c
			liar.due = true
			w.run(1_000_000_000, func() bool { return len(c.datagrams) == 0 })
			if len(c.datagrams) > 0 {
				t.Fatalf("%v: %d datagrams are still to be sent", g, len(c.datagrams))
			}
			liar.source = nil
			for _, size := range []int{10, 50_000} {
				w.nodes[0].send(g, make([]byte, size))
				w.nodes[2].send(g, make([]byte, size))
			}
			w.within(1_000_000_000)
		}
	}
}

// TestFragmentsMustFit lets a member send one fragment of a message twice, and loses a datagram to
// one receiver. Nobody may deliver the message, whatever was lost.
func TestFragmentsMustFit(t *testing.T) {
	for lost := range uint64(5) {
		w := newWorld(t, 1, shape{})
		w.chat(5)
		w.lies = true
		liar := w.nodes[1]
		c := &crafted{chunks: batch.NewSlab(liar.packs)}
		message := payload(30, 1)
		for _, offset := range []int{0, 10, 10, 20} {
			f := wire.Fragment{Guarantee: wire.Unordered, Number: 1000, Offset: uint32(offset), Total: 30}
			c.datagrams = append(c.datagrams, append(wire.AppendFragment(nil, &f, 10), message[offset:offset+10]...))
		}
		k := name{1, 1000}
		w.sent[k] = sent{wire.Unordered, message, liar.plain()}
		lost += liar.s.sender.next
		w.fault.cut = loseFirst(func(_, to int, h *wire.Header) bool { return to == 2 && h.Kind == wire.KindStream && h.Seq == lost })
		liar.source, liar.due = c, true
		w.run(100_000_000, nil)
		for _, n := range w.nodes {
			if n.seen[k] || n.s.streams[1].prefix < liar.s.sender.next-1 {
				t.Errorf("datagram %d was lost: member %d has delivered the message: %v", lost, n.i, n.seen[k])
			}
		}
	}
}

// TestEndsWithoutBeginning lets a member send the last fragments of many messages that have no
// others. The search for the first fragment must end at once. If it went through all datagrams
// before, thousands of them would take seconds.
func TestEndsWithoutBeginning(t *testing.T) {
	w := newWorld(t, 1, shape{})
	s := w.nodes[0].s
	st := &s.streams[1]
	first := st.high + 2 // the one before is missing
	for i := range uint64(100) {
		f := wire.Fragment{Guarantee: wire.Unordered, Number: 1000 + i, Offset: 10, Total: 20}
		body := append(wire.AppendFragment(nil, &f, 10), make([]byte, 10)...)
		w.forge(0, 1, wire.KindStream, body, func(h *wire.Header) { h.Seq = first + i })
	}
	for d := first; d < st.high-1; d++ {
		st.slot(d).bytes = nil // who reads it panics
	}
	s.delivery.deliverEndings(st, st.held(st.high))
}

// TestGroupSetsAreBounded lets a member announce the largest possible group sets.
func TestGroupSetsAreBounded(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	w.lies = true
	c := &crafted{chunks: batch.NewSlab(w.nodes[1].packs)}
	for id := range uint16(batch.MaxSets) {
		c.datagrams = append(c.datagrams, wire.AppendGroupSet(nil, id, wire.MaxSetKeys, 0, make([]wire.Group, 1)))
	}
	w.nodes[1].source, w.nodes[1].due = c, true
	w.run(1_000_000_000, func() bool { return len(c.datagrams) == 0 })
	keys := 0
	for _, set := range w.nodes[0].s.streams[1].sets {
		if set != nil {
			keys += len(set.Keys)
		}
	}
	if keys > batch.MaxNamedKeys || len(c.datagrams) > 0 {
		t.Errorf("there is memory for %d keys, %d datagrams to come", keys, len(c.datagrams))
	}
}

// TestRepairsHaveBudget asks for everything again and again in the name of a member that is
// gone. The answers must stay in proportion.
func TestRepairsHaveBudget(t *testing.T) {
	w := newWorld(t, 1, shape{members: 4, window: 400, history: 400})
	w.chat(5)
	w.fault.cut = func(from, to int, h *wire.Header) bool { return from == 3 || to == 3 }
	w.chat(200)
	n := w.nodes[0]
	before := n.s.Counters.Retransmits
	for range 1000 {
		var nack wire.Nack
		for _, of := range []wire.ProcessorID{10, 20, 30} {
			nack.Ranges = append(nack.Ranges, wire.Range{Stream: of, Asked: 10, First: 1, Count: 1<<16 - 1})
		}
		w.forge(0, 3, wire.KindNack, nack.AppendTo(nil), nil)
		w.run(1_000_000, nil)
	}
	if sent := n.s.Counters.Retransmits - before; sent > 2500 {
		t.Errorf("%d repairs in a second", sent)
	}
}

// TestSilentSequencerIsNoForger cuts the way from the sequencer to member 1 for a second. Member 1
// does not know which datagrams it lacks, and the others are ahead. It must wait: only package
// member decides who has failed.
func TestSilentSequencerIsNoForger(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(5)
	w.fault.cut = func(from, to int, _ *wire.Header) bool { return from == 0 && to == 1 }
	w.nodes[0].send(wire.Agreed, []byte("unheard"))
	w.run(1_000_000_000, nil)
	w.fault.cut = nil
	w.within(1_000_000_000)
	if a := w.nodes[1].alarms(); len(a) > 0 {
		t.Errorf("member 1 reports %+v", a)
	}
}
