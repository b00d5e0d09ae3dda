package console

import (
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf8"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
	"stampede/internal/text/printable"
)

func TestGroupNamesGoThereAndBack(t *testing.T) {
	for _, text := range []string{"a", "with blank", "grüße", "0", strings.Repeat("x", 32), "0x" + strings.Repeat("f0", 32)} {
		g, err := ParseGroup(text)
		if err != nil || g.String() != text {
			t.Errorf("%q: %q, %v", text, g.String(), err)
		}
	}
	for _, g := range []evs.Group{{}, {'a', 0, 'b'}, {0xff}, {'\n'}, {'x', 31: 0x80}, {'0', 'x', 'z'}} {
		back, err := ParseGroup(g.String())
		if err != nil || back != g {
			t.Errorf("%v is %q and then %v, %v", g, g.String(), back, err)
		}
	}
	for _, text := range []string{"", strings.Repeat("x", 33), "0x" + strings.Repeat("zz", 32), "0xzz", "0x", "0x" + strings.Repeat("f", 66)} {
		if g, err := ParseGroup(text); err == nil {
			t.Errorf("%q was taken for %v", text, g)
		}
	}
}

func TestScaled(t *testing.T) {
	for n, want := range map[float64]string{0: "0 B", 1: "1 B", 999.4: "999 B", 999.5: "1.0 kB", 1234: "1.2 kB", 99949: "99.9 kB", 99960: "100 kB",
		999499: "999 kB", 999500: "1.0 MB", 2.5e9: "2.5 GB", 1e15: "1000000 GB"} {
		if got := Bytes(n); got != want {
			t.Errorf("%v: %q, want %q", n, got, want)
		}
	}
	if got := scaled(12, ""); got != "12" {
		t.Errorf("%q", got)
	}
}

func TestFit(t *testing.T) {
	if got := Fit("grüße an alle\nzwei\ndrei\nvier\n", 5, 4); got != "grüße\x1b[K\r\nzwei\x1b[K\r\ndrei\x1b[K\r\n\x1b[J" {
		t.Errorf("%q", got)
	}
}

func TestScreenWithoutATerminal(t *testing.T) {
	var b strings.Builder
	s := NewScreen(&b, nil)
	for _, text := range []string{"one\n", "two\n"} {
		if err := s.Show(text); err != nil {
			t.Fatal(err)
		}
	}
	if b.String() != "one\n\ntwo\n" {
		t.Errorf("%q", b.String())
	}
}

func TestRecordOfMessage(t *testing.T) {
	now := time.Date(2001, 2, 3, 4, 5, 6, 7, time.UTC)
	e := evs.Event{Kind: evs.Deliver, Guarantee: evs.Safe, SenderHandle: 2, Sender: 3, Incarnation: 4, Number: 5, Payload: []byte("x")}
	b, err := json.Marshal(RecordOf(&e, now))
	want := `{"event":"message","time":"2001-02-03T04:05:06.000000007Z","sender":3,"incarnation":4,"number":5,"origin":2,"guarantee":"safe","groups":[],"text":"x"}`
	if err != nil || string(b) != want {
		t.Errorf("%s, want %s", b, want)
	}
}

func TestRecordTellsAKnownQuorum(t *testing.T) {
	for want, c := range map[string]evs.ConfigChange{"null": {}, "false": {Counted: true}, "true": {Counted: true, Quorate: true}} {
		b, err := json.Marshal(RecordOf(&evs.Event{Kind: evs.Regular, Config: &c}, time.Unix(0, 0)))
		if err != nil || !strings.Contains(string(b), `"quorate":`+want) {
			t.Errorf("%s, %v; want %s", b, err, want)
		}
	}
}

func TestRecordOfConfiguration(t *testing.T) {
	c := &evs.ConfigChange{Kind: evs.Transitional, ID: evs.ConfigID{Epoch: 7, Rep: 1, RepIncarnation: 9}, Members: []evs.Member{{ID: 1, Incarnation: 9}}, Left: []evs.Member{{ID: 2, Incarnation: 8}}}
	e := evs.Event{Kind: evs.Transitional, Config: c}
	b, err := json.Marshal(RecordOf(&e, time.Unix(0, 0).UTC()))
	want := `{"event":"transitional","time":"1970-01-01T00:00:00Z","configuration":{"epoch":7,"representative":{"id":1,"incarnation":9},"members":[{"id":1,"incarnation":9}]},"left":[{"id":2,"incarnation":8}],"joined":[],"quorate":null}`
	if err != nil || string(b) != want {
		t.Errorf("%s, want %s", b, want)
	}
	if got := Long(&e, time.Unix(0, 0).UTC()); got != "00:00:00.000000 transitional 7.1: members 1, left 2, joined none" {
		t.Errorf("%q", got)
	}
}

