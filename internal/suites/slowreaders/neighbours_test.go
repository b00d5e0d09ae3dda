package slowreaders

import (
	"context"
	"errors"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// These tests have programs that share their processor with the sender of a flood to a slow reader.

func TestNeighbourOfAFloodDoesNotWait(t *testing.T) {
	for name, open := range map[string]func(w *world){
		"paused": func(w *world) { w.stop(readerID, "paused", work) },
		"steady": func(w *world) { w.read(readerID, 1e6) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 4, nil, func(w *world) {
				open(w)
				flooder, neighbour := w.send(firstFlooderID, flood), w.send(firstFlooderID, unrelated)
				time.Sleep(2 * time.Second)
				if wait := neighbour.longestWait(); wait > promptly || flooder.bytes.Load() > 2e6+w.backlogLimit(1)*3/2 {
					w.t.Errorf("the neighbour has waited for %v, and the flood has sent %d bytes", wait, flooder.bytes.Load())
				}
			})
		})
	}
}

func TestLeaveBesideAPausedReaderLosesNothing(t *testing.T) {
	run(t, 4, nil, func(w *world) {
		paused := &reader{Handle: w.stop(readerID, "paused", work)}
		flooder := w.send(firstFlooderID, flood)
		time.Sleep(time.Second)
		testenv.Must(w.t, w.processors[firstFlooderID].Leave(w.ctx))
		w.programs.Go(func() { w.receive(paused, 1e9, nil) })
		time.Sleep(time.Second)
		if got, sent := paused.bytes.Load(), flooder.bytes.Load(); got != sent {
			w.t.Errorf("the reader has got %d of %d bytes", got, sent)
		}
	})
}

// The sender has joined no group, so nothing else would wake it.
func TestRefusedSenderIsToldToTryAgain(t *testing.T) {
	run(t, 3, nil, func(w *world) {
		paused, h := w.stop(readerID, "paused", work), w.open(unrelatedID, evs.HandleOptions{})
		message, events := make([]byte, messageBytes), make([]evs.Event, 8)
		for range 100 { // The first refusals come from the send queue.
			for h.TryMcastGroups(evs.Agreed, work, message) == nil {
			}
			time.Sleep(10 * time.Millisecond)
		}
		h.TryReceive(events)
		if err := h.TryMcastGroups(evs.Agreed, work, message); !errors.Is(err, evs.ErrQueueFull) {
			w.t.Fatalf("a try returns %v", err)
		}
		paused.Close()
		time.Sleep(promptly)
		if n, err := h.TryReceive(events); n != 1 || events[0].Kind != evs.Resumed {
			w.t.Fatalf("the sender gets %v, and the error %v", events[:n], err)
		}
		testenv.Must(w.t, h.TryMcastGroups(evs.Agreed, work, message))
	})
}

// The try that follows Resumed finds the send queue full of a neighbour's flood.
func TestSenderThatTriesAtEachEventPassesAFullQueue(t *testing.T) {
	run(t, 3, nil, func(w *world) {
		w.Disturb(evstest.Faults{Delay: 10 * time.Millisecond})
		paused := w.stop(readerID, "paused", work)
		w.send(unrelatedID, flood)
		time.Sleep(time.Second)
		w.send(unrelatedID, load{to: other})
		time.Sleep(300 * time.Millisecond)
		h, events := w.open(unrelatedID, evs.HandleOptions{}), make([]evs.Event, 8)
		h.TryReceive(events)
		ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
		defer cancel()
		for h.TryMcastGroups(evs.Agreed, work, make([]byte, 100_000)) != nil {
			paused.Close()
			_, err := h.Receive(ctx, events)
			testenv.Must(w.t, err)
		}
	})
}

// The program's first wait is for itself. After the relief it waits only for the other reader, which is no deadlock.
func TestBurstToTheOwnGroupWaitsForASteadyReader(t *testing.T) {
	run(t, 3, useDefaultLimits, func(w *world) {
		w.read(readerID, 1e6)
		w.sendWith(w.open(unrelatedID, evs.HandleOptions{}, work...), new(sender), load{to: work, total: 8e6})
	})
}

// The window of the flood alone is more than the eight histories at which a backlog would end without the send queues.
func TestLongSendQueueOfAnotherMemberStopsNobodyElse(t *testing.T) {
	longQueue := func(c *evs.Config) {
		if c.ID == firstFlooderID {
			c.Limits.SendQueueBytes = 8 * history
		}
	}
	run(t, 4, longQueue, func(w *world) {
		paused := w.stop(readerID, "paused", work)
		flooder := w.send(firstFlooderID, flood)
		time.Sleep(2 * time.Second)
		flooder.stop.Store(true)
		bystander := w.send(unrelatedID, unrelated)
		time.Sleep(2 * time.Second)
		if wait := bystander.longestWait(); wait > promptly || flooder.bytes.Load() < 8*history {
			w.t.Errorf("the bystander has waited for %v, and the flood has sent %d bytes", wait, flooder.bytes.Load())
		}
		w.Crash(firstFlooderID) // The limit of the backlog must not fall with its sender.
		time.Sleep(3 * time.Second)
		_, err := paused.Receive(w.ctx, make([]evs.Event, 1))
		testenv.Must(w.t, err)
	})
}
