package evs_test

import (
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The sender's own handle receives nothing, and its backlog must not hold up Close.
func TestCloseSendsTheAcceptedMessages(t *testing.T) {
	for size, most := range map[int]int{0: 1, 100: 3000, 1 << 20: 100} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			ps := startSimulated(t, c, 3, evs.Limits{})
			sender, receiver := newHandle(t, ps[1], testGroup), newHandle(t, ps[2], testGroup)
			time.Sleep(time.Second)
			received := make(chan int)
			go func() { received <- countUntilChange(t, receiver) }()
			messages := 0
			for messages < most && sender.McastJoined(t.Context(), evs.Agreed, make([]byte, size)) == nil {
				messages++
			}
			began := time.Now()
			must(t, ps[1].Close())
			if took := time.Since(began); took > 200*time.Millisecond {
				t.Errorf("Close took %v of simulated time for %d messages of %d bytes", took, messages, size)
			}
			if n := <-received; n != messages || n == 0 {
				t.Errorf("%d of %d messages of %d bytes have arrived", n, messages, size)
			}
		})
	}
}

// countUntilChange returns the number of messages that h receives before its configuration shrinks to two members.
func countUntilChange(t *testing.T, h *evs.Handle) (n int) {
	for e, err := range h.Events(t.Context()) {
		if err != nil || e.Kind == evs.Regular && len(e.Config.Members) == 2 {
			break
		}
		if e.Kind == evs.Deliver {
			n++
		}
	}
	return n
}

func TestCloseReportsWhatItCouldNotSend(t *testing.T) {
	for name, k := range map[string]struct {
		fault    func(c *evstest.Cluster)
		messages int
		want     error
	}{
		"cut off":            {fault: func(c *evstest.Cluster) { c.Partition(2, 3) }, messages: 10, want: evs.ErrUnconfirmed},
		"cut off, but idle":  {fault: func(c *evstest.Cluster) { c.Partition(2, 3) }},
		"in the majority":    {fault: func(c *evstest.Cluster) { c.Partition(3) }, messages: 10},
		"fails in the wait":  {fault: crashAfter(10 * time.Millisecond), messages: 10, want: evs.ErrUnconfirmed},
		"has failed earlier": {fault: crashAfter(time.Millisecond), messages: 10, want: evs.ErrUnconfirmed},
	} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			p := startSimulated(t, c, 3, evs.Limits{})[0]
			h := newHandle(t, p, testGroup)
			must(t, h.McastJoined(t.Context(), evs.Safe, []byte("confirmed")))
			collect(t, h, 1)
			k.fault(c)
			for range k.messages {
				must(t, h.McastJoined(t.Context(), evs.Agreed, []byte("last")))
			}
			time.Sleep(5 * time.Millisecond)
			began := time.Now()
			if err := p.Close(); err != k.want || time.Since(began) > 2100*time.Millisecond {
				t.Errorf("%s: %v after %v of simulated time, want %v", name, err, time.Since(began), k.want)
			}
			must(t, p.Close())
		})
	}
}

// crashAfter returns a fault that cuts processor 1 off at once, and crashes it later.
func crashAfter(delay time.Duration) func(*evstest.Cluster) {
	return func(c *evstest.Cluster) {
		c.Partition(2, 3)
		time.AfterFunc(delay, func() { c.Crash(1) })
	}
}

func TestCloseBeforeStartReportsTheAcceptedMessages(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p, err := evs.New(c.Config(1))
		must(t, err)
		must(t, newHandle(t, p, testGroup).McastJoined(t.Context(), evs.Agreed, []byte("early")))
		if err := p.Close(); err != evs.ErrUnconfirmed {
			t.Errorf("Close returns %v", err)
		}
	})
}

func TestCloseInServeReportsTheUnsentMessage(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p := startSimulated(t, c, 2, evs.Limits{})[0]
		h := newHandle(t, p, testGroup)
		var closed error
		h.Serve(t.Context(), func([]evs.Event) error {
			closed = errors.Join(h.TryMcastJoined(evs.Agreed, []byte("last")), p.Close())
			return io.EOF
		})
		if !errors.Is(closed, evs.ErrUnconfirmed) {
			t.Errorf("Close returns %v", closed)
		}
	})
}

