package slowreaders

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// restart lets a processor leave, and returns when it is back.
func (w *world) restart(id evs.ProcessorID) {
	w.processors[id].Leave(w.ctx) // A sender to a slow reader may not get its last messages confirmed.
	time.Sleep(100 * time.Millisecond)
	w.start(id)
	w.awaitAll()
}

func TestConfigurationChangesDoNotLengthenABacklog(t *testing.T) {
	for name, change := range map[string]func(*world){
		"restarts": func(w *world) { w.restart(idleID) },
		"cuts": func(w *world) {
			w.Partition(idleID)
			for len(w.processors[readerID].Configuration().Members) == w.members {
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(100 * time.Millisecond)
			w.Heal()
			w.awaitAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			changes := int(testenv.Seeds(4, 100))
			run(t, 5, nil, func(w *world) {
				r := w.read(readerID, 200e3)
				floods := w.sendFromFlooders(flood)
				// The shares are larger while a member is away. The senders also have a first flight before they learn of
				// the debts that the first change causes.
				limit := w.backlogLimit(len(floods)) + history/8
				for i := range changes {
					time.Sleep(100 * time.Millisecond)
					change(w)
					if backlog := accepted(floods) - r.bytes.Load(); backlog > limit {
						w.t.Fatalf("after %d changes, %d bytes wait for the reader, want at most %d", i+1, backlog, limit)
					}
				}
				t.Logf("backlog %d of %d", accepted(floods)-r.bytes.Load(), limit)
			})
		})
	}
}

// A new incarnation inherits no report, so it must hear of its debt before it has sent much.
func TestSenderThatRestartsStillOwesItsBacklog(t *testing.T) {
	run(t, 4, nil, func(w *world) {
		const restarts = 10
		stopped := w.open(readerID, evs.HandleOptions{WhenFull: evs.OverflowBlock}, work...)
		var first int
		for i := range 1 + restarts {
			w.send(firstFlooderID, flood)
			time.Sleep(200 * time.Millisecond)
			w.Crash(firstFlooderID)
			w.start(firstFlooderID)
			w.awaitAll()
			if i == 0 {
				first = stopped.Stats().Bytes
			}
		}
		each := (stopped.Stats().Bytes - first) / restarts
		if t.Logf("each restart adds %d bytes to %d", each, first); each > history/2/w.members/8 {
			w.t.Error("that is more than an eighth of a share")
		}
	})
}

func TestSendersKeepMovingAfterAChange(t *testing.T) {
	run(t, 6, nil, func(w *world) {
		const rate = 1e6
		w.read(readerID, rate)
		floods := w.sendFromFlooders(flood)
		time.Sleep(500 * time.Millisecond)
		w.restart(idleID)
		time.Sleep(4 * time.Second)
		for _, s := range floods {
			// The reader needs 3 s for the backlog of the first configuration.
			if t.Log(s.longestWait()); s.longestWait() > 2*time.Second {
				w.t.Errorf("a send has waited %v", s.longestWait())
			}
		}
	})
}

func TestSenderKeepsItsCreditWhenMembersJoin(t *testing.T) {
	run(t, 2, nil, func(w *world) {
		paused := w.open(readerID, evs.HandleOptions{QueueBytes: 64 << 10}, work...)
		w.send(unrelatedID, load{to: work, total: history / 2 / 2 * 3 / 4}) // That is more than a share among four members.
		time.Sleep(100 * time.Millisecond)
		w.members = 4
		w.start(3)
		w.start(4)
		w.awaitAll()
		time.Sleep(100 * time.Millisecond)
		s := w.send(unrelatedID, load{to: other, size: 100, gap: time.Second})
		time.Sleep(35 * time.Second)
		if _, err := paused.TryReceive(make([]evs.Event, 1)); err != nil || s.longestWait() > promptly {
			w.t.Errorf("the reader gets %v, and its sender has waited %v", err, s.longestWait())
		}
	})
}
