package fabric

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"stampede/internal/diagnose/probe"
	"stampede/internal/proof/testenv"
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
			sent:  sent{Count: 1000, Ended: 10 * time.Millisecond, Held: 5 * time.Millisecond},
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

func TestReadCard(t *testing.T) {
	testenv.NeedLinux(t)
	defer func(old string) { interfaces = old }(interfaces)
	interfaces = t.TempDir()
	for path, text := range map[string]string{
		"test0/speed": "25000", "test0/mtu": "9000", "test0/carrier": "1", "test0/duplex": "full", "test0/statistics/rx_crc_errors": "7",
		"test1/speed": "-1", "test1/carrier": "0", "test2/speed": "4294967295",
	} {
		path = filepath.Join(interfaces, path)
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o777))
		testenv.Must(t, os.WriteFile(path, []byte(text+"\n"), 0o666))
	}
	if c := readCard("test0"); c.Speed != 25e9 || c.MTU != 9000 || c.NoLink || c.HalfDuplex || len(c.Counters) != 1 || c.Counters["test0/rx_crc_errors"] != 7 {
		t.Errorf("%+v", c)
	}
	if down, unknown := readCard("test1"), readCard("test2"); down.Speed != 0 || !down.NoLink || unknown.Speed != 0 || unknown.NoLink {
		t.Errorf("%+v, %+v", down, unknown)
	}
}
