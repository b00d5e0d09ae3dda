package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

func shortEcho(via string) Scenario {
	s := short()
	s.Echo, s.Rate, s.Via = true, 1000, via
	return s.withSenders().named()
}

func TestEchoAnswersEveryRequest(t *testing.T) {
	for _, via := range []string{"receive", "serve", "poll"} {
		t.Run(via, func(t *testing.T) {
			s := shortEcho(via)
			r := newTestBench(newHub(2).start).run(t.Context(), &site{}, &s)
			if err := r.Wrong(); err != nil {
				t.Fatal(err)
			}
			const requests, measured = 60, 50
			if r.PerHost[0].Sent != requests+1 || r.PerHost[1].Sent != requests+1 || r.PerHost[0].Delivered != 2*requests || r.LatencyUS.Count != measured {
				t.Errorf("%+v, %+v", r.PerHost, r.LatencyUS)
			}
		})
	}
}

func TestEchoFindsAnAnswerBeforeItsRequest(t *testing.T) {
	s := shortEcho("poll")
	h := newHub(2)
	var kept []evs.Event
	h.wrong = func(host, _ int, e evs.Event) []evs.Event {
		switch {
		case host != 1 || e.Number != 60: // of the last request and its answer
			return []evs.Event{e}
		case e.Sender == 1:
			kept = []evs.Event{e}
			return nil
		}
		return append([]evs.Event{e}, kept...)
	}
	if r := newTestBench(h.start).run(t.Context(), &site{}, &s); r.OrderOK || r.Error != "" || r.LatencyUS != nil {
		t.Errorf("%+v", r)
	}
}

// Each run of Stampede in the suite is divided by the bare run of its own round and rate.
func TestEchoSuiteComparesWithinARound(t *testing.T) {
	var results []Result
	for _, s := range planOf(t, func(q *Request) { q.Suites, q.Repeat, q.Base.Lab = []string{"echo"}, 3, true }).Runs {
		p50 := s.Rate * float64(s.Repetition)
		if s.Engine == "stampede" {
			p50 *= 1.5
		} else if !s.spins() {
			t.Errorf("%s does not spin", s.about())
		}
		results = append(results, resultOf(s, 1, p50))
	}
	relate(results)
	for _, r := range results {
		if r.Engine == "stampede" && r.Ratios["roundtrip"] != 1.5 {
			t.Errorf("%s: %v", r.about(), r.Ratios)
		}
	}
	var table strings.Builder
	writeSummary(&table, results, false)
	if !slices.ContainsFunc(strings.Split(table.String(), "\n"), func(line string) bool {
		return fmt.Sprint(strings.Fields(line)) == "[echo 1000/s poll socket=ring seal=on 64 B 3 ms - 1.50 3/3]"
	}) {
		t.Errorf("%s", &table)
	}
}

// relayEchoes forwards datagrams between two hosts until conn is closed, except for those with the lost numbers.
func relayEchoes(conn *net.UDPConn, hosts []netip.AddrPort, lost []uint64) {
	buf := make([]byte, 1<<16)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		if i := slices.Index(hosts, from); i >= 0 && !slices.Contains(lost, binary.LittleEndian.Uint64(buf)) {
			conn.WriteToUDPAddrPort(buf[:n], hosts[1-i])
		}
	}
}

func TestBareEchoTimesWhatALossyNetworkAnswers(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	lost := []uint64{20, 21, 59} // Request 59 is the last one.
	for name, size := range map[string]int{"many in flight": 64, "one in flight": 40_000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			relay, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
			testenv.Must(t, err)
			defer relay.Close()
			address := relay.LocalAddr().(*net.UDPAddr).AddrPort()
			s := shortEcho("auto")
			s.Engine = "roundtrip"
			s.Size = size
			r := runOnce(t, &s, goroutine(func(ctx context.Context, a *worker.Assignment) (*worker.System, error) {
				if a.Host == 1 {
					go relayEchoes(relay, a.Peers, lost)
				}
				a.Peers = []netip.AddrPort{address, address}
				return worker.Open(ctx, a)
			}))
			testenv.Must(t, r.Wrong())
			if r.PerHost[0].Sent != 60 || r.Unanswered < uint64(len(lost)) || r.LatencyUS.count() == 0 {
				t.Errorf("%d requests, %d unanswered, %d timed", r.PerHost[0].Sent, r.Unanswered, r.LatencyUS.count())
			}
			wantShown(t, r, "only the others are timed", true)
			wantShown(t, r, "all that was sent has arrived", false)
		})
	}
}