// A common end: a goroutine calls Leave after a signal, that makes a send fail, and main returns through a deferred Close.
func TestCloseLetsLeaveFinish(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			ps := startSimulated(t, c, 3, evs.Limits{})
			sender, receiver := newHandle(t, ps[0], testGroup), newHandle(t, ps[2], testGroup)
			time.Sleep(time.Second)
			received := make(chan int, 1)
			go func() { received <- countUntilChange(t, receiver) }()
			if cutOff {
				c.Partition(2, 3)
			}
			const messages = 3000
			for range messages {
				must(t, sender.McastJoined(t.Context(), evs.Agreed, make([]byte, 100)))
			}
			left := make(chan error, 1)
			go func() { left <- ps[0].Leave(t.Context()) }()
			synctest.Wait()
			closed := ps[0].Close()
			err, n := <-left, <-received
			if cutOff && (closed != evs.ErrUnconfirmed || err == nil) || !cutOff && (closed != nil || err != nil || n != messages) {
				t.Errorf("cut off: %v. Leave returns %v, Close %v, and %d of %d messages have arrived", cutOff, err, closed, n, messages)
			}
		})
	}
}

func TestCloseInServeReportsWhatLeaveHasNotSent(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		p := startSimulated(t, c, 2, evs.Limits{})[0]
		h := newHandle(t, p, testGroup)
		var closed error
		h.Serve(t.Context(), func([]evs.Event) error {
			must(t, h.TryMcastJoined(evs.Agreed, []byte("last")))
			go p.Leave(t.Context())
			synctest.Wait()
			closed = p.Close()
			return io.EOF
		})
		if closed != evs.ErrUnconfirmed {
			t.Errorf("Close returns %v", closed)
		}
	})
}

// The consumers have sent nothing, and close as soon as they have the last message.
func TestProcessorsThatFinishTogetherAreConfirmed(t *testing.T) {
	const messages = 200
	for _, members := range []int{2, 3, 10} {
		for _, producer := range []int{0, members - 1} {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				ps := startSimulated(t, c, members, evs.Limits{})
				hs := handles(t, ps)
				time.Sleep(time.Second)
				var all sync.WaitGroup
				for i, h := range hs {
					all.Go(func() {
						for k := 0; i == producer && k < messages; k++ {
							must(t, h.McastJoined(t.Context(), evs.Agreed, []byte("work")))
							time.Sleep(time.Millisecond)
						}
						collect(t, h, messages)
						if err := ps[i].Close(); err != nil {
							t.Errorf("processor %d of %d: %v", i+1, members, err)
						}
					})
				}
				all.Wait()
			})
		}
	}
}

func TestOthersGoOnAtOnceAfterCloseAndSeeAFailure(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startSimulated(t, c, 2, evs.Limits{})
		closed, watcher := newHandle(t, ps[0], testGroup), openAt(t, ps[1], evs.HandleOptions{GroupChanges: true})
		must(t, watcher.Join(t.Context(), testGroup))
		must(t, watcher.McastJoined(t.Context(), evs.Safe, []byte("unread")))
		collect(t, watcher, 1)
		began := time.Now()
		must(t, ps[0].Close())
		if _, err := closed.Receive(t.Context(), make([]evs.Event, 1)); !errors.Is(err, evs.ErrClosed) {
			t.Errorf("a handle of the closed processor returns %v", err)
		}
		for e, err := range watcher.Events(t.Context()) {
			must(t, err)
			if e.Kind != evs.GroupChanged || len(e.GroupChange.Left) == 0 {
				continue
			}
			if took := time.Since(began); e.GroupChange.Reason != evs.ProcessorFailed || took >= ps[1].Config().FailureTimeout/2 {
				t.Errorf("the reason %v comes after %v", e.GroupChange.Reason, took)
			}
			break
		}
	})
}
