package flow

import (
	"testing"

	"stampede/wire"
)

func TestAcksAreRareOnlyNearTheLimitOfTheNetwork(t *testing.T) {
	const share = 160
	for limit, want := range map[uint32]uint64{share: share * 2 / 5, 5 * share: share / 4} {
		c := newControl()
		announce(c, share, wire.Congestion{Window: limit})
		c.NoteBacklog(ms, 2, 300)
		if got := c.AckThreshold(ms); got != want {
			t.Errorf("a limit of %d: an Ack for %d datagrams, want %d", limit, got, want)
		}
	}
}

func TestRepairLimitAllowsForStamps(t *testing.T) {
	const sequencer, follower = 0, 2
	for _, c := range []struct{ window, share, member, want int }{
		{window: 1024, share: 3, member: follower, want: minWindow},
		{window: 1024, share: 3, member: sequencer, want: stampRequests},
		{window: 1024, share: 200, member: sequencer, want: 200},
		{window: 40, share: 3, member: sequencer, want: 20},
	} {
		control := newControl()
		control.cfg.Window = c.window
		announce(control, uint32(c.share), wire.Congestion{})
		if got := control.RepairLimit(c.member, sequencer); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
