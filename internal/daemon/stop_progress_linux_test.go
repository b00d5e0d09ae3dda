package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/corosync/abi"
	"stampede/internal/friend"
	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// log returns what the daemon has logged.
func (r *stopRig) log() string {
	synctest.Wait()
	log, err := os.ReadFile(r.logFile)
	must(r.t, err)
	return string(log)
}

// operate connects an operator. The result waits like "stampede leave", and must be called after the stop.
func (r *stopRig) operate() (result func() error) {
	released, release := context.WithCancel(r.t.Context())
	r.s.options.Released = released
	operator, err := DialControl(testContext(r.t), r.socket, "test")
	must(r.t, err)
	return func() error {
		defer operator.Close()
		release()
		return operator.WaitEnd(testContext(r.t))
	}
}

// sendBacklog sends messages of backlogSize to group, and returns when the clients' queues have them.
func (r *rig) sendBacklog(messages int) {
	h, err := r.p.Handle(evs.HandleOptions{})
	must(r.t, err)
	defer h.Close()
	for range messages {
		must(r.t, h.McastGroups(testContext(r.t), evs.Agreed, []evs.Group{group}, make([]byte, backlogSize)))
	}
	must(r.t, h.Flush(testContext(r.t)))
	time.Sleep(100 * time.Millisecond)
}

const backlogSize = 10_000

// readToEnd receives with a pause after each message. It returns the number of messages, and the error that follows them.
func readToEnd(t testing.TB, h *evs.Handle, pause time.Duration) (n int, end error) {
	for event := make([]evs.Event, 1); ; {
		if _, err := h.Receive(testContext(t), event); err != nil {
			return n, err
		}
		if event[0].Kind == evs.Deliver {
			n++
			time.Sleep(pause)
		}
	}
}

func TestStopDeliversTheBacklogOrTellsOfItsLoss(t *testing.T) {
	const messages = 700 // more than a ring holds
	for name, c := range map[string]struct {
		delay, pause time.Duration
		isSlow       bool
	}{
		"steady":   {pause: 4 * time.Millisecond},
		"too slow": {pause: 30 * time.Millisecond, isSlow: true},
		"paused":   {delay: 2 * finishTimeout, isSlow: true},
	} {
		t.Run(name, func(t *testing.T) {
			withPeer(t, func(t *testing.T, r *stopRig) {
				h, leave := r.dial(evs.HandleOptions{Name: "reader"}), r.operate()
				r.sendLast(h)
				r.sendBacklog(messages - lastMessages)
				wait := r.beginStop()
				time.Sleep(c.delay)
				n, err := readToEnd(t, h, c.pause)
				wait()
				if errors.Is(err, evs.ErrSlow) != c.isSlow || !errors.Is(err, evs.ErrClosed) || (n < messages) != c.isSlow {
					t.Errorf("%d of %d messages, and then: %v", n, messages, err)
				}
				if err := leave(); (err == errStopLost) != c.isSlow {
					t.Errorf("the operator gets %v", err)
				}
				if log := r.log(); strings.Contains(log, "name=reader") != c.isSlow || strings.Contains(log, " programs=1") != c.isSlow {
					t.Errorf("the log has:\n%s", log)
				}
				must(t, h.Close()) // Its own messages have arrived.
			})
		})
	}
}

// The socket has room again only after more than finishTimeout, but the program does not pause.
func TestStopDeliversAShortBacklogToAVerySlowReader(t *testing.T) {
	withPeer(t, func(t *testing.T, r *stopRig) {
		const messages = 75
		h := r.dial(evs.HandleOptions{SocketOnly: true})
		r.sendBacklog(messages)
		defer r.beginStop()()
		if n, err := readToEnd(t, h, 30*time.Millisecond); n != messages || errors.Is(err, evs.ErrSlow) {
			t.Errorf("%d of %d messages, and then: %v", n, messages, err)
		}
	})
}

func TestProgramThatClosesDuringAStopHasLostNoEvents(t *testing.T) {
	withPeer(t, func(t *testing.T, r *stopRig) {
		h, leave := r.dial(evs.HandleOptions{}), r.operate()
		r.sendLast(h)
		r.sendBacklog(700)
		wait := r.beginStop()
		time.Sleep(finishTimeout / 2)
		must(t, h.Close())
		wait()
		must(t, leave())
	})
}

