package flow

import (
	"testing"

	"stampede/wire"
)

func short(datagrams uint64) Amount { return Amount{datagrams, datagrams * 100} }

func TestGapGrowsWithTheShortDatagramsUnderWay(t *testing.T) {
	const copies = 3 * corkPacket
	for name, c := range map[string]struct {
		data              Amount
		stamps            int
		queues            [4]int64 // queueing delay on the path to each member
		dataGap, stampGap int64
	}{
		"a light load":           {data: short(2), stamps: 2, queues: [4]int64{ms, 0, ms, ms}},
		"short messages":         {data: short(12), dataGap: 10 * copies},
		"stamps":                 {stamps: 3, stampGap: copies},
		"half-full datagrams":    {data: Amount{100, full(50).Bytes}},
		"a whole window":         {data: short(250), stamps: 750, dataGap: maxCork, stampGap: maxCork},
		"a queue on our link":    {stamps: 3, queues: [4]int64{ms, 0, 2 * ms, ms}, stampGap: ms / corkQueue},
		"queues at some members": {stamps: 3, queues: [4]int64{ms, 0, 0, ms}, stampGap: copies},
	} {
		control := newControl()
		for _, i := range []int{0, 2, 3} {
			control.rtt.Add(0, i, 5*ms)
			control.rtt.Add(0, i, 5*ms+c.queues[i])
		}
		control.NoteUnderWay(100*ms, c.data, c.stamps)
		if data, stamps := control.cork.dataGap, control.StampGap(); data != c.dataGap || stamps != c.stampGap {
			t.Errorf("%s: gaps of %d and %d ns, want %d and %d", name, data, stamps, c.dataGap, c.stampGap)
		}
	}
}

func TestCorkedDatagramWaitsForItsGapOrAnEmptyNetwork(t *testing.T) {
	c := newControl()
	f := &Flight{Sent: short(100), FreeSlots: 9}
	c.NoteUnderWay(ms, f.Sent, 0)
	if why := c.NoteSent(ms, f, 1); why != Fill || c.Deadline(ms, f) != ms+maxCork {
		t.Errorf("it waits for %v until %d", why, c.Deadline(ms, f))
	}
	c.NoteUnderWay(ms+1, Amount{}, 0)
	if got := c.Deadline(ms+1, f); got != ms+1 {
		t.Errorf("with nothing under way, it waits until %d", got)
	}
}

func TestStampsOfAFloodWaitOnlyUnderCongestion(t *testing.T) {
	for limit, want := range map[uint32]int64{0: 0, 30: maxCork} {
		c := newControl()
		announce(c, 30, wire.Congestion{Window: limit})
		c.NoteBacklog(100*ms, 2, 300)
		c.NoteUnderWay(100*ms, Amount{}, 100)
		if got := c.StampGap(); got != want {
			t.Errorf("limit %d: a gap of %d ns, want %d", limit, got, want)
		}
	}
}
