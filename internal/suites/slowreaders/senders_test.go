package slowreaders

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func TestSlowReaderSlowsOnlyItsOwnSenders(t *testing.T) {
	for _, c := range []struct {
		name       string
		rate, size int
		faults     evstest.Faults
		repairs    time.Duration // time that a message may take longer because of the faults
		long       bool
	}{
		{name: "1 MB a second", rate: 1e6},
		{name: "40 kB a second", rate: 40e3, long: true},
		{name: "short messages", rate: 1e6, size: 100, long: true},
		{name: "long messages", rate: 4e6, size: 300_000, long: true},
		{name: "loss", rate: 4e6, faults: evstest.Faults{Loss: 2, Duplicates: 2, Jitter: time.Millisecond}, repairs: 100 * time.Millisecond, long: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.long {
				testenv.Long(t)
			}
			run(t, 5, nil, func(w *world) {
				const duration = 2 * time.Second
				r := w.read(readerID, c.rate)
				w.Disturb(c.faults)
				floods := w.sendFromFlooders(load{to: work, size: c.size})
				others := w.send(unrelatedID, unrelated)
				light := w.send(idleID, load{to: work, size: 100, gap: 100 * time.Millisecond})
				time.Sleep(duration)
				backlog := accepted(floods) - r.bytes.Load()
				t.Logf("backlog %d, unrelated %v, light %v", backlog, others.longestWait(), light.longestWait())
				if wait := max(others.longestWait(), light.longestWait()); wait > promptly+c.repairs {
					w.t.Errorf("a sender that has caused no backlog has waited %v", wait)
				}
				if limit := w.backlogLimit(len(floods)) + int64(4*c.size); backlog > limit {
					w.t.Errorf("%d bytes wait for the reader, want at most %d", backlog, limit)
				}
				if want := int64(c.rate) * int64(duration/time.Second) * 9 / 10; r.bytes.Load() < want {
					w.t.Errorf("the reader has received %d bytes, want %d", r.bytes.Load(), want)
				}
			})
		})
	}
}

func TestFloodedServerKeepsItsRate(t *testing.T) {
	for _, replyBytes := range []int{messageBytes, 10 * messageBytes} {
		t.Run(fmt.Sprint("replies of ", replyBytes), func(t *testing.T) {
			if replyBytes > messageBytes {
				testenv.Long(t)
			}
			run(t, 6, nil, func(w *world) {
				const rate = 4e6
				server := &reader{Handle: w.open(readerID, evs.HandleOptions{}, work...)}
				reply := make([]byte, replyBytes)
				w.programs.Go(func() {
					w.receive(server, rate, func(*evs.Event) { w.failed("server", server.McastGroups(w.ctx, evs.Agreed, other, reply)) })
				})
				w.sendFromFlooders(flood)
				time.Sleep(time.Second)
				if got := server.bytes.Load(); got < rate*9/10 {
					w.t.Errorf("the server has answered %d bytes of requests in a second, and could %v", got, rate)
				}
			})
		})
	}
}

// The sends of such a program are stuck during each longer pause. They must not cause one copy after another.
func TestPausingReaderOfItsOwnFloodKeepsAShortBacklog(t *testing.T) {
	for _, pause := range []time.Duration{150, 210, 250, 300, 370} {
		t.Run(fmt.Sprint(pause*time.Millisecond), func(t *testing.T) {
			seconds := time.Duration(testenv.Seeds(12, 60))
			defaults := func(c *evs.Config) { c.Limits = evs.Limits{} }
			run(t, 2, defaults, func(w *world) {
				r := &reader{Handle: w.open(readerID, evs.HandleOptions{}, work...)}
				var s sender
				var longest atomic.Int64
				w.programs.Go(func() {
					w.receive(r, 1e6, func(*evs.Event) {
						longest.Store(max(longest.Load(), s.bytes.Load()-r.bytes.Load()))
						if r.bytes.Load()%1e6 == 0 {
							time.Sleep(pause * time.Millisecond)
						}
					})
				})
				w.programs.Go(func() { w.sendWith(r.Handle, &s, flood) })
				time.Sleep(50 * time.Millisecond)
				w.send(unrelatedID, load{to: other, total: 2e6}) // This causes debts before the first pause.
				time.Sleep(time.Second)
				others := w.send(unrelatedID, load{to: other, gap: 50 * time.Millisecond})
				time.Sleep(seconds * time.Second)
				t.Logf("backlog %d, unrelated %v", longest.Load(), others.longestWait())
				if longest.Load() > 8<<20 || others.longestWait() > promptly {
					w.t.Errorf("%d bytes have waited for the reader, and the unrelated sender %v", longest.Load(), others.longestWait())
				}
			})
		})
	}
}