// The server of an admin socket ends in the same two ways.
func TestBacklogOutlastsTheEndOfTheServerOrTheProcessor(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"server":    func(r *rig) { r.s.Close() },
		"processor": func(r *rig) { r.p.Close() },
		"failure":   func(r *rig) { friend.Of(r.p).Abort() },
	} {
		t.Run(name, func(t *testing.T) {
			withBothTransports(t, func(t *testing.T, r *rig) {
				const messages = 700
				h := r.dial(evs.HandleOptions{})
				r.sendBacklog(messages)
				go end(r)
				time.Sleep(finishTimeout / 2)
				if err := h.McastJoined(testContext(t), evs.Agreed); !errors.Is(err, evs.ErrClosed) {
					t.Errorf("a send returns %v", err)
				}
				if n, err := readToEnd(t, h, 4*time.Millisecond); n != messages || errors.Is(err, evs.ErrSlow) {
					t.Errorf("%d of %d messages, and then: %v", n, messages, err)
				}
			})
		})
	}
}

func TestDismissedProgramKeepsItsSends(t *testing.T) {
	for want, dismiss := range map[error]func(*client){
		evs.ErrSlow:         func(c *client) { c.evict("a test") },
		evs.ErrDisconnected: func(c *client) { c.disconnect(ipc.StatusDisconnected, "a test") },
		evs.ErrDenied:       func(c *client) { c.disconnect(ipc.StatusDenied, "a test") },
	} {
		withPeer(t, func(t *testing.T, r *stopRig) {
			h := r.dial(evs.HandleOptions{})
			r.congest(3 * time.Second)
			r.sendLast(h)
			go h.McastConfirmed(testContext(t), evs.Agreed, []evs.Group{group}) // It fails, and must not arrive.
			synctest.Wait()
			dismiss(r.s.clientList()[0])
			synctest.Wait()
			if err := h.McastJoined(testContext(t), evs.Agreed); !errors.Is(err, want) {
				t.Errorf("a send returns %v, want %v", err, want)
			}
			r.s.stop()
			if n := <-r.received; n != lastMessages {
				t.Errorf("%v: %d of %d messages have arrived", want, n, lastMessages)
			}
			r.wantWarnings()
		})
	}
}

// The stop gives up while the daemon waits to send a message of the reader.
func TestReaderWhoseSendsAreLostStillGetsItsBacklog(t *testing.T) {
	testenv.OnRequest(t)
	withPeer(t, func(t *testing.T, r *stopRig) {
		const messages = 700
		h := r.dial(evs.HandleOptions{})
		r.sendBacklog(messages)
		r.congest(time.Minute)
		r.sendLast(h)
		defer r.beginStop()()
		r.p.Wait(t.Context())
		if n, err := readToEnd(t, h, 4*time.Millisecond); n != messages || errors.Is(err, evs.ErrSlow) {
			t.Errorf("%d of %d messages, and then: %v", n, messages, err)
		}
		if h.Close() == nil {
			t.Error("Close reports no loss")
		}
	})
}

// The program reads as fast as the peer sends, so it stays far behind. Until the stop, its own sends wait for that reason.
func TestStopTakesTheSendsOfAReaderThatStaysFarBehind(t *testing.T) {
	withPeer(t, func(t *testing.T, r *stopRig) {
		const messages, pause = 1800, 250 * time.Microsecond
		must(t, r.p.SetFailureTimeout(time.Second))
		h, leave := r.dial(evs.HandleOptions{QueueBytes: 20 << 20}), r.operate()
		feed := []evs.Group{{'f'}}
		must(t, h.Join(testContext(t), feed...))
		feeder, err := r.other.Handle(evs.HandleOptions{})
		must(t, err)
		go func() {
			payload := make([]byte, backlogSize)
			for n := 0; r.s.ended.Err() == nil && feeder.McastGroups(t.Context(), evs.Agreed, feed, payload) == nil; n++ {
				if n == messages {
					go readToEnd(t, h, pause)
				}
				time.Sleep(pause)
			}
		}()
		time.Sleep(messages*pause + 200*time.Millisecond)
		for range lastMessages {
			must(t, h.McastGroups(testContext(t), evs.Agreed, []evs.Group{group}))
		}
		r.s.stop()
		if n, err := <-r.received, leave(); n != lastMessages || err != nil {
			t.Errorf("%d of %d messages have arrived, and the operator gets %v", n, lastMessages, err)
		}
	})
}