func TestRecordOfGroupChange(t *testing.T) {
	a, b := evs.GroupMember{Processor: evs.Member{ID: 1, Incarnation: 9}, Handle: 3, PID: 77, Name: "a"}, evs.GroupMember{Processor: evs.Member{ID: 2, Incarnation: 8}, Handle: 4, PID: 78, Name: "b\n"}
	e := evs.Event{Kind: evs.GroupChanged, GroupChange: &evs.GroupChange{Group: evs.GroupNamed("news"), Reason: evs.HandleClosed, Members: []evs.GroupMember{a}, Left: []evs.GroupMember{b}}}
	text, err := json.Marshal(RecordOf(&e, time.Unix(0, 0).UTC()))
	want := `{"event":"group","time":"1970-01-01T00:00:00Z","group":"news","reason":"ended","programs":[{"processor":1,"incarnation":9,"handle":3,"pid":77,"name":"a"}],` +
		`"came":[],"went":[{"processor":2,"incarnation":8,"handle":4,"pid":78,"name":"b\n"}]}`
	if err != nil || string(text) != want {
		t.Errorf("%s, want %s", text, want)
	}
	if got := Long(&e, time.Unix(0, 0).UTC()); got != `00:00:00.000000 group news: members a[77] (1); b\n[78] (2): ended` {
		t.Errorf("%q", got)
	}
}

