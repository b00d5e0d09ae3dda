package reach

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/diagnose/probe"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

func TestAllHearAll(t *testing.T) {
	for _, multicast := range []bool{true, false} {
		w := newWorld(t, 4, multicast)
		w.runs[0].Expect = 3
		if w.runs[0].satisfied() {
			t.Error("satisfied with nothing")
		}
		w.rounds(12)
		if !w.runs[0].satisfied() {
			t.Errorf("multicast %v: not satisfied", multicast)
		}
		r := w.runs[0].result()
		if len(r.Hosts) != 4 || len(r.Links) != 12 || r.Hosts[3].Name != "h4" {
			t.Fatalf("%+v", r)
		}
		for _, l := range r.Links {
			for way, h := range l.Heard {
				if sent := multicast || Way(way) >= Unicast; (h.Received > 0) != sent || h.Received != h.Expected {
					t.Errorf("multicast %v: %d to %d, %v: %+v", multicast, l.From, l.To, Way(way), h)
				}
			}
			if l.Largest != 1472 || l.Whole == 0 {
				t.Errorf("%+v", l)
			}
		}
	}
}

func TestHostsFollowOneThatSendsTheOldForm(t *testing.T) {
	w := newWorld(t, 3, true)
	for _, r := range w.runs {
		r.OldCluster = 2
	}
	w.rounds(2)
	if w.runs[0].sendsOld {
		t.Error("the old form is sent without need")
	}
	w.runs[2].sendsOld = true
	w.rounds(12)
	for i, r := range w.runs {
		if !r.sendsOld || r.counters.Foreign+r.counters.Clusters > 0 {
			t.Errorf("host %d: sends the old form: %v, %+v", i, r.sendsOld, r.counters)
		}
	}
}

func TestGuestThatBeginsAgainSendsNoDuplicates(t *testing.T) {
	h := peer{guest: true}
	for _, m := range []probe.Header{{Number: 1, Sent: 1}, {Number: 2, Sent: 2}, {Number: 1, Sent: 3}, {Number: 2, Sent: 4}, {Number: 2, Sent: 4}} {
		h.count(Unicast, &m)
	}
	if h.duplicates != 1 {
		t.Errorf("%d duplicates, want only the last probe", h.duplicates)
	}
}

// Datagrams of an attacker are counted, and get a bounded amount of memory and answers.
func TestHostileInput(t *testing.T) {
	w := newWorld(t, 2, true)
	w.rounds(2)
	r, far := w.runs[0], netip.MustParseAddrPort("192.0.2.9:9")
	arrive := func(b []byte) {
		t.Helper()
		if err := r.take(&batch.Received{Bytes: b, From: far}); err != nil {
			t.Fatal(err)
		}
	}
	before := r.counters
	arrive([]byte("GET / HTTP/1.1\r\n\r\n"))
	arrive(make([]byte, batch.RuntBytes)) // ends a train, and counts nowhere
	broken := (&message{Kind: probe.Probe, Sender: 5, Cluster: 1}).encode(100)
	broken[60] = 1
	arrive(broken)
	arrive((&message{Kind: 99, Sender: 5, Cluster: 1}).encode(0))
	arrive((&message{Kind: probe.Probe, Sender: 5, Cluster: 2}).encode(0))
	arrive((&message{Kind: probe.Probe, Sender: r.id, Cluster: 1}).encode(0))
	arrive((&message{Kind: probe.Echo, Sender: 5, Cluster: 1, To: 77}).encode(0))
	arrive((&message{Kind: probe.Probe, Sender: w.runs[1].id, Cluster: 1}).encode(0))
	c := r.counters
	for name, got := range map[string][2]uint64{
		"foreign": {c.Foreign - before.Foreign, 1}, "damaged": {c.Damaged - before.Damaged, 1}, "absurd": {c.Absurd - before.Absurd, 1},
		"clusters": {c.Clusters - before.Clusters, 1}, "own": {c.Own - before.Own, 1}, "misdirected": {c.Misdirected - before.Misdirected, 1},
		"moved": {c.Moved - before.Moved, 1},
	} {
		if got[0] != got[1] {
			t.Errorf("%s: %d, want %d", name, got[0], got[1])
		}
	}
	if c.Probes != before.Probes || len(r.order) != 1 {
		t.Errorf("%+v, %d hosts", c, len(r.order))
	}
	for i := range uint64(1000) {
		arrive((&message{Kind: probe.Probe, Sender: 1 << (20 + i%40), Cluster: 1, Number: uint32(i), name: "\x1b[2J\xff"}).encode(0))
		arrive((&message{Kind: probe.Probe, Sender: 1<<30 + i, Cluster: 1}).encode(0))
		m := message{Kind: probe.Report, Sender: 1 << 20, Cluster: 1}
		for k := range uint64(5) {
			m.entries = append(m.entries, entry{ID: i<<8 + k})
		}
		arrive(m.encode(0))
	}
	if len(r.order) != MaxHosts || r.counters.Strangers == 0 || r.counters.Unanswered == 0 {
		t.Errorf("%d hosts, %+v", len(r.order), r.counters)
	}
	if n := len(r.hosts[1<<20].hears); n > MaxHosts+1 {
		t.Errorf("the reports of one host fill %d entries", n)
	}
	for _, h := range r.result().Hosts {
		if strings.ContainsRune(h.Name, '\x1b') {
			t.Errorf("a name controls the terminal: %q", h.Name)
		}
	}
}