func TestDebtsEndWithTheirReader(t *testing.T) {
	for name, end := range map[string]func(*world, *reader){
		"closed":  func(_ *world, r *reader) { r.Close() },
		"cut off": func(w *world, _ *reader) { w.Partition(readerID) },
		"crashed": func(w *world, _ *reader) { w.Crash(readerID) },
		"closed while its reports are lost": func(w *world, r *reader) {
			w.DisturbLink(readerID, firstFlooderID, evstest.Faults{Loss: 100})
			r.Close()
			time.Sleep(100 * time.Millisecond)
			w.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 4, nil, func(w *world) {
				const total = 4e6
				r := w.read(readerID, 40e3)
				s := w.send(firstFlooderID, load{to: work, total: total})
				time.Sleep(100 * time.Millisecond)
				w.send(unrelatedID, load{to: other, total: 2e6})
				time.Sleep(500 * time.Millisecond)
				if s.bytes.Load() == total {
					w.t.Fatal("the sender has not waited for the reader")
				}
				end(w, r)
				time.Sleep(3 * time.Second)
				if s.bytes.Load() != total {
					w.t.Errorf("only %d bytes were accepted", s.bytes.Load())
				}
			})
		})
	}
}

func TestOnlyAReaderWhoseDebtorWaitsIsClosed(t *testing.T) {
	run(t, 4, nil, func(w *world) {
		stopped := w.open(readerID, evs.HandleOptions{}, work...)
		small := []evs.Group{evs.GroupNamed("small")}
		innocent := w.open(readerID, evs.HandleOptions{QueueBytes: 100_000}, small...)
		w.send(idleID, load{to: small, total: 200_000}) // It fills the queue, but its sender has credit left.
		s := w.send(firstFlooderID, load{to: work, total: 4e6})
		time.Sleep(100 * time.Millisecond)
		others := w.send(unrelatedID, load{to: other, total: 2e6, gap: 10 * time.Millisecond})
		time.Sleep(29 * time.Second)
		if s.bytes.Load() == 4e6 || others.longestWait() > promptly {
			w.t.Fatalf("%d bytes of the flood were accepted, and the unrelated sender has waited %v", s.bytes.Load(), others.longestWait())
		}
		time.Sleep(2 * time.Second)
		buf := make([]evs.Event, 1)
		if _, err := stopped.TryReceive(buf); !errors.Is(err, evs.ErrSlow) || s.bytes.Load() != 4e6 {
			w.t.Errorf("the stopped reader gets %v, and %d bytes were accepted", err, s.bytes.Load())
		}
		if _, err := innocent.TryReceive(buf); err != nil {
			w.t.Errorf("a reader for which nobody waits gets %v", err)
		}
	})
}

// A compressed message is charged what it has taken of its sender's share, not what its copy takes.
func TestCompressedBurstStopsNoSenderAfterItIsCopied(t *testing.T) {
	compress := func(c *evs.Config) { c.Compress = evs.CompressS2 }
	run(t, 4, compress, func(w *world) {
		busy := w.open(readerID, evs.HandleOptions{}, work...)
		w.send(firstFlooderID, load{to: work, total: 4e6})
		time.Sleep(100 * time.Millisecond)
		w.restart(idleID) // The end of the configuration causes a copy.
		s := w.send(firstFlooderID, load{to: other, total: 1e6, gap: 10 * time.Millisecond})
		time.Sleep(40 * time.Second)
		if _, err := busy.TryReceive(make([]evs.Event, 1)); err != nil || s.bytes.Load() != 1e6 || s.longestWait() > promptly {
			w.t.Errorf("the reader gets %v, and its sender has waited %v", err, s.longestWait())
		}
	})
}

