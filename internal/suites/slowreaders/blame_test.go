package slowreaders

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// stop opens a handle that never receives. Its process ID is 100 times that of its processor.
func (w *world) stop(id evs.ProcessorID, name string, groups []evs.Group) *evs.Handle {
	return w.open(id, evs.HandleOptions{Name: name, PID: 100 * int(id), WhenFull: evs.OverflowBlock}, groups...)
}

// patient returns settings for a slow network, with enough history for so many members.
func patient(members int) func(*evs.Config) {
	return func(c *evs.Config) {
		c.FailureTimeout = 5 * time.Second
		c.Limits.HistoryBytes = max(history, members<<20)
	}
}

// blame describes whom each processor waits for, and which handles it calls slow.
func (w *world) blame() string {
	var parts []string
	for i := range w.members {
		s := w.processors[evs.ProcessorID(i+1)].Stats()
		if len(s.WaitsFor) > 0 {
			parts = append(parts, fmt.Sprint(i+1, " waits for ", s.WaitsFor))
		}
		for _, r := range s.SlowReaders {
			parts = append(parts, fmt.Sprint(i+1, " has ", r.Name))
		}
	}
	return strings.Join(parts, ", ")
}

// wantBlame checks that blame returns want after some seconds, and goes on doing so. Other members may call only
// those slow that have a slow reader.
func (w *world) wantBlame(want string) {
	w.t.Helper()
	time.Sleep(7 * time.Second)
	for range 20 {
		if got := w.blame(); got != want {
			w.t.Fatalf("the blame is %q, want %q", got, want)
		}
		for id, p := range w.processors {
			for _, o := range p.Stats().Others {
				if o.Slow == "application" && !strings.Contains(want, fmt.Sprint(o.ID, " has")) {
					w.t.Fatalf("processor %d blames a reader at %d", id, o.ID)
				}
			}
		}
		time.Sleep(250 * time.Millisecond)
	}
}

func TestEachSenderNamesItsOwnSlowReader(t *testing.T) {
	for _, members := range []int{5, 10} {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			run(t, members, patient(members), func(w *world) {
				a := w.stop(3, "a", work)
				w.stop(4, "b", other)
				w.send(1, flood)
				w.send(2, load{to: other})
				w.wantBlame("1 waits for [3], 2 waits for [4], 3 has a, 4 has b")
				if got, want := w.processors[3].Stats().SlowReaders, (evs.SlowReader{Handle: a.ID(), Name: "a", PID: 300}); got[0] != want {
					w.t.Errorf("the slow reader is %+v, want %+v", got[0], want)
				}
				w.wantAdvice(1, "sends of this processor wait for a slow reader at processor 3")
				w.wantAdvice(3, `"a" (process 300`)
			})
		})
	}
}

func TestWhoIsBlamed(t *testing.T) {
	const share = history / 2 / 4
	third := []evs.Group{evs.GroupNamed("third")}
	// finish leaves a stopped reader at processor 1 with a backlog from processor 2.
	finish := func(w *world, bytes int64) {
		w.stop(1, "finished", third)
		w.send(2, load{to: third, total: bytes})
		time.Sleep(time.Second)
	}
	for _, c := range []struct {
		name    string
		members int
		start   func(w *world)
		want    string
	}{
		{"alone", 1, func(w *world) { w.stop(1, "a", work); w.send(1, flood) }, "1 waits for [1], 1 has a"},
		{"on the sender's processor", 4, func(w *world) { w.stop(2, "a", work); w.send(2, flood) }, "2 waits for [2], 2 has a"},
		{"two of one group", 4, func(w *world) {
			w.stop(1, "a", work)
			w.stop(3, "b", work)
			w.send(2, flood)
		}, "1 has a, 2 waits for [1 3], 3 has b"},
		{"two of one processor", 4, func(w *world) {
			w.stop(1, "a", work)
			w.stop(1, "b", other)
			w.send(2, flood)
			w.send(3, load{to: other})
		}, "1 has a, 1 has b, 2 waits for [1], 3 waits for [1]"},
		{"steady beside a prompt one", 4, func(w *world) { readSteadily(w, 1); w.read(1, 1e9); w.send(2, flood) }, "1 has steady, 2 waits for [1]"},
		{"steady in a large cluster", 10, func(w *world) { readSteadily(w, 5); w.send(2, flood) }, "2 waits for [5], 5 has steady"},
		{"not one whose sender has finished", 4, func(w *world) {
			finish(w, queueBytes+share*9/10)
			w.stop(1, "a", work)
			w.send(3, flood)
		}, "1 has a, 3 waits for [1]"},
		{"not one with a smaller debt", 4, func(w *world) {
			finish(w, queueBytes+share*6/10)
			w.stop(3, "a", work)
			w.send(2, flood)
		}, "2 waits for [3], 3 has a"},
		{"not one with a few messages", 4, func(w *world) {
			w.stop(3, "a", work)
			w.send(4, flood)
			time.Sleep(time.Second)
			finish(w, messageBytes)
		}, "3 has a, 4 waits for [3]"},
		{"nobody in a flood to a fast reader", 4, func(w *world) { w.read(1, 5e6); w.send(2, flood) }, ""},
		{"nobody in a flood to many handles", 4, func(w *world) {
			for range 50 {
				w.read(1, 5e6)
			}
			w.send(2, flood)
		}, ""},
		{"nobody on a slow network", 4, func(w *world) {
			finish(w, queueBytes+share*6/10)
			w.Disturb(evstest.Faults{Delay: 300 * time.Millisecond})
			w.send(2, flood)
		}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, c.members, patient(c.members), func(w *world) {
				c.start(w)
				w.wantBlame(c.want)
			})
		})
	}
}

