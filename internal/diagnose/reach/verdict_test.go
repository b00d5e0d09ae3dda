package reach_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/diagnose/doctor"
	"stampede/internal/diagnose/reach"
	"stampede/internal/diagnose/reach/verdict"
)

// grades returns the findings of the first host by grade.
func grades(w *reach.World) map[doctor.Grade][]doctor.Finding {
	all := map[doctor.Grade][]doctor.Finding{}
	for _, f := range verdict.Judge(w.Result(0), w.Hosts()-1) {
		all[f.Grade] = append(all[f.Grade], f)
	}
	return all
}

func TestSoundNetworkIsGood(t *testing.T) {
	for _, multicast := range []bool{true, false} {
		for _, guests := range []int{0, 2} {
			w := reach.NewWorld(t, 4, multicast)
			for i := range guests {
				w.MakeGuest(1 + i)
			}
			w.Rounds(12)
			if g := grades(w); len(g[doctor.Good]) != 1 || len(g) != 1 {
				t.Errorf("multicast %v, %d guests: %+v", multicast, guests, g)
			}
		}
	}
}

func TestMuteProcessorIsNoFault(t *testing.T) {
	r := reach.NewWorld(t, 1, true).Result(0)
	r.Mute = []netip.AddrPort{netip.MustParseAddrPort("10.0.0.2:5500")}
	if all := verdict.Judge(r, 1); len(all) != 1 || all[0].Grade != doctor.Unknown {
		t.Errorf("%+v", all)
	}
}

func TestDuplicatesAreNamed(t *testing.T) {
	w := reach.NewWorld(t, 3, true)
	w.Duplicate(0)
	w.Rounds(12)
	g := grades(w)
	if len(g[doctor.Better]) != 2 || !strings.Contains(g[doctor.Better][0].Found, "of h2 (10.0.0.2:5500) to h1 (10.0.0.1:5500) were duplicated") {
		t.Errorf("%+v", g)
	}
	if all := verdict.Judge(w.Result(1), 2); len(all) != 1 || all[0].Grade != doctor.Good {
		t.Errorf("at the second host: %+v", all)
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
		w := reach.NewWorld(t, 3, true)
		w.Drop = c.drop
		w.Rounds(24)
		bad := grades(w)[doctor.Bad]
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
	w := reach.NewWorld(t, 2, true)
	n := 0
	w.Drop = func(from, _ int, _ bool, _ *batch.Train) bool { n++; return from == 1 && n%10 == 0 }
	w.Rounds(60)
	g := grades(w)
	if len(g[doctor.Bad]) > 0 || len(g[doctor.Better]) != 1 || !strings.Contains(g[doctor.Better][0].Found, "lost") {
		t.Errorf("%+v", g)
	}
}

func TestNobodyIsThere(t *testing.T) {
	w := reach.NewWorld(t, 1, true)
	w.Rounds(3)
	r := w.Result(0)
	all := verdict.Judge(r, 0)
	if len(all) != 1 || all[0].Grade != doctor.Bad || !strings.Contains(all[0].Found, "0 of 1") {
		t.Errorf("%+v", all)
	}
	if change := all[0].Change[0]; !strings.Contains(change, "use unicast (peers), and across routers raise ttl") {
		t.Error(change)
	}
	r.Hosts[0].Address = netip.MustParseAddrPort("127.0.0.1:5501")
	if change := verdict.Judge(r, 0)[0].Change[0]; !strings.Contains(change, "set bind") {
		t.Error(change)
	}
}

// The table of 100 hosts fits 80 columns, and does not round a loss away.
func TestPrint(t *testing.T) {
	heard := func(received, expected uint64) reach.Heard {
		return reach.Heard{Received: received, Expected: expected}
	}
	r := reach.Result{Datagram: 1472, Multicast: true, Links: []reach.Link{{
		From: 98, To: 99, Largest: 1472, UnicastTrip: reach.Trip{P50: 123456 * time.Microsecond, Max: 1234567 * time.Microsecond},
		Heard: reach.Ways{heard(995, 1000), {}, heard(1, 1), heard(9999, 10000), heard(1, 3), {}},
	}}}
	want := `
        multicast             unicast
hosts   short  1472 B  train  short  1472 B  train  largest  trip p50/max
99→100  99.5%  none    100%   99.9%  33.3%   none   1472 B   123.456ms/1.234567s
`
	var out strings.Builder
	if err := verdict.Print(&out, &r); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, out.String())
	}
}
