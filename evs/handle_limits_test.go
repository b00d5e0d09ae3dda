package evs_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/hub"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// TestMoreMembersThanExpected: a configuration of more members than memory was
// provided for works, even when all send their longest messages at once.
func TestMoreMembersThanExpected(t *testing.T) {
	testenv.OnRequest(t)
	testenv.Real(t) // the network in memory needs several times the CPU time for this much multicast
	withBothHandles(t, func(t *testing.T) {
		cs := configs(t, 7, multicast)
		for i := range cs {
			cs[i].Expect, cs[i].StartTogether, cs[i].Limits.MaxMessageBytes = evs.Expected{Count: 1}, false, 64<<10
			cs[i].Limits.ReassemblyBytes = evs.LeastReassembly(1, cs[i].Limits.MaxMessageBytes)
		}
		ps := open(t, cs)
		for _, p := range ps {
			rig.Until(t, "all are members", func() bool { return len(p.Configuration().Members) == len(ps) })
		}
		hs := handles(t, ps)
		const each = 40
		var wg sync.WaitGroup
		for _, h := range hs {
			wg.Go(func() {
				for range each {
					err := untilAccepted(func() error { return h.McastJoined(testContext(t), evs.Agreed, make([]byte, 64<<10)) })
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
			wg.Go(func() { collect(t, h, each*len(hs)) })
		}
		wg.Wait()
	})
}

// TestLeavingProcessorReceives: when a processor has said that it leaves, its programs are in no group
// any more, but they receive messages until it has left.
func TestLeavingProcessorReceives(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 2, multicast)
		watching := openAt(t, ps[0], evs.HandleOptions{GroupChanges: true})
		must(t, watching.Join(testContext(t), testGroup))
		nextChange(t, watching)
		must(t, ps[0].AnnounceEnd(testContext(t)))
		for nextChange(t, watching).Reason != evs.ProcessorLeft {
		}
		must(t, hs[1].McastJoined(testContext(t), evs.Agreed, []byte("last")))
		if m := collect(t, watching, 1); m[0].payload != "last" {
			t.Errorf("%+v", m)
		}
	})
}

// TestPoll: the descriptor of a handle is readable while there are events.
func TestPoll(t *testing.T) {
	testenv.Real(t)
	withBothHandles(t, func(t *testing.T) {
		_, hs := cluster(t, 2, multicast)
		raw, err := hs[1].SyscallConn()
		if errors.Is(err, errors.ErrUnsupported) {
			t.Skip("no descriptor on this system")
		}
		must(t, err)
		buf := make([]evs.Event, 8)
		drain := func() (n int) {
			for {
				k, err := hs[1].TryReceive(buf)
				must(t, err)
				if k == 0 {
					return n
				}
				n += k
			}
		}
		// A daemon may send the first event, the configuration, after it has answered Join.
		if n, err := hs[1].Receive(testContext(t), buf[:1]); err != nil || buf[0].Kind != evs.Regular {
			t.Fatalf("%d events, first %+v, %v", n, buf[0], err)
		}
		if n := drain(); n != 0 {
			t.Errorf("%d events after the configuration", n)
		}
		if readable(t, raw, 0) {
			t.Error("readable without events")
		}
		must(t, hs[0].McastJoined(testContext(t), evs.Agreed, []byte("x")))
		if !readable(t, raw, 60_000) {
			t.Error("not readable with an event")
		}
		if n := drain(); n != 1 {
			t.Errorf("%d events", n)
		}
		if readable(t, raw, 0) {
			t.Error("still readable")
		}

		// The descriptor of a closed handle is readable, even if a TryReceive that found no
		// event ends after Close.
		hs[1].Close()
		hs[1].EndTryReceive()
		if !readable(t, raw, 0) {
			t.Error("not readable after Close")
		}
	})
}

