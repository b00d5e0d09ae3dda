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

// Without other traffic, the same flood causes no debts.
func TestDebtsAtMostDoubleTheAcknowledgementsOfALargeCluster(t *testing.T) {
	testenv.Long(t)
	const members = 64
	measure := func(readers, rate int, to []evs.Group) (acks uint64) {
		large := func(c *evs.Config) { c.Limits.HistoryBytes = members << 20 }
		run(t, members, large, func(w *world) {
			for id := range readers {
				r := &reader{Handle: w.open(evs.ProcessorID(id+1), evs.HandleOptions{QueueBytes: 256 << 10}, work...)}
				w.programs.Go(func() { w.receive(r, rate, nil) })
			}
			for id := members - 2; id <= members; id++ {
				w.send(evs.ProcessorID(id), flood)
			}
			w.send(members-3, load{to: to, gap: 10 * time.Millisecond})
			time.Sleep(500 * time.Millisecond)
			acks = w.count("order_acks")
			time.Sleep(time.Second)
			acks = w.count("order_acks") - acks
		})
		return acks
	}
	for _, readers := range []int{1, 60} {
		without, with := measure(readers, 4e6, work), measure(readers, 4e6, other)
		if t.Logf("%d readers: %d acknowledgements received without debts, %d with them", readers, without, with); with > 2*without {
			t.Error("more than twice as many")
		}
	}
}