// The names of counters do not change, because scripts use them.
func TestCounters(t *testing.T) {
	testenv.Real(t)
	s := daemon.Stats{Server: map[string]uint64{"slow": 2, "busy": 1}, Clients: 3}
	p, err := evs.New(evs.Config{ID: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	s.Processor = daemon.ProcessorCounters(p.Metrics())
	for name, value := range map[string]uint64{"loop_verdicts_short": 4, "sock_dropped_own": 5, "order_no_memory": 6} {
		if _, ok := s.Processor[name]; !ok {
			t.Errorf("the processor does not count %s", name)
		}
		s.Processor[name] = value
	}
	all := Counters(&s)
	for name, want := range map[string]uint64{"daemon_slow": 2, "daemon_busy": 1, "daemon_clients": 3, "loop_verdicts_short": 4, "sock_dropped_own": 5, "order_no_memory": 6, "loop_verdicts_ok": 0} {
		if got, ok := all[name]; !ok || got != want {
			t.Errorf("%s is %d (%v), want %d", name, got, ok, want)
		}
	}
	for _, name := range drops {
		if _, ok := all[name]; !ok && !strings.HasPrefix(name, "daemon_") {
			t.Errorf("there is no counter %s", name)
		}
	}
}

func TestFrame(t *testing.T) {
	self := evs.Member{ID: 1, Incarnation: 9}
	before, now := &Sample{}, &Sample{}
	now.Status = daemon.Status{Self: self, Cluster: "c\x1b", Configuration: daemon.Configuration{Epoch: 3, Representative: self, Sequencer: 1, Members: []evs.Member{self}}}
	before.Stats.Now, now.Stats.Now = time.Unix(10, 0), time.Unix(12, 0)
	before.Stats.Server, now.Stats.Server = map[string]uint64{"messages": 10, "slow": 1}, map[string]uint64{"messages": 110, "slow": 2}
	before.Stats.Processor, now.Stats.Processor = map[string]uint64{"order_gaps": 1000}, map[string]uint64{"order_gaps": 4} // a new configuration
	now.Clients = []daemon.Client{{ID: 7, Name: "p\x1b", Sent: 6, QueuedBytes: 5}, {ID: 8, Control: true}}
	before.Clients = []daemon.Client{{ID: 7, Sent: 2}}
	f := NewFrame(before, now)
	if f.Seconds != 2 || f.Rates["messages"] != 50 || f.Rates["gaps"] != 2 || len(f.Clients) != 1 || f.Clients[0].Messages != 2 || f.Queues["client_bytes"] != 5 {
		t.Errorf("%+v", f)
	}
	if len(f.Drops) != 1 || f.Drops[0] != (Drop{"daemon_slow", 2, 0.5}) {
		t.Errorf("%+v", f.Drops)
	}
	var b strings.Builder
	if err := f.Write(&b); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"self, sequencer, representative", "messages 50 ", "gaps 2\n", "client_bytes 5 B\n", "daemon_slow", `c\x1b`, `p\x1b`} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
	if strings.Contains(b.String(), "\x1b") {
		t.Errorf("control characters of others: %q", b.String())
	}
	// Two samples of one moment have no rates.
	if f := NewFrame(now, now); f.Rates["messages"] != 0 {
		t.Errorf("%+v", f.Rates)
	}
}

// Tables fit a terminal of 80 columns, even if much has happened on long addresses.
func TestWidth(t *testing.T) {
	self, other := evs.Member{ID: 101, Incarnation: 1 << 60}, evs.Member{ID: 102, Incarnation: 1 << 60}
	before, now := &Sample{}, &Sample{Latency: Latencies{Agreed: 123456 * time.Microsecond, Safe: 123456 * time.Microsecond, measured: true}}
	before.Stats.Now, now.Stats.Now = time.Unix(1e9, 0), time.Unix(1e9+1, 0)
	now.Status = daemon.Status{
		Cluster: "production", Self: self, Now: now.Stats.Now, Started: time.Unix(9.9e8, 0),
		Configuration: daemon.Configuration{
			Epoch: 1 << 60, Representative: self, Sequencer: 101, Members: []evs.Member{self, other},
			Addresses: []string{"[2001:db8:1234:5678::ffff]:55001", "[2001:db8:1234:5678::fffe]:55001"},
		},
		Others:  []evs.OtherProcessor{{ID: 102, LastHeard: now.Stats.Now, RoundTrip: 123456789, Datagrams: 1e9, Lost: 123456789, Lag: 123456}},
		Missing: []evs.OtherProcessor{{ID: 103, LastHeard: time.Unix(0, 0), Trouble: "it does not hear this processor"}},
	}
	now.Stats.Server, now.Stats.Processor = map[string]uint64{"slow": 1e9}, map[string]uint64{}
	for _, f := range slices.Concat(rates, queues) {
		if name, own := strings.CutPrefix(f.counter, "daemon_"); own {
			now.Stats.Server[name] = 999_499_999
		} else {
			now.Stats.Processor[f.counter] = 999_499_999
		}
	}
	now.Clients = []daemon.Client{{ID: 123456, PID: 4194304, Groups: 1000, Sent: 1e9, Events: 1e9, QueuedBytes: 1e9, Behind: 1e9, Name: strings.Repeat("n", 64)}}
	var b strings.Builder
	if err := NewFrame(before, now).Write(&b); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(b.String()) {
		if line = strings.TrimSpace(line); utf8.RuneCountInString(line) > printable.Columns {
			t.Errorf("%d columns: %s", utf8.RuneCountInString(line), line)
		}
	}
	if !strings.Contains(b.String(), "12%") || !strings.Contains(b.String(), "nnn…\n") || !strings.Contains(b.String(), " [2001:") || !strings.Contains(b.String(), "11574d") {
		t.Error(b.String())
	}
}

func TestTrips(t *testing.T) {
	trips := NewTrips(evs.Safe)
	if s := trips.Summary(); s != (TripSummary{Guarantee: "safe"}) {
		t.Errorf("%+v", s)
	}
	for i := range 100 {
		trips.Came(time.Duration(i+1) * time.Millisecond)
	}
	trips.Lost()
	s := trips.Summary()
	near := func(got, want int64) bool { return got >= want-want/500 && got <= want+want/500 }
	if s.Sent != 101 || s.Received != 100 || s.Lost != 1 || s.Min != 1e6 || s.Max != 1e8 || s.Avg != 505e5 || !near(s.P50, 50e6) || !near(s.P99, 99e6) {
		t.Errorf("%+v", s)
	}
	var b strings.Builder
	if err := s.Write(&b); err != nil || !strings.HasPrefix(b.String(), "safe: 101 sent, 100 received, 0.99% lost\nsafe: min/avg/p50/p99/max = 1ms/50.5ms/") {
		t.Errorf("%v %q", err, b.String())
	}
	long := NewTrips(evs.Agreed)
	long.Came(3 * longestTrip)
	if s := long.Summary(); s.P99 != int64(3*longestTrip) && s.P99 < int64(longestTrip) || s.Max != int64(3*longestTrip) {
		t.Errorf("%+v", s)
	}
}

func TestLines(t *testing.T) {
	next := Lines(strings.NewReader("one\r\n\ntwo"), 10)
	for _, want := range []string{"one", "", "two"} {
		if line, err := next(); line != want || err != nil {
			t.Errorf("%q, %v, want %q", line, err, want)
		}
	}
	if _, err := next(); err != io.EOF {
		t.Error(err)
	}
	if _, err := Lines(strings.NewReader("much too long"), 10)(); err == nil || !strings.Contains(err.Error(), "10 bytes") {
		t.Error(err)
	}
	broken := errors.New("broken")
	if _, err := Lines(iotest.ErrReader(broken), 10)(); err != broken {
		t.Error(err)
	}
}

// Before the first configuration, the table shows which processors have found each other.
func TestMembersWhileWaiting(t *testing.T) {
	s := daemon.Status{Self: evs.Member{ID: 1}, Now: time.Unix(100, 0), Others: []evs.OtherProcessor{
		{ID: 2, Present: true, Address: netip.MustParseAddrPort("10.0.0.2:5501"), LastHeard: time.Unix(100, 0)}, {ID: 3}}}
	s.Network.Local = "10.0.0.1:5501"
	var text strings.Builder
	m := MembersOf(&s)
	if err := m.Write(&text); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	if len(lines) != 3 || !strings.HasPrefix(lines[1], "1   10.0.0.1:5501") || !strings.HasPrefix(lines[2], "2   10.0.0.2:5501") || !strings.HasSuffix(lines[2], "found") {
		t.Errorf("\n%s", text.String())
	}
}
