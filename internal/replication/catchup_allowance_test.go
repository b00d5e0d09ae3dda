package replication

import "testing"

func TestLogMayGrowByHalfOfWhatEachTransferCarries(t *testing.T) {
	const reports, bytes = 100, 120_000
	for _, c := range []struct {
		name      string
		receivers []uint32
		foreign   int64 // what other replicas add to the log for each report
		want      int64 // what this one may add
	}{
		{"a sole flood", []uint32{3}, 0, bytes / 2},
		{"beside a light load", []uint32{3}, 10_000, bytes/2 - 10_000},
		{"beside a replica that does not yield", []uint32{3}, bytes, bytes / 2 / 4},
		{"two receivers", []uint32{3, 4}, 0, bytes / 2},
		{"a receiver that is no member", []uint32{9}, 0, 0},
	} {
		v := &env{members: []uint32{1, 2, 3, 4, 5}}
		a := allowance{env: v, transfers: map[uint32]int64{}}
		for i := range int64(reports) {
			v.now += 10e6
			for _, id := range c.receivers {
				a.onReport(report{id, bytes, 20e6}, i*c.foreign, 4)
			}
		}
		if got := a.total / reports; got < c.want*95/100 || got > c.want*105/100 {
			t.Errorf("%s: %d bytes are allowed for each report, want %d", c.name, got, c.want)
		}
	}
}

func TestLeastShareDoesNotDependOnHavingHeardTheReceiver(t *testing.T) {
	for _, senders := range [][]uint32{{2}, {3, 2}} {
		c := New(1, Config{Self: 1, Life: 1})
		c.Regular(1, ConfigID{Epoch: 1}, []uint32{1, 2, 3})
		c.ledger.log.appended = 1 << 20 // replica 2 floods, too
		var out outbox
		for _, from := range senders {
			c.Deliver(1, from, false, out.send(askMessage, 0, &ask{}).Head)
		}
		c.Deliver(1, 2, false, out.send(hereMessage, 0, &report{3, 1000, 0}).Head)
		if bytes, _ := c.Allowance(); bytes != 250 {
			t.Errorf("after messages from %v, %d bytes are allowed, want 250", senders, bytes)
		}
	}
}

func TestReportLimitsFloodsOnlyUntilTheNextIsOverdue(t *testing.T) {
	for next, want := range map[int64]int64{200e6: 200e6, never: maxReportWait} {
		c := New(1, Config{Self: 1, Life: 1})
		c.Regular(1, ConfigID{Epoch: 1}, []uint32{1, 2, 3})
		var supplier outbox
		c.Deliver(1, 2, false, supplier.send(hereMessage, 0, &report{3, 1000, next}).Head)
		if bytes, until := c.Allowance(); bytes != 500 || until != 1+want+reportGrace || c.dropped > 0 {
			t.Errorf("%d bytes are allowed until %d, and %d messages are dropped", bytes, until, c.dropped)
		}
	}
}

func TestLongWaitEndsWithTheNextReportOrTheReceiver(t *testing.T) {
	c := New(1, Config{Self: 1, Life: 1})
	c.Regular(1, ConfigID{Epoch: 1}, []uint32{1, 2, 3})
	var supplier outbox
	for _, next := range []int64{maxReportWait, 20e6} {
		c.Deliver(1, 2, false, supplier.send(hereMessage, 0, &report{3, 1000, next}).Head)
	}
	if _, until := c.Allowance(); until != 1+20e6+reportGrace {
		t.Errorf("after the second report, floods are limited until %d", until)
	}
	c.Regular(2, ConfigID{Epoch: 2}, []uint32{1, 2})
	if _, until := c.Allowance(); until != 0 {
		t.Errorf("without the receiver, floods are limited until %d", until)
	}
}
