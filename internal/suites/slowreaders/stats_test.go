package slowreaders

import (
	"fmt"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

func TestStatsNameOnlyAMemberWhoseReaderIsFarBehind(t *testing.T) {
	for _, c := range []struct {
		rate int
		want string
	}{{rate: 500e3, want: "application"}, {rate: 10e6}} {
		t.Run(fmt.Sprint(c.rate), func(t *testing.T) {
			run(t, 4, nil, func(w *world) {
				w.read(readerID, c.rate)
				s := w.send(firstFlooderID, flood)
				w.send(unrelatedID, load{to: other, size: 60_000, gap: 10 * time.Millisecond})
				time.Sleep(5 * time.Second)
				if s.longestWait() == 0 {
					w.t.Fatal("the sender has not waited")
				}
				for _, o := range w.processors[firstFlooderID].Stats().Others {
					want := ""
					if o.ID == readerID {
						want = c.want
					}
					if o.Slow != want {
						w.t.Errorf("processor %d is slow because of %q, want %q", o.ID, o.Slow, want)
					}
				}
			})
		})
	}
}

// Each member gets the notices of 60 slow readers, and acknowledges them like other steady traffic. Without the notices, it
// would get about 1,000 datagrams with messages a second.
func TestNoticesOfALargeClusterAreBounded(t *testing.T) {
	testenv.Long(t)
	const members, floods = 64, 3
	large := func(c *evs.Config) { c.Limits.HistoryBytes = members << 20 }
	run(t, members, large, func(w *world) {
		for id := range members - floods - 1 {
			r := &reader{Handle: w.open(evs.ProcessorID(id+1), evs.HandleOptions{QueueBytes: 256 << 10}, work...)}
			w.programs.Go(func() { w.receive(r, 1e6, nil) })
		}
		for i := range floods {
			w.send(evs.ProcessorID(members-i), flood)
		}
		others := w.send(members-floods, load{to: other, gap: 50 * time.Millisecond})
		time.Sleep(time.Second)
		received := func() uint64 { return w.count("order_received") + w.count("order_acks") }
		before := received()
		time.Sleep(time.Second)
		each := (received() - before) / members
		if each > 4000 {
			w.t.Errorf("each member gets %d datagrams a second, want at most 4,000", each)
		}
		if wait := others.longestWait(); wait > promptly {
			w.t.Errorf("the unrelated sender has waited %v", wait)
		}
	})
}
