package replication

import (
	"slices"
	"testing"
	"time"
)

// transferPath simulates a transfer from replica 1 to replica 3, through a queue in front of a link.
type transferPath struct {
	mbits     int64 // rate of the link in Mbit/s
	roundTrip time.Duration
	bytes     int64 // length of the snapshot or the log
	log       bool  // whether the log is sent instead of a snapshot
	alone     bool  // whether voter 2 is down
	growth    int   // bytes by which the log grows for each byte of the snapshot that arrives
	lose      int   // number of a message that is not sent; 0 = none
}

const transferEntryBytes = 2000

func (p transferPath) supplier() *Core {
	c := New(1, Config{Self: 1, Life: 1, Founders: []uint32{1, 2, 3}})
	c.members, c.exchange.phase, c.exchange.number, c.out.messages = c.Founders, open, 5, nil
	c.epoch.adopted, c.epoch.reported = true, 1
	if !p.alone {
		c.epoch.onDurable(2, 0, position{5, 1})
	}
	if p.log {
		entry := []Entry{{5, Commands, make([]byte, transferEntryBytes)}}
		c.ledger.log.append(slices.Repeat(entry, int(p.bytes/transferEntryBytes))...)
	} else {
		c.ledger.log.restart(SnapshotInfo{Index: 1, Epoch: 5, Voters: c.Founders, Bytes: p.bytes})
	}
	return c
}

// run returns the duration of the transfer, and the time that a message waits in the queue: the 90th percentile.
func (p transferPath) run(t *testing.T) (took, delay time.Duration) {
	type arrival struct{ at, from, to int64 } // when the Want is back, and which bytes the message has
	var arrivals []arrival
	var delays []int64
	c, body := p.supplier(), make([]byte, 1<<20)
	var have, free int64 // bytes that have arrived, and the time at which the queue is empty
	for have < p.bytes {
		w := want{epoch: 5, ends: []position{{}}, snapshot: 1, offset: uint64(have)}
		if p.log {
			w = want{epoch: 5, ends: []position{{5, uint64(have / transferEntryBytes)}}}
		}
		c.supplier.onWant(3, w)
		c.supplier.answerPeers()
		for _, m := range drain(nil, &c.out.messages) {
			from, n := m.Part.Offset, int64(m.Part.Bytes)
			if p.log {
				piece := (&reader{b: m.Head[9:]}).piece()
				from, n = int64(piece.after.index)*transferEntryBytes, int64(len(piece.entries))*transferEntryBytes
			}
			free = max(free, c.now) + n*8000/p.mbits
			if delays = append(delays, free-c.now); len(delays) != p.lose {
				arrivals = append(arrivals, arrival{free + int64(p.roundTrip), from, from + n})
			}
		}
		if i := slices.IndexFunc(arrivals, func(a arrival) bool { return a.from == have }); i >= 0 {
			c.now, have = arrivals[i].at, arrivals[i].to
			for range p.growth {
				c.ledger.log.append(Entry{5, Commands, body[:have-arrivals[i].from]})
			}
			arrivals = arrivals[i+1:]
		} else if c.now, arrivals = c.now+c.StallTimeout/2, nil; c.now > int64(time.Minute) {
			t.Fatalf("%+v: the transfer stops after %d bytes", p, have)
		}
	}
	slices.Sort(delays)
	return time.Duration(c.now), time.Duration(delays[len(delays)*9/10])
}

// inBursts returns how long the transfer takes if each Want is answered with 2 MiB.
func (p transferPath) inBursts() time.Duration {
	return time.Duration(p.bytes*8000/p.mbits) + time.Duration(p.bytes>>21+1)*p.roundTrip
}

func TestTransferFillsTheLinkWithAShortQueue(t *testing.T) {
	for _, mbits := range []int64{25, 100, 1000, 10_000} {
		for _, roundTrip := range []time.Duration{300 * time.Microsecond, 20 * time.Millisecond, 100 * time.Millisecond} {
			for _, p := range []transferPath{{bytes: 100e6}, {bytes: 4e6, log: true}} {
				p.mbits, p.roundTrip = mbits, roundTrip
				took, delay := p.run(t)
				if limit := p.inBursts() + 7*roundTrip; took > limit { // the window doubles six times
					t.Errorf("%+v: the transfer takes %v, want at most %v", p, took, limit)
				}
				if limit := 20*time.Millisecond + roundTrip; delay > limit {
					t.Errorf("%+v: messages wait %v, want at most %v", p, delay, limit)
				}
			}
		}
	}
}

func TestTransferHurriesWithoutAMajorityOrBehindTheLog(t *testing.T) {
	for _, p := range []transferPath{{alone: true}, {growth: 1}} {
		p.mbits, p.roundTrip, p.bytes = 100, time.Millisecond, 40e6
		if _, delay := p.run(t); delay < 80*time.Millisecond || delay > 140*time.Millisecond {
			t.Errorf("%+v: the queue is %v long, want about 100 ms", p, delay)
		}
	}
}

func TestTransferResendsAfterATimeout(t *testing.T) {
	for _, log := range []bool{false, true} {
		p := transferPath{mbits: 100, roundTrip: time.Millisecond, bytes: 1e6, log: log, lose: 7}
		if took, _ := p.run(t); took > p.inBursts()+600*time.Millisecond {
			t.Errorf("%+v: the transfer takes %v", p, took)
		}
	}
}

