package order

import (
	"testing"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// TestLongDatagramsComeInPieces checks that messages arrive at a member that gets no long
// datagrams, and that this is reported with a size that it gets.
func TestLongDatagramsComeInPieces(t *testing.T) {
	for _, longest := range []uint16{1432, 1300, 600} {
		w := newWorld(t, 1, shape{datagram: 8000, window: 20})
		w.fault.cut = func(from, to int, h *wire.Header) bool { return to == 2 && h.Length > longest }
		for i := range 4 * enoughInPieces {
			w.nodes[i%2].send(wire.Safe, make([]byte, 7000))
		}
		w.within(2_000_000_000)
		a := w.nodes[2].s.Alarm()
		if a == nil || a.Longest > int(longest) || a.Longest < int(longest)*3/4 || a.Forged {
			t.Errorf("datagrams of more than %d bytes are lost: reported %+v", longest, a)
		}
	}
}

// bottleneck is a queue or a policer that counts bytes.
type bottleneck struct {
	rate, limit int64 // bytes per millisecond, and bytes
	queued, at  int64 // bytes, and when they were counted
}

// admit reports whether there is room for a datagram, and queues it if so.
func (b *bottleneck) admit(now int64, bytes uint16) bool {
	if drained := (now - b.at) * b.rate / 1_000_000; drained > 0 {
		b.queued, b.at = max(b.queued-drained, 0), now
	}
	if b.queued+int64(bytes) > b.limit {
		return false
	}
	b.queued += int64(bytes)
	return true
}

// TestCongestionIsNoSmallMTU floods a member through a bottleneck, which lets short datagrams pass
// while it has no room for long ones. If the path also has a small MTU, that must be found.
func TestCongestionIsNoSmallMTU(t *testing.T) {
	testenv.NotShort(t)
	for seed := range uint64(36) {
		w := newWorld(t, seed, shape{datagram: 1472})
		b := bottleneck{rate: []int64{125, 1250, 12500}[seed%3], limit: []int64{2000, 5000, 30000}[seed/3%3]}
		isPolicer, smallMTU := seed/9%2 == 0, seed >= 18
		w.fault.cut = func(_, to int, h *wire.Header) bool {
			return to == 2 && (smallMTU && h.Length > 1300 || !b.admit(w.now, h.Length))
		}
		if !isPolicer {
			w.fault.after = func(_, to int) int64 { return int64(to/2) * b.queued * 1_000_000 / b.rate }
		}
		for i := range 120 {
			w.nodes[i%2].send(wire.Agreed, make([]byte, 2000))
		}
		w.within(60_000_000_000)
		holdsAnswers := b.limit == 30000 && b.rate > 125 // otherwise no answer arrives completely
		if a := w.nodes[2].alarms(); len(a) > 0 && (!smallMTU || a[0].Longest == 0) || len(a) == 0 && smallMTU && holdsAnswers {
			t.Errorf("seed %d, %+v, small MTU %v: reported %+v", seed, b, smallMTU, a)
		}
	}
}

// TestPiecesDoNotFloodASlowPath checks that a path with a small MTU and a bottleneck gets few
// more bytes in pieces than it must carry.
func TestPiecesDoNotFloodASlowPath(t *testing.T) {
	const messages, size = 300, 2000
	w := newWorld(t, 1, shape{datagram: 1472, window: 400})
	b, offered := bottleneck{rate: 1250, limit: 30000}, 0
	w.fault.after = func(_, to int) int64 { return int64(to/2) * b.queued * 1_000_000 / b.rate }
	w.fault.cut = func(_, to int, h *wire.Header) bool {
		if to == 2 && h.Kind == wire.KindPiece && h.Length <= 1300 {
			offered += int(h.Length)
		}
		return to == 2 && (h.Length > 1300 || !b.admit(w.now, h.Length))
	}
	for range messages {
		w.nodes[0].send(wire.Agreed, make([]byte, size))
	}
	w.within(60_000_000_000)
	if offered > 2*messages*size {
		t.Errorf("%d bytes in pieces for messages of %d bytes", offered, messages*size)
	}
}

// TestPiecesAloneAreNoEvidence keeps a queue so full that no long datagram ever passes, and
// only one piece of each answer does.
func TestPiecesAloneAreNoEvidence(t *testing.T) {
	w := newWorld(t, 1, shape{datagram: 1472})
	var room int
	w.fault.cut = func(_, to int, h *wire.Header) bool {
		switch {
		case to != 2:
		case h.Kind == wire.KindStream && h.Length > 1000:
			room = 1000
			return true
		case h.Kind == wire.KindPiece:
			if int(h.Length) > room || w.rng.IntN(2) == 0 {
				return true
			}
			room -= int(h.Length)
		}
		return false
	}
	for range 3 * enoughInPieces {
		w.nodes[0].send(wire.Agreed, make([]byte, 1300))
		w.within(60_000_000_000)
	}
	if s := w.nodes[2].s; s.Counters.InPieces == 0 || s.Alarm() != nil {
		t.Errorf("%d datagrams have arrived in pieces, with evidence %+v", s.Counters.InPieces, s.members[0].path)
	}
}

// TestPiecesOnRedundantLinksNeedAShortLink covers pieces on one link that overtake the whole datagram on another.
func TestPiecesOnRedundantLinksNeedAShortLink(t *testing.T) {
	for _, short := range []bool{false, true} {
		w := newWorld(t, 1, shape{datagram: 1472})
		m := &w.nodes[2].s.members[0]
		m.linked = true
		m.linkShort = short
		m.path = path{evidence: enoughInPieces, longest: 508}
		w.chat(5)
		if a := w.nodes[2].alarms(); (len(a) > 0) != short {
			t.Errorf("short link %v: reported %+v", short, a)
		}
	}
}

// TestLostTrains loses each train and its first repair. That counts only if it is always on the way
// to the same member, unlike random loss in a large configuration, and if single datagrams arrive.
func TestLostTrains(t *testing.T) {
	for _, c := range []struct{ victims, singlesLost int }{{1, 0}, {2, 0}, {1, 1}} {
		w := newWorld(t, 1, shape{datagram: 1472})
		for round := range 2 * enoughLost {
			sent := map[uint64]int{}
			w.fault.cut = func(from, to int, h *wire.Header) bool {
				if from != 0 || to != 1+round%c.victims || h.Kind != wire.KindStream {
					return false
				}
				sent[h.Seq]++
				isLast := h.Seq == w.nodes[0].s.sender.next-1
				return sent[h.Seq] <= 2 || isLast && sent[h.Seq] <= 2+c.singlesLost
			}
			w.nodes[0].send(wire.Agreed, make([]byte, 4000))
			w.within(1_000_000_000)
			w.run(50_000_000, nil)
		}
		if a := w.nodes[0].alarms(); (len(a) > 0 && a[0].Trains) != (c.victims == 1 && c.singlesLost == 0) {
			t.Errorf("%+v: reported %+v", c, a)
		}
	}
}

// TestLossIsNoProperty checks that datagrams that are lost by chance, or while a link fails for a
// moment, are not taken for datagrams that the network never carries.
func TestLossIsNoProperty(t *testing.T) {
	for seed := range testenv.Seeds(20, 60) {
		w := newWorld(t, seed, shape{datagram: 1472})
		w.fault.loss = 0.04 * float64(seed%10)
		from, to := w.rng.IntN(3), w.rng.IntN(3)
		begin := w.now + w.rng.Int64N(2_000_000)
		end := begin + w.rng.Int64N(150_000_000)
		if seed%2 == 0 {
			w.fault.loss = 0
			w.fault.cut = func(f, t int, h *wire.Header) bool { return f == from && t == to && w.now > begin && w.now < end }
		}
		for range 40 {
			for _, n := range w.nodes {
				for range 10 {
					n.send(wire.Agreed, make([]byte, 1300))
				}
			}
			w.within(10_000_000_000)
		}
		for _, n := range w.nodes {
			if a := n.s.Alarm(); a != nil {
				t.Errorf("seed %d, loss %v, outage of %d µs: %+v", seed, w.fault.loss, (end-begin)/1000, a)
			}
		}
	}
}

func TestFewDatagramsAreRequestedInPiecesAtOnce(t *testing.T) {
	r := newRequests(newWalk(3))
	r.members[2].path.tries = wholeTries
	r.streams[2].init(2, 64)
	r.noteExisting(0, &r.streams[2], 64)
	r.requestMissing(r.next, new(batch.SendBatch))
	if r.counters.Requested != piecesAtOnce {
		t.Errorf("%d datagrams are requested, want %d", r.counters.Requested, piecesAtOnce)
	}
}