// A slow reader of the peer makes the daemon's senders wait, for longer than a stop would wait in a standstill.
func TestStopWaitsWhileMessagesMove(t *testing.T) {
	testenv.OnRequest(t)
	withPeerFrom(t, startOlder, func(t *testing.T, r *stopRig) {
		h, leave := r.dial(evs.HandleOptions{}), r.operate()
		slow, err := r.other.Handle(evs.HandleOptions{QueueBytes: 10_000}) // Nothing would move while it reads a long queue.
		must(t, err)
		must(t, slow.Join(testContext(t), evs.Group{'x'}))
		go readToEnd(t, slow, 60*time.Millisecond)
		for range 10 {
			r.congest(0)
		}
		r.sendLast(h)
		began := time.Now()
		wait := r.beginStop()
		time.Sleep(1100 * time.Millisecond)
		if log := r.log(); !regexp.MustCompile(`WARN.* unconfirmed_messages=[1-9].* programs_with_unsent_messages=1`).MatchString(log) {
			t.Errorf("the log does not say what is unsent:\n%s", log)
		}
		wait()
		must(t, errors.Join(leave(), h.Close()))
		if n, took := <-r.received, time.Since(began); n != lastMessages || took < maxPatience+leaveTimeout {
			t.Errorf("%d of %d messages have arrived, in a stop of %v", n, lastMessages, took)
		}
	})
}

// Two of three members are a majority. The last of two does not, so the stop cannot confirm anything.
func TestStopWaitsForTheConfigurationAfterACrash(t *testing.T) {
	for members, want := range map[int]error{3: nil, 2: errStopLost} {
		withPeer(t, func(t *testing.T, r *stopRig) {
			all := []*evs.Processor{r.p, r.other}
			if members == 3 {
				all = append(all, startProcessor(t, stopConfig(t, 3)))
			}
			for _, p := range all {
				must(t, p.SetFailureTimeout(10*time.Second))
			}
			time.Sleep(30 * time.Second)
			h, leave := r.dial(evs.HandleOptions{}), r.operate()
			friend.Of(all[members-1]).Abort()
			r.sendLast(h)
			r.s.stop()
			if err, closed := leave(), h.Close(); err != want || (closed == nil) != (want == nil) {
				t.Errorf("%d members: the operator gets %v, and the program %v", members, err, closed)
			}
		})
	}
}

// The operator's connection ends in the middle of the stop, as it does when the daemon is killed.
func TestStopThatIsCutShortIsNoSuccess(t *testing.T) {
	withPeer(t, func(t *testing.T, r *stopRig) {
		leave := r.operate()
		r.congest(3 * time.Second)
		defer r.beginStop()()
		for _, c := range r.s.clientList() { // The stop would send this bye only at its end, just before its result.
			c.endWithDaemon()
		}
		if err := leave(); err != errStopKilled {
			t.Errorf("the operator gets %v", err)
		}
	})
}

func TestProgramThatEndsDuringALongStopLeavesItsGroups(t *testing.T) {
	withPeer(t, func(t *testing.T, r *stopRig) {
		h, sender := r.dial(evs.HandleOptions{}), r.dial(evs.HandleOptions{})
		r.congest(10 * time.Second)
		r.sendLast(sender)
		defer r.beginStop()()
		must(t, h.Close())
		time.Sleep(1100 * time.Millisecond)
		if n := r.s.Clients(); n != 1 {
			t.Errorf("%d clients are left", n)
		}
	})
}

func TestLostBacklogOfLibcpgIsLoggedAndCounted(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		logFile := filepath.Join(t.TempDir(), "log")
		log, err := os.Create(logFile)
		must(t, err)
		defer log.Close()
		r, wait := runCorosync(t, Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		x := r.library(abi.LibraryCPG, 1)
		x.joinAndSend(strings.Repeat("x", 900_000))
		time.Sleep(time.Second)
		operator, err := DialControl(testContext(t), r.socket, "test")
		must(t, err)
		defer operator.Close()
		operator.Command(testContext(t), "stop") // The bye may come before the answer.
		began := time.Now()
		if a := x.readAnswer(); a.Status != ipc.StatusSlow || time.Since(began) >= backlogTimeout {
			t.Errorf("the library gets %+v after %v", a, time.Since(began))
		}
		if err := operator.WaitEnd(testContext(t)); err != errStopLost {
			t.Errorf("the operator gets %v", err)
		}
		must(t, wait())
		if text := (&stopRig{rig: r, logFile: logFile}).log(); !strings.Contains(text, "bytes of them are lost") || !strings.Contains(text, " programs=1") {
			t.Errorf("the log has:\n%s", text)
		}
	})
}