func TestRepeatedOrOvertakenWantsDoNotDisturbATransfer(t *testing.T) {
	c := transferPath{bytes: 1e6}.supplier()
	answer := func(offsets ...uint64) []Message {
		for _, offset := range offsets {
			c.supplier.onWant(3, want{epoch: 5, ends: []position{{}}, snapshot: 1, offset: offset})
		}
		c.supplier.answerPeers()
		return drain(nil, &c.out.messages)
	}
	answer(0)
	if again := answer(0); len(again) > 0 {
		t.Errorf("%d parts are sent twice", len(again))
	}
	if next := answer(initialWindow, 0); len(next) == 0 || next[0].Part.Offset != initialWindow {
		t.Errorf("the first window is followed by %v", next)
	}
}

func TestSupplierDoesNotRepeatWhatWaitsBehindCommands(t *testing.T) {
	c := transferPath{bytes: 100e6}.supplier()
	const queue = 900e6 // the peer repeats its Want meanwhile
	var have, sent int64
	for range 10 {
		end := have
		for _, wait := range []int64{c.StallTimeout / 2, queue - c.StallTimeout/2} {
			c.supplier.onWant(3, want{epoch: 5, ends: []position{{}}, snapshot: 1, offset: uint64(have)})
			c.supplier.answerPeers()
			for _, m := range drain(nil, &c.out.messages) {
				sent += int64(m.Part.Bytes)
				end = max(end, m.Part.Offset+int64(m.Part.Bytes))
			}
			c.now += wait
		}
		have = end
	}
	if repeated := sent - have; repeated > initialWindow {
		t.Errorf("%d of %d bytes are sent again", repeated, have)
	}
}

func TestReceiverStaysWithASupplierWhoseCommandsArrive(t *testing.T) {
	f := fetch{asked: 1}
	for range maxRepeats {
		f.noteCommand(1)
		f.silent()
	}
	if f.tries != 0 {
		t.Fatal("a supplier is given up while its answer may wait behind its commands")
	}
	f.silent()
	other := fetch{asked: 1}
	other.noteCommand(2)
	other.silent()
	if f.tries != 1 || other.tries != 1 {
		t.Errorf("%d and %d timeouts count, want 1 each", f.tries, other.tries)
	}
}

func TestOnlyALaggingTransferThatWaitsForTheNetworkIsReported(t *testing.T) {
	for _, c := range []struct {
		name              string
		growth            int64 // bytes by which the log grows for each byte that arrives
		atOnce, reporting bool
	}{
		{name: "a full link", growth: 1, reporting: true},
		{name: "a quiet service"},
		{name: "a receiver that waits for its own disk", growth: 1, atOnce: true},
	} {
		tr := newTransfer(0, 256<<10, 0)
		var have, reported int64
		for now := int64(1); have < 100e6; now += 10e6 {
			tr.noteLogGrowth(c.growth * have)
			next := tr.acknowledge(now, content{}, uint64(have), 1e9, tr.lags())
			bytes, _ := tr.takeReport(now)
			reported += int64(bytes)
			for n := tr.room(); n > 0; n = tr.room() {
				next += uint64(n)
				tr.add(now, next, n)
			}
			have = int64(tr.flights[0].end)
			if c.atOnce {
				have = int64(next)
			}
		}
		if c.reporting && reported < 90e6 || !c.reporting && reported > 0 {
			t.Errorf("%s: %d bytes of %d are reported", c.name, reported, have)
		}
	}
}

// Otherwise floods would stand still during each further sync of that disk.
func TestReportDoesNotOutlastAWaitForTheReceiversDisk(t *testing.T) {
	const step, sync = 1e6, 500e6
	tr := newTransfer(0, 256<<10, 0)
	var now, longest int64
	var have uint64
	for i := range 200 {
		tr.noteLogGrowth(int64(have))
		next := tr.acknowledge(now, content{}, have, 1e9, tr.lags())
		_, wait := tr.takeReport(now)
		longest = max(longest, wait)
		for n := tr.room(); n > 0; n = tr.room() {
			next += uint64(n)
			tr.add(now, next, n)
		}
		now += step
		have = tr.flights[0].end
		if i%50 == 49 {
			now += sync
			have = next
		}
	}
	if longest == 0 || longest > sync/10 {
		t.Errorf("a report lasts for up to %v, want two round trips of the network", time.Duration(longest))
	}
}

func TestTransferPostponesSnapshotsUnlessTheLogIsMuchLonger(t *testing.T) {
	for snapshotBytes, postpones := range map[int64]bool{1000: false, 50e6: true} {
		c := transferPath{bytes: 100e6, log: true}.supplier()
		c.ledger.log.snapshot.Bytes = snapshotBytes
		c.supplier.peer(3).asked = c.now // it has just got the snapshot
		for range 10 {
			c.now += 1e9
			c.supplier.onWant(3, want{epoch: 5, ends: []position{{5, uint64(c.now / 1e7)}}})
			c.supplier.answerPeers()
		}
		if got := c.SnapshotInUse(c.now); got != postpones {
			t.Errorf("a snapshot of %d bytes is in use: %v", snapshotBytes, got)
		}
	}
}

func TestHellosOfAllServicesAreDueTogether(t *testing.T) {
	for wall, due := range map[int64]int64{1000e6: 1200e6, 1070e6: 1200e6, 1190e6: 1200e6, 1200e6 - 1: 1400e6} {
		if got := wall + untilHello(wall); got != due {
			t.Errorf("a Hello at %d is followed by one at %d, want %d", wall, got, due)
		}
	}
}