// TestTooLargeAnnouncesNothing: a message that is refused leaves no trace.
func TestTooLargeAnnouncesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ps, hs := cluster(t, 2, multicast)
		message := make([]byte, evs.DefaultMaxMessage+1)
		for i := range 2000 {
			to := []evs.Group{{byte(i), byte(i >> 8)}}
			if err := hs[0].McastGroups(testContext(t), evs.Agreed, to, message); !errors.Is(err, evs.ErrTooLarge) {
				t.Fatal(err)
			}
		}
		if n := ps[0].GroupSets(); n != 0 {
			t.Errorf("%d group sets were named", n)
		}
	})
}

// TestUnreceivedReleases: who lends and never receives is refused in the end.
func TestUnreceivedReleases(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := testContext(t)
		_, hs := cluster(t, 1, multicast)
		var err error
		for n := 0; err == nil && n <= evs.MaxReleased; n++ {
			_, err = hs[0].McastZeroCopy(ctx, evs.Agreed, []evs.Group{{5}}, [][]byte{{1}})
		}
		if !errors.Is(err, evs.ErrWouldBlock) {
			t.Errorf("after %d loans: %v", evs.MaxReleased, err)
		}
	})
}

// TestBlockedLogger: a processor works while its Logger does not return.
func TestBlockedLogger(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		cs := configs(t, 3, multicast)
		b := blockedLog{slog.NewTextHandler(io.Discard, nil), make(chan struct{})}
		cs[0].Logger = slog.New(b)
		ps := open(t, cs)
		defer close(b.release)
		for range 2000 { // more than are kept
			ps[0].Log("nobody reads this")
		}
		if ps[0].LostLogs() == 0 {
			t.Error("no record was dropped")
		}
		if err := ps[2].Leave(testContext(t)); err != nil { // a change, which the loop of ps[0] logs
			t.Error(err)
		}
		exchange(t, handles(t, ps[:2]), 100, 100)
	})
}

// blockedLog is a log that is not written before release is closed.
type blockedLog struct {
	slog.Handler
	release chan struct{}
}

func (b blockedLog) Handle(context.Context, slog.Record) error {
	<-b.release
	return nil
}

// TestCloseWhileCopying: Events does not return a message whose memory may have changed while it was copied.
func TestCloseWhileCopying(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		p := open(t, configs(t, 1, multicast))[0]
		h := newHandle(t, p, testGroup)
		must(t, h.McastJoined(testContext(t), evs.Agreed, []byte("a message")))
		must(t, h.Flush(testContext(t))) // The message then waits behind the first event.
		for e, err := range evs.CloseWhenReceiving(h).Events(testContext(t)) {
			if e.Kind == evs.Deliver {
				t.Errorf("got %q from a closed handle", e.Payload)
			}
			if err != nil && !errors.Is(err, evs.ErrClosed) {
				t.Error(err)
			}
		}
	})
}

// TestDefaultLog: a program that sets no Logger learns of problems, and of nothing else.
func TestDefaultLog(t *testing.T) {
	hasOwnNetwork(t)
	before := slog.Default()
	defer slog.SetDefault(before)
	group := netip.MustParseAddrPort("239.192.7.1:5500")
	for name, c := range map[string]struct {
		config evs.Config
		want   string // in the only line of the log; "" = nothing is logged
	}{
		"two are missing": {evs.Config{Expect: evs.Expected{Count: 3}, Multicast: group}, "WARN processors are missing status=1 of 3 members advice=start 2 more processors; without a key, "},
		"silence":         {evs.Config{Expect: evs.Expected{Count: 3}, Multicast: group, Logger: slog.New(slog.DiscardHandler)}, ""},
		"alone":           {evs.Config{}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log logLines
			c.config.ID, c.config.Network = 1, new(hub.Hub).Open(netip.MustParseAddrPort("127.0.0.1:1"), nil)
			p, err := evs.New(c.config)
			must(t, err)
			slog.SetDefault(slog.New(&log)) // some programs do this late
			must(t, p.Start(t.Context()))
			time.Sleep(time.Minute)
			must(t, p.Close())
			if lines := log.with(""); len(lines) > 1 || !strings.Contains(strings.Join(lines, ""), c.want) || c.want == "" && len(lines) > 0 {
				t.Errorf("%s: %q, want %q", name, lines, c.want)
			}
		})
	}
}
