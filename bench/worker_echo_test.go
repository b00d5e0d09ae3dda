package bench

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"stampede/evs"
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

// Host 1 does not time its own requests, and host 2 times nothing.
func TestOnlyAnswersAreTimed(t *testing.T) {
	for host, want := range map[int][2]int64{asker: {0, 1}, answerer: {0, 0}} {
		l := newLoad(&fake{hub: newHub(2), host: host}, &assignment{Scenario: shortEcho("serve"), Host: host})
		l.from, l.to = 1, 1000
		for i, sender := range []evs.ProcessorID{asker, answerer} {
			payload := make([]byte, l.scenario.Size)
			label(payload, 0, 500)
			if err := l.take([]evs.Event{{Kind: evs.Deliver, Sender: sender, Number: 1, Payload: payload}}); err != nil || l.own.TotalCount() != want[i] {
				t.Errorf("host %d has timed %d messages after that of host %d: %v", host, l.own.TotalCount(), sender, err)
			}
		}
	}
}

func TestEchoFindsAnAnswerBeforeItsRequest(t *testing.T) {
	s := shortEcho("poll")
	h := newHub(2)
	var kept []evs.Event
	h.wrong = func(host, _ int, e evs.Event) []evs.Event {
		switch {
		case host != asker || e.Number != 60: // of the last request and its answer
			return []evs.Event{e}
		case e.Sender == asker:
			kept = []evs.Event{e}
			return nil
		}
		return append([]evs.Event{e}, kept...)
	}
	if r := newTestBench(h.start).run(t.Context(), &site{}, &s); r.OrderOK || r.Error != "" || r.LatencyUS != nil {
		t.Errorf("%+v", r)
	}
}

func TestBareEchoChecksWhatArrives(t *testing.T) {
	h := &bareEcho{assignment: &assignment{Host: asker}, payload: make([]byte, 64), t: &schedule{Warm: 1, End: 2}, total: 4}
	for _, sequence := range []uint64{0, 2, 1} {
		label(h.payload, sequence, 0)
		h.take(h.payload)
	}
	h.take(h.payload[:20])
	h.roundTrip = newHistogram()
	v := judge([]digest{h.report().Order}, []int{asker}, []uint64{h.total, h.total})
	if h.order.Disordered != 1 || v.Damaged != 1 || v.Lost == 0 || h.complete() {
		t.Errorf("%+v, %+v", h.order, v)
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
