package evs_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// runTurn has the guarantees of the messages of dialWithRuns.
const runTurn turn = "aaafff"

// dialWithRuns returns a client of a daemon, to which the first n messages of runTurn are on their way.
func dialWithRuns(t *testing.T, n int) *evs.Handle {
	testenv.Real(t)
	hasOwnNetwork(t)
	p := open(t, configs(t, 1, unicast))[0]
	h := dialDaemon(t, p, evs.HandleOptions{})
	t.Cleanup(func() { h.Close() })
	must(t, h.Join(testContext(t), topic(0)))
	sender := newHandle(t, p)
	var err error
	p.InLoop(func() { err = runTurn.send(testContext(t), sender, n) }) // so that the datagrams are full, and the runs long
	must(t, err)
	return h
}

// isReadable reports whether the descriptor of SyscallConn is readable.
func isReadable(t *testing.T, h *evs.Handle) (readable bool) {
	raw, err := h.SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		readable = n > 0
	}))
	return readable
}

func TestEventsThroughADaemonCanBreakInsideARun(t *testing.T) {
	const n = 1000
	h := dialWithRuns(t, n)
	var messages []evs.Event
	var events, calls uint64
	buf := make([]evs.Event, 3)
	for len(messages) < n {
		rig.Until(t, "the descriptor is readable", func() bool { return isReadable(t, h) })
		if len(messages) < n-len(buf) {
			count, err := h.TryReceive(buf)
			must(t, err)
			for _, e := range buf[:count] {
				if e.Kind == evs.Deliver {
					e.Payload = bytes.Clone(e.Payload)
					messages = append(messages, e)
				}
			}
			events += uint64(count)
			calls += uint64(min(count, 1))
		}
		for e, err := range h.Events(testContext(t)) {
			must(t, err)
			events++
			calls++
			if e.Kind == evs.Deliver {
				if e.Groups()[0] != topic(0) || cap(e.Payload) != len(e.Payload) {
					t.Fatalf("message %d has the groups %v, and a capacity of %d", len(messages), e.Groups(), cap(e.Payload))
				}
				messages = append(messages, e)
			}
			if len(messages) == n || events%23 == 0 {
				break
			}
		}
		if s := h.Stats(); s.Events != events || s.Batches != calls {
			t.Fatalf("Stats counts %d events in %d batches, want %d in %d", s.Events, s.Batches, events, calls)
		}
	}
	if s := h.Stats(); s.Bytes != 0 || h.Shortcuts() < n/2 {
		t.Errorf("Stats has %d bytes left, and %d of %d messages have taken the shortcut", s.Bytes, h.Shortcuts(), n)
	}
	must(t, h.Close()) // The copies must outlast the ring.
	for i, e := range messages {
		isNext := e.Number == messages[0].Number+uint64(i) && e.Sender == 1 && e.Incarnation == h.Self().Incarnation
		if !isNext || !bytes.Equal(e.Payload, indexedPayload(i)) || e.Guarantee != runTurn.of(i) {
			t.Fatalf("message %d is %+v", i, e)
		}
	}
}

// Clients with a ring get sparse runs. A client with a socket and an embedded handle get the same messages beside them.
func TestInterleavedGroupsArriveExactlyThroughADaemon(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t)
	hasOwnNetwork(t)
	p := open(t, configs(t, 1, unicast))[0]
	random := rand.New(rand.NewPCG(1, 0))
	messages := make([]topicMessage, 3000)
	for i := range messages {
		messages[i].to = []evs.Group{topic(random.IntN(4))}
		messages[i].payload = bytes.Repeat([]byte{byte(i)}, random.IntN([]int{3, 40, 400}[i/100%3]))
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	var clients []*evs.Handle
	for k, joined := range [][]evs.Group{{topic(0)}, {topic(1)}, {topic(2), topic(3)}, {topic(2)}, {topic(3)}} {
		var h *evs.Handle
		if k < 4 {
			h = dialDaemon(t, p, evs.HandleOptions{SocketOnly: k == 3})
		} else {
			h = newHandle(t, p)
		}
		t.Cleanup(func() { h.Close() })
		must(t, h.Join(testContext(t), joined...))
		clients = append(clients, h)
		var want []*topicMessage
		for i := range messages {
			if slices.Contains(joined, messages[i].to[0]) {
				want = append(want, &messages[i])
			}
		}
		readers.Go(func() { readExactly(t, h, k, want) })
	}
	for i := range messages {
		must(t, clients[0].McastGroups(testContext(t), evs.Agreed, messages[i].to, messages[i].payload))
	}
	readers.Wait()
	for i := range messages {
		if n, first := messages[i].number.Load(), messages[0].number.Load(); n != first+uint64(i) {
			t.Fatalf("message %d has the number %d, and the first one %d", i, n, first)
		}
	}
}

// errorAfterShortcut calls f inside a loop over Events, when that has first taken its shortcut. It returns the error
// that comes next.
func errorAfterShortcut(t *testing.T, h *evs.Handle, f func()) error {
	called := false
	for _, err := range h.Events(testContext(t)) {
		if called {
			return err
		}
		must(t, err)
		if h.Shortcuts() > 0 {
			f()
			called = true
		}
	}
	return nil
}

func TestEventsThroughADaemonEndsAtCloseInsideARun(t *testing.T) {
	h := dialWithRuns(t, 100)
	if err := errorAfterShortcut(t, h, func() { h.Close() }); !errors.Is(err, evs.ErrClosed) {
		t.Errorf("after Close, the error is %v", err)
	}
}

func TestEventsThroughADaemonLeavesTheRunToAReplica(t *testing.T) {
	h := dialWithRuns(t, 100)
	err := errorAfterShortcut(t, h, func() {
		_, err := friend.Of(h).TakeOver(testContext(t), nil)
		must(t, err)
	})
	if !errors.Is(err, evs.ErrServing) {
		t.Errorf("after the takeover, the error is %v", err)
	}
}

// An idle replica holds the connection's lock while it waits for events.
func TestEventsThroughADaemonDoesNotWaitForAnIdleReplica(t *testing.T) {
	const n = 100
	h := dialWithRuns(t, n)
	owned, err := friend.Of(h).TakeOver(testContext(t), nil)
	must(t, err)
	collect(t, owned, n)
	waits := owned.Stats().Waits
	ended := make(chan error, 1)
	go func() {
		_, err := owned.Receive(testContext(t), make([]evs.Event, 1))
		ended <- err
	}()
	rig.Until(t, "the replica waits", func() bool { return owned.Stats().Waits > waits })
	for _, err := range h.Events(testContext(t)) {
		if !errors.Is(err, evs.ErrServing) {
			t.Fatalf("the error is %v", err)
		}
	}
	h.Close()
	if err := <-ended; !errors.Is(err, evs.ErrClosed) {
		t.Errorf("Events has waited until the replica's call ended with: %v", err)
	}
}
