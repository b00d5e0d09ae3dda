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
	"stampede/internal/diagnose/doctor"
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
		if g := w.grades(); len(g[doctor.Good]) != 1 || len(g) != 1 {
			t.Errorf("%+v", g)
		}
	}
}

func TestDuplicatesAreNamed(t *testing.T) {
	w := newWorld(t, 3, true)
	w.cables = append(w.cables, w.cables[0]) // the first host receives everything twice
	w.rounds(12)
	g := w.grades()
	if len(g[doctor.Better]) != 2 || !strings.Contains(g[doctor.Better][0].Found, "of h2 (10.0.0.2:5500) to h1 (10.0.0.1:5500) were duplicated") {
		t.Errorf("%+v", g)
	}
	if all := w.runs[1].result().Judge(2); len(all) != 1 || all[0].Grade != doctor.Good {
		t.Errorf("at the second host: %+v", all)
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

func TestLossIsNotRoundedAway(t *testing.T) {
	for h, want := range map[Heard]string{{9999, 10000}: "99.9%", {10000, 10000}: "100%", {1, 3}: "33.3%"} {
		if got := h.percent(); got != want {
			t.Errorf("%+v: %s", h, got)
		}
	}
}

func TestWhatDoesNotArriveIsTold(t *testing.T) {
	lone := func(train *batch.Train) bool { return train.Count == 1 }
	for says, c := range map[string]struct {
		drop   func(from, to int, multicast bool, train *batch.Train) bool
		change string
		links  int
	}{
		"multicast of h2 (10.0.0.2:5500) does not reach h3 (10.0.0.3:5500), unicast does": {
			func(from, to int, multicast bool, _ *batch.Train) bool { return from == 1 && to == 2 && multicast }, "IGMP", 1},
		"nothing of h1 (10.0.0.1:5500) reaches h3 (10.0.0.3:5500)": {
			func(from, to int, _ bool, _ *batch.Train) bool { return from == 0 && to == 2 }, "firewalls", 1},
		"hosts that others hear and this one does not: 1": {
			func(from, to int, _ bool, _ *batch.Train) bool { return from == 2 && to == 0 }, "firewalls", 1},
		"datagrams of 1472 bytes of h1 (10.0.0.1:5500) do not reach h2 (10.0.0.2:5500); 1392 bytes do": {
			func(from, to int, _ bool, train *batch.Train) bool { return to == 1 && train.SegmentBytes > 1400 }, "mtu = 1420", 2},
		"multicast datagrams of 1472 bytes of h1 (10.0.0.1:5500) do not reach h2 (10.0.0.2:5500), unicast ones do": {
			func(from, _ int, multicast bool, train *batch.Train) bool {
				return from == 0 && multicast && train.SegmentBytes > 1400
			}, "set peers", 2},
		"trains of datagrams of h1 (10.0.0.1:5500) do not reach h2 (10.0.0.2:5500), lone ones do": {
			func(from, to int, _ bool, train *batch.Train) bool { return from == 0 && !lone(train) }, `gso = "off"`, 2},
	} {
		w := newWorld(t, 3, true)
		w.drop = c.drop
		w.rounds(24)
		bad := w.grades()[doctor.Bad]
		found := false
		for _, f := range bad {
			found = found || f.Found == says && strings.Contains(strings.Join(f.Change, ""), c.change)
		}
		// A host that is not heard does not answer either, so there may be more findings.
		if !found || len(bad) < c.links {
			t.Errorf("%s: found %+v", says, bad)
		}
	}
}

func TestLossesAreTold(t *testing.T) {
	w := newWorld(t, 2, true)
	n := 0
	w.drop = func(from, _ int, _ bool, _ *batch.Train) bool { n++; return from == 1 && n%10 == 0 }
	w.rounds(60)
	g := w.grades()
	if len(g[doctor.Bad]) > 0 || len(g[doctor.Better]) != 1 || !strings.Contains(g[doctor.Better][0].Found, "lost") {
		t.Errorf("%+v", g)
	}
}

func TestNobodyIsThere(t *testing.T) {
	w := newWorld(t, 1, true)
	w.rounds(3)
	r := w.runs[0].result()
	all := r.Judge(0)
	if len(all) != 1 || all[0].Grade != doctor.Bad || !strings.Contains(all[0].Found, "0 of 1") {
		t.Errorf("%+v", all)
	}
	if change := all[0].Change[0]; !strings.Contains(change, "use unicast (peers), and across routers raise ttl") {
		t.Error(change)
	}
	r.Hosts[0].Address = netip.MustParseAddrPort("127.0.0.1:5501")
	if change := r.Judge(0)[0].Change[0]; !strings.Contains(change, "set bind") {
		t.Error(change)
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
	var out bytes.Buffer
	if err := r.result().Print(&out); err != nil || strings.ContainsRune(out.String(), '\x1b') {
		t.Errorf("%v: %q", err, out.String())
	}
}

// The table of 100 hosts fits 80 columns.
func TestPrint(t *testing.T) {
	r := Result{Datagram: 1472, Multicast: true, Links: []Link{{
		From: 98, To: 99, Largest: 1472, UnicastTrip: Trip{123456 * time.Microsecond, 1234567 * time.Microsecond},
		Heard: Ways{{995, 1000}, {}, {1, 1}, {995, 1000}, {1, 1}, {}},
	}}}
	want := `
        multicast             unicast
hosts   short  1472 B  train  short  1472 B  train  largest  trip p50/max
99→100  99.5%  none    100%   99.5%  100%    none   1472 B   123.456ms/1.234567s
`
	var out strings.Builder
	if err := r.Print(&out); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, out.String())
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
