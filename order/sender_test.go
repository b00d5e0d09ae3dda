package order

import (
	"net/netip"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/rtt"
	"stampede/wire"
)

// newSender returns the sender of member 0.
func newSender(w *walk) *sender {
	w.cfg.Datagram, w.cfg.History = 1400, 100
	for i := range w.ids {
		w.cfg.Addresses = append(w.cfg.Addresses, netip.AddrPortFrom(netip.IPv6Loopback(), uint16(i+1)))
	}
	sn := &sender{setup: w.setup, progress: w.progress, self: &w.streams[0], counters: w.counters}
	sn.init()
	return sn
}

// TestSender sends two datagrams of the stream, and then one that is not part of it. The headers of
// all tell the positions of this processor, and how many datagrams its stream has.
func TestSender(t *testing.T) {
	sn := newSender(newWalk(3))
	sn.aru, sn.released = 9, 8
	for range 2 {
		sn.append(new(wire.Header), &batch.Datagram{Bytes: make([]byte, wire.HeaderBytes)}, nil)
	}
	var out batch.SendBatch
	sn.sendNumbered(5, &out)
	request := wire.Nack{Ranges: []wire.Range{{Stream: 20, First: 1, Count: 1}}}
	sn.sendUnnumbered(wire.KindNack, 1, request.AppendTo(make([]byte, wire.HeaderBytes)), 5, &out)

	type sent struct {
		to                 netip.AddrPort
		kind               wire.Kind
		seq, aru, released uint64
		backlog            uint16
	}
	var got []sent
	for to, b := range datagrams(&out) {
		var h wire.Header
		if v := wire.ReadHeader(b, &h); v != wire.OK || h.Sender != 10 {
			t.Errorf("header %v: %+v", v, h)
		}
		got = append(got, sent{to, h.Kind, h.Seq, h.Aru, h.Released, h.Backlog})
	}
	want := []sent{
		{netip.AddrPort{}, wire.KindStream, 1, 9, 8, 5}, {netip.AddrPort{}, wire.KindStream, 2, 9, 8, 5},
		{sn.cfg.Addresses[1], wire.KindNack, 2, 9, 8, 5},
	}
	if !slices.Equal(got, want) {
		t.Errorf("sent %+v, want %+v", got, want)
	}
}

// TestCredit numbers datagrams until a limit is reached, and makes some stable and released.
func TestCredit(t *testing.T) {
	for _, c := range []struct {
		share, history   int
		stable, released uint64
		credit           int
	}{
		{share: 5, history: 8, credit: 1},
		{share: 5, history: 8, stable: 3, credit: 4},
		{share: 9, history: 6, stable: 3, credit: 2},
		{share: 9, history: 6, stable: 3, released: 1, credit: 3},
		{share: 3, history: 8, credit: -1},
	} {
		sn := sender{setup: new(setup), progress: new(progress), self: new(stream), counters: new(Counters)}
		sn.cfg = Config{Datagram: 1400, Window: c.share, History: c.history}
		sn.ids = []wire.ProcessorID{1}
		sn.self.init(0, 16)
		sn.init()
		for i := range uint64(4) {
			sn.data.Datagrams++
			sn.append(new(wire.Header), new(batch.Datagram), nil).position = i + 1
		}
		sn.stableMark.advanceTo(c.stable, &sn)
		sn.majorityMark = sn.stableMark
		sn.releasedMark.advanceTo(c.released, &sn)
		s := Session{sender: sn, walk: walk{setup: sn.setup}, flow: sn.newFlow(0, rtt.New(len(sn.ids), sn.timers.RoundTrip, false))}
		if got := s.credit(); got != c.credit {
			t.Errorf("%+v: credit %d", c, got)
		}
	}
}
