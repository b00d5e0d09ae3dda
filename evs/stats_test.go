package evs_test

import (
	"fmt"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// TestHistograms: after an exchange the loop's histograms agree with what the
// door and the sockets have counted.
func TestHistograms(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		ps, hs := cluster(t, 2, multicast)
		exchange(t, hs, 3000, 500)
		stamped := uint64(0)
		for i, p := range ps {
			// The loop copies its counters only every 5 ms, and the whole exchange can take less.
			rig.Await(t, "the counters include the exchange", func() error {
				if s := p.Counters(); s.Order.Positions == 0 || s.Queues.Accepted < 3000 || s.Order.AckDelay.Count() == 0 {
					return fmt.Errorf("%d messages, %d acknowledgements", s.Queues.Accepted, s.Order.AckDelay.Count())
				}
				return nil
			})
			s := p.Counters()
			stamped += s.Order.StampDelay.Count()
			l, door := &s.Loop, uint64(0)
			for _, n := range l.Verdicts {
				door += n
			}
			if door == 0 || l.DatagramsPerArrival.Sum() != door || l.DatagramsPerReceive.Sum() != door {
				t.Errorf("processor %d: the Validator has checked %d datagrams, %d are in arrivals, %d in receives",
					i+1, door, l.DatagramsPerArrival.Sum(), l.DatagramsPerReceive.Sum())
			}
			if l.TurnTime.Count() != l.Passes-1 || l.PassTime.Count()+l.Pauses.Count() > l.Passes {
				t.Errorf("processor %d: more values than passes: %d", i+1, l.Passes)
			}
			sent := s.Sock.SentDatagrams + s.Sock.DroppedFull + s.Sock.DroppedNoBuffers + s.Sock.DroppedTooBig + s.Sock.DroppedUnreachable
			if got := l.DatagramsPerTrain.Sum(); got != sent {
				t.Errorf("processor %d: %d datagrams in trains, %d given to the network", i+1, got, sent)
			}
			if s.Order.WalkLag.Count() == 0 {
				t.Errorf("processor %d has counted no step", i+1)
			}
		}
		if stamped == 0 {
			t.Error("nobody has stamped")
		}
	})
}

// The loop does not wait for a reader of the numbers that has stopped in the middle.
func TestLoopDoesNotWaitForStats(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 2, multicast)
		unlock := ps[0].LockCounters()
		exchange(t, hs, 100, 500)
		unlock()
	})
}

// TestQueuesAreCounted: an application that receives nothing fills its queue,
// and one that sends all the same finds the send queue full.
func TestQueuesAreCounted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cs := configs(t, 1, multicast)
		ps := open(t, cs)
		h, err := ps[0].Handle(evs.HandleOptions{QueueBytes: 10_000})
		must(t, err)
		must(t, h.Join(testContext(t), testGroup))
		tries := uint64(0)
		for ctx := testContext(t); ctx.Err() == nil; {
			if err := h.TryMcastJoined(evs.Agreed, make([]byte, 1000)); err == evs.ErrQueueFull {
				tries++
				time.Sleep(time.Millisecond)
			} else if err != nil {
				t.Fatal(err)
			}
			if q := ps[0].Counters().Queues; q.Full > 0 && q.FullEvents == 1 && q.Bytes > 0 {
				if q.Full > tries || q.Backlog == 0 || q.Events == 0 || q.EventBytes < 10_000 || q.Waiting != 0 {
					t.Errorf("%+v after %d tries in vain", q, tries)
				}
				break
			}
		}
		if tries == 0 {
			t.Error("the send queue was never full")
		}
		shown := map[string]bool{}
		for _, m := range ps[0].Metrics() {
			if shown[m.Name] {
				t.Errorf("two metrics are called %s", m.Name)
			}
			shown[m.Name] = true
		}
		for _, name := range []string{"loop_pass_time", "loop_turn_time", "loop_pauses", "loop_send_delay", "loop_order_delay", "loop_receive_delay", "loop_datagrams_per_train", "loop_verdicts_ok",
			"queues_full", "queues_event_bytes", "order_walk_lag", "order_stamp_delay", "order_ack_delay"} {
			if !shown[name] {
				t.Errorf("%s is not shown", name)
			}
		}
	})
}