// A server that only waits for its slow client is a slow reader, too. The advice must lead past it.
func TestAdviceLeadsPastAServerToItsSlowClient(t *testing.T) {
	const (
		endClient = `"client" (process %d00) of this processor: speed it up, or end it`
		server    = `"server" (process 200) of this processor: `
	)
	for _, c := range []struct {
		name        string
		client      evs.ProcessorID
		otherHandle bool
		want        string
	}{
		{"elsewhere", 3, false, "it waits for its own sends, so look at processor 3 first"},
		{"elsewhere, with another handle", 3, true, "if its program also sends, look at processor 3 first"},
		{"on the same processor", 2, false, "it waits for its own sends, so look at the other slow readers first"},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, 4, patient(4), func(w *world) {
				w.stop(c.client, "client", other)
				in := &reader{Handle: w.stop(2, "server", work)}
				out := in.Handle
				if c.otherHandle {
					out = w.open(2, evs.HandleOptions{})
				}
				w.programs.Go(func() {
					w.receive(in, 1e9, func(*evs.Event) { out.McastGroups(w.ctx, evs.Agreed, other, make([]byte, messageBytes)) })
				})
				w.send(1, flood)
				time.Sleep(7 * time.Second)
				w.wantAdvice(1, "wait for a slow reader at processor 2")
				w.wantAdvice(2, server+c.want)
				w.wantAdvice(c.client, fmt.Sprintf(endClient, c.client))
			})
		})
	}
}

func (w *world) wantAdvice(id evs.ProcessorID, want string) {
	w.t.Helper()
	if advice := w.processors[id].Stats().Advice; !strings.Contains(advice, want) {
		w.t.Errorf("the advice of %d is %q, want %q in it", id, advice, want)
	}
}

// Beside an older member, and with compressed messages, the reader's processor keeps the datagrams instead of reporting debts.
func TestReaderThatKeepsDatagramsIsBlamed(t *testing.T) {
	for name, compress := range map[string]evs.Compression{"older member": evs.CompressNone, "compressed": evs.CompressS2} {
		for _, members := range []int{3, 10} {
			t.Run(fmt.Sprint(name, " ", members), func(t *testing.T) {
				run(t, members, func(c *evs.Config) { patient(members)(c); c.Compress = compress }, func(w *world) {
					if compress == evs.CompressNone {
						w.downgrade(1)
					}
					w.stop(3, "a", work)
					w.read(3, 1e9)
					w.stop(1, "idle", other)
					w.send(2, flood)
					w.wantBlame("2 waits for [3], 3 has a")
				})
			})
		}
	}
}

// readSteadily starts a reader of 100 kB/s.
func readSteadily(w *world, id evs.ProcessorID) {
	r := &reader{Handle: w.stop(id, "steady", work)}
	w.programs.Go(func() { w.receive(r, 100e3, nil) })
}

// A sharedLog has the lines of all processors.
type sharedLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

func (l *sharedLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(l.lines), func(line string) bool { return !strings.Contains(line, text) }))
}

// The wait is logged once, although the configuration changes meanwhile.
func TestLogSaysWhenSendersBeginAndCeaseToWait(t *testing.T) {
	var log sharedLog
	logWarnings := func(c *evs.Config) {
		c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})).With("at", c.ID)
	}
	run(t, 3, logWarnings, func(w *world) {
		const name = "a\nlevel=ERROR"
		want := func(n int, lines ...string) {
			w.t.Helper()
			for _, line := range lines {
				if got := log.count(line); got != n {
					w.t.Errorf("the log has %q %d times, want %d", line, got, n)
				}
			}
		}
		h := w.stop(1, name, work)
		reader := fmt.Sprintf("at=1 handle=%d name=%q pid=100", h.ID(), name)
		begins := []string{`"sends wait for a slow reader" at=2 member=1`, `"a reader is slow, and its senders wait" ` + reader}
		ends := []string{`"sends no longer wait for a slow reader" at=2 member=1`, `"senders no longer wait for a reader" ` + reader}
		s := w.send(2, flood)
		time.Sleep(7 * time.Second)
		w.Crash(3)
		time.Sleep(7 * time.Second)
		want(1, begins...)
		want(0, ends...)
		if advice := w.processors[1].Stats().Advice; strings.Contains(advice, "\n") {
			w.t.Errorf("the name has added a line to the advice %q", advice)
		}
		s.stop.Store(true)
		h.Close()
		time.Sleep(7 * time.Second)
		want(1, slices.Concat(begins, ends)...)
	})
}