func FuzzTake(f *testing.F) {
	for i := range uint64(4) {
		m := randomMessage(rand.New(rand.NewPCG(i, 0)))
		m.Cluster = 1
		f.Add(m.encode(200), 0)
	}
	f.Fuzz(func(t *testing.T, b []byte, segment int) {
		b = bytes.Clone(b) // a finding saves the input, so it must not change
		w := newWorld(&testing.T{}, 1, true)
		if len(b) >= probe.HeaderBytes { // what the check would have caught is not worth the time
			var m message
			if m.decode(b) == probe.Damaged {
				le.PutUint32(b[8:], probe.Check(b))
			}
		}
		if err := w.runs[0].take(&batch.Received{Bytes: b, SegmentBytes: max(segment, 0), From: netip.MustParseAddrPort("192.0.2.9:9")}); err != nil {
			t.Error(err)
		}
		if _, err := json.Marshal(w.runs[0].result()); err != nil {
			t.Error(err)
		}
	})
}

// Three hosts find each other by a multicast group on the loopback interface.
func TestOverLoopback(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	group := netip.AddrPortFrom(netip.MustParseAddr("239.255.79.1"), uint16(20000+rand.IntN(20000)))
	results, errs := make([][]*Result, 3), make([]error, 3)
	var wg sync.WaitGroup
	for i := range results {
		s, err := sock.Open(sock.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0"), Group: group, DatagramBytes: 1472})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		wg.Go(func() {
			results[i], errs[i] = Run(t.Context(), Config{Network: s, Cluster: 7, Name: "x", For: time.Minute, Expect: 2})
		})
	}
	wg.Wait()
	for i := range results {
		if errs[i] != nil {
			t.Fatal(errs[i])
		}
		r := results[i][0]
		if len(r.Hosts) != 3 || len(r.Links) != 6 {
			t.Fatalf("host %d: %+v", i, r)
		}
		for _, l := range r.Links {
			if trip := l.UnicastTrip; l.From == 0 && (trip.P50 <= 0 || trip.Max < trip.P50) {
				t.Errorf("host %d: round trip %+v", i, trip)
			}
			for way, h := range l.Heard {
				if h.Received == 0 {
					t.Errorf("host %d: %d to %d: nothing by %v", i, l.From, l.To, Way(way))
				}
			}
		}
	}
}

func TestRunEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := newWorld(t, 1, true)
	if _, err := Run(ctx, Config{Network: w.cables[0], For: time.Hour}); !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

func TestResultGoesThroughJSON(t *testing.T) {
	w := newWorld(t, 2, true)
	w.rounds(5)
	text, err := json.Marshal(w.runs[0].result())
	if err != nil {
		t.Fatal(err)
	}
	var r Result
	if err := json.Unmarshal(text, &r); err != nil || r.Links[0].Heard != w.runs[0].result().Links[0].Heard {
		t.Errorf("%v: %s", err, text)
	}
	if !bytes.Contains(text, []byte(`"multicast_train":{"received":`)) {
		t.Errorf("%s", text)
	}
}
