package fabric

import (
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"stampede/internal/diagnose/probe"
	"stampede/internal/kernel/netif"
)

// Losses are put down to the network only if nothing else explains them.
func TestRecord(t *testing.T) {
	for name, c := range map[string]struct {
		test  Test
		grown [2]counters
		other [2]Traffic
		want  Link
	}{
		"the network":          {test: UnicastSingle, want: Link{Received: 990, Losses: 10}},
		"a slow receiver":      {test: UnicastSingle, grown: [2]counters{1: {Dropped: 4}}, want: Link{Received: 994, Losses: 6}},
		"checksums":            {test: UnicastSingle, grown: [2]counters{1: {Damaged: 30}}, want: Link{Received: 990, Losses: 10, Damaged: 10}},
		"other traffic":        {test: UnicastSingle, other: [2]Traffic{1: {In: 1e8}}, want: Link{Received: 990, Crowded: 10}},
		"little other traffic": {test: UnicastSingle, other: [2]Traffic{1: {In: 2e6}}, want: Link{Received: 990, Losses: 10}},
		"the sender's queue":   {test: UnicastAlone, grown: [2]counters{{Unsent: 10}}, want: Link{Received: 1000, Ceiling: 1584e6}},
		"a shared port":        {test: UnicastAlone, other: [2]Traffic{{Out: 208e6}}, want: Link{Received: 990, Crowded: 10, Ceiling: 2000e6}},
		"delayed echoes":       {test: UnicastAlone, other: [2]Traffic{{In: 208e6}}, want: Link{Received: 990, Losses: 10}},
	} {
		o := outcome{
			task:  task{c.test, 0, 1, flow{Bytes: 1000, Window: 16, Trains: c.test == UnicastAlone}},
			Count: 1000, Ended: 10 * time.Millisecond, Held: 5 * time.Millisecond,
			heard: probe.Tally{Count: probe.Count{First: 1, Last: 1000, Received: 990}, Gaps: 10},
		}
		r := newResult(make([]HostResult, 2))
		(&round{[]outcome{o}, c.grown[:], c.other[:]}).record(r)
		if c.want.Sent, c.want.Rate = 1000, 792e6; r.link(c.test, 0, 1) != c.want {
			t.Errorf("%s: %+v", name, r.link(c.test, 0, 1))
		}
	}
}

func TestMeter(t *testing.T) {
	own := Traffic{1e6, 1e6}
	var m meter
	if got := m.add(Traffic{3e6, 0.9e6}, own, time.Second); got != (Traffic{In: 16e6}) {
		t.Errorf("%+v", got)
	}
	m = meter{}
	m.add(Traffic{}, own, time.Second) // the driver counts these bytes in the next round
	if got := m.add(Traffic{2e6, 2e6}, own, time.Second); got != (Traffic{}) {
		t.Errorf("with a lazy driver: %+v", got)
	}
}

func TestDuplicatesAreCounted(t *testing.T) {
	o := outcome{task: task{UnicastSingle, 0, 1, flow{Bytes: 1000, Window: 16}}, Count: 2000}
	for n := range uint32(2000) {
		o.heard.Add(n + 1)
		o.heard.Add(n + 1)
	}
	o.heard.Add(1) // too late to be recognized
	r := newResult(make([]HostResult, 2))
	(&round{[]outcome{o}, make([]counters, 2), make([]Traffic, 2)}).record(r)
	if l := r.link(UnicastSingle, 0, 1); l.Received != 2000 || l.Duplicates != 2001 || l.Losses != 0 {
		t.Errorf("%+v", l)
	}
}

func TestReadCard(t *testing.T) {
	files := fstest.MapFS{}
	for entry := range strings.FieldsSeq(`
		test0/device test0/speed=25000 test0/mtu=9000 test0/carrier=1 test0/duplex=full test0/statistics/rx_crc_errors=7 test0/statistics/rx_bytes=900
		test1/device test1/speed=-1 test1/carrier=0  test2/speed=4294967295
		guest/speed=100000 guest/duplex=half guest/carrier=1 guest/carrier_down_count=3 guest/statistics/rx_bytes=50
		br0/bridge br0/lower_test0 br0/lower_guest br0/speed=100000 br0/mtu=9000 br0/carrier_down_count=1 br0/statistics/rx_bytes=10
		br1/bridge br1/lower_test1 br1/lower_guest br1/carrier=1`) {
		name, text, _ := strings.Cut(entry, "=")
		files[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	host := netif.Tree{FS: files}
	for _, device := range []string{"test0", "br0"} {
		c := readCard(host, device)
		if c.Speed != 25e9 || c.MTU != 9000 || c.NoLink || c.HalfDuplex || len(c.Counters) != 1 || c.Counters["test0/rx_crc_errors"] != 7 {
			t.Errorf("%+v", c)
		}
		if in := readCounters(host, device, c.Ports).In; in != 900 {
			t.Errorf("%s has received %d bytes", device, in)
		}
	}
	if down, unknown := readCard(host, "test1"), readCard(host, "test2"); down.Speed != 0 || !down.NoLink || unknown.Speed != 0 || unknown.NoLink {
		t.Errorf("%+v, %+v", down, unknown)
	}
	if c := readCard(host, "br1"); !c.NoLink {
		t.Errorf("a bridge on which only a guest has a link: %+v", c)
	}
}