// Such messages are never delivered behind the backlog, unless it is copied first.
func TestUndeliveredMessagesOfOthersCauseACopy(t *testing.T) {
	for name, c := range map[string]struct {
		limits evs.Limits
		others load
	}{
		"longer than a share": {
			limits: evs.Limits{HistoryBytes: history / 2},
			others: load{to: other, size: 1 << 20, gap: 200 * time.Millisecond},
		},
		"no reassembly memory": {
			limits: evs.Limits{HistoryBytes: history, MaxMessageBytes: 2 * messageBytes},
			others: unrelated,
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 4, func(config *evs.Config) { config.Limits = c.limits }, func(w *world) {
				w.read(readerID, 200e3)
				w.send(idleID, flood)
				w.send(firstFlooderID, flood)
				time.Sleep(200 * time.Millisecond)
				others := w.send(unrelatedID, c.others)
				time.Sleep(2 * time.Second)
				if t.Log(others.longestWait()); others.longestWait() > promptly {
					w.t.Error("the unrelated sender has waited")
				}
			})
		})
	}
}

// In a large group, a sender learns of a release through the sequencer, and of its debt only from the reader's member.
// If the debt came later, the sender would run ahead, and then stand still for seconds.
func TestPromptReaderBesideASlowOneKeepsReceivingInALargeGroup(t *testing.T) {
	const members, size, rate = 12, 64, 32_000
	for name, slowID := range map[string]evs.ProcessorID{"at the sequencer": readerID, "at another member": firstFlooderID} {
		t.Run(name, func(t *testing.T) {
			run(t, members, useDefaultLimits, func(w *world) {
				w.read(slowID, rate)
				prompt := w.read(members, 1e9)
				w.send(members-1, load{to: work, size: size})
				for second := range 10 {
					before := prompt.bytes.Load()
					time.Sleep(time.Second)
					if prompt.bytes.Load() == before {
						w.t.Fatalf("the prompt reader has received nothing in second %d", second)
					}
				}
			})
		})
	}
}

// A member must report a blocked reader whether its other slow readers are older or newer handles.
func TestSteadyReadersHideNoDeadlockOfTwoServers(t *testing.T) {
	run(t, 4, useDefaultLimits, func(w *world) {
		const requestBytes = 1000 * messageBytes
		servers := []evs.ProcessorID{1, 2}
		groupOf := func(id evs.ProcessorID) []evs.Group {
			return []evs.Group{evs.GroupNamed(fmt.Sprint("to or from ", id))}
		}
		addSteadyReaders := func(source evs.ProcessorID) {
			for _, id := range servers {
				r := &reader{Handle: w.open(id, evs.HandleOptions{QueueBytes: 64 << 10}, groupOf(source)...)}
				w.programs.Go(func() { w.receive(r, 400e3, nil) })
			}
			w.send(source, load{to: groupOf(source)})
		}
		addSteadyReaders(3)
		time.Sleep(time.Second)
		replies := w.read(3, 1e9)
		for _, id := range servers {
			server := &reader{Handle: w.open(id, evs.HandleOptions{}, groupOf(id)...)}
			reply := func(e *evs.Event) { w.failed("server", server.McastGroups(w.ctx, evs.Agreed, work, e.Payload)) }
			w.programs.Go(func() { w.receive(server, 20e6, reply) })
		}
		w.send(1, load{to: groupOf(2), total: requestBytes})
		w.send(2, load{to: groupOf(1), total: requestBytes})
		time.Sleep(50 * time.Millisecond)
		addSteadyReaders(4)
		time.Sleep(8 * time.Second)
		if got := replies.bytes.Load(); got != 2*requestBytes {
			w.t.Errorf("%d bytes of replies have arrived, want %d", got, 2*requestBytes)
		}
	})
}
