package daemon

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// TestExpectedClients: the daemon waits until all listed programs are connected at the same time.
func TestExpectedClients(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		there := r.s.expectClients([]string{"ledger", "web", "ledger"})
		joins := func(name string) *evs.Handle { return r.dial(evs.HandleOptions{Name: name}) }
		missing := func(when string) {
			t.Helper()
			select {
			case <-there:
				t.Fatalf("nobody is missed any more %s", when)
			default:
			}
		}
		joins("stampede")
		joins("ledger")
		second := joins("ledger")
		missing("before there is a web")
		second.Close()
		eventually(t, "the end of a ledger", func() bool { return r.s.Clients() == 2 })
		joins("web")
		joins("web")
		missing("with one ledger")
		if advice := r.s.status().Advice; !strings.HasSuffix(advice, "Missing: ledger") {
			t.Errorf("the advice is %q", advice)
		}
		idle, err := evs.Dial(testContext(t), r.socket, evs.HandleOptions{Name: "ledger"})
		must(t, err)
		defer idle.Close()
		missing("with a ledger that has joined nothing")
		must(t, idle.Join(testContext(t), group))
		<-there
		if advice := r.s.status().Advice; strings.Contains(advice, "Missing") {
			t.Errorf("the advice is still %q", advice)
		}
		joins("ledger").Close() // makes no difference any more
	})
}

// TestFirstClientsWhoCannotCome: a daemon whose socket fails does not wait for clients.
func TestFirstClientsWhoCannotCome(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		l := testenv.ListenUnix(t, filepath.Join(t.TempDir(), "s"))
		l.Close()
		o := Options{Listener: l, FirstClients: []string{"a"},
			Config: testConfig(t)}
		if err := Run(testContext(t), o); err == nil || !strings.Contains(err.Error(), "accept") {
			t.Error(err)
		}
	})
}

// TestFirstClients: the programs that a daemon waits for receive the first configuration.
func TestFirstClients(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(testContext(t))
		o := Options{Socket: filepath.Join(t.TempDir(), "s"), Mode: 0o600, UID: -1, GID: -1, FirstClients: []string{"a", "b"},
			Config: testConfig(t)}
		ended := make(chan error, 1)
		go func() { ended <- Run(ctx, o) }()
		defer func() {
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait() // until the daemon listens
		r := &rig{t: t, socket: o.Socket}
		r.dial(evs.HandleOptions{Name: "stampede"})
		control, err := DialControl(ctx, o.Socket, "test")
		must(t, err)
		defer control.Close()
		var all []*evs.Handle
		for _, name := range o.FirstClients {
			var c Configuration
			if err := control.Query(ctx, "members", &c); err != nil || len(c.Members) > 0 {
				t.Errorf("before %s is there: %+v, %v", name, c, err)
			}
			all = append(all, r.dial(evs.HandleOptions{Name: name}))
		}
		for _, h := range all {
			events := make([]evs.Event, 1)
			if _, err := h.Receive(ctx, events); err != nil {
				t.Fatal(err)
			}
			if c := events[0].Config; events[0].Kind != evs.Regular || c.From != (evs.ConfigID{}) || len(c.Joined) != 1 {
				t.Errorf("the first event is %v %+v", events[0].Kind, c)
			}
		}
	})
}

// TestWaitForProcessors: while a daemon waits for other processors, it answers queries, and
// programs wait for their handles.
func TestWaitForProcessors(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(testContext(t))
		config := func(id evs.ProcessorID, peer netip.AddrPort) evs.Config {
			c := testConfig(t)
			c.ID, c.Expect.Count, c.StartTogether, c.Peers = id, 2, true, []netip.AddrPort{peer}
			return c
		}
		other, err := evs.New(config(2, testenv.FreePorts(t, "127.0.0.1", 1)[0]))
		must(t, err)
		defer other.Close()
		o := Options{Socket: filepath.Join(t.TempDir(), "s"), Mode: 0o600, UID: -1, GID: -1,
			Config: config(1, other.Info().Local)}
		ended := make(chan error, 1)
		go func() { ended <- Run(ctx, o) }()
		defer func() {
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait() // until the daemon listens
		control, err := DialControl(ctx, o.Socket, "test")
		must(t, err)
		defer control.Close()
		eventually(t, "the missing processor", func() bool {
			var s Status
			must(t, control.Query(ctx, "status", &s))
			return s.Expected == 2 && s.Present == 1 && len(s.Configuration.Members) == 0
		})
		connections := func() int {
			var s Stats
			must(t, control.Query(ctx, "stats", &s))
			return int(s.Server["connected"] - s.Server["ended"])
		}
		impatient, giveUp := context.WithCancel(ctx)
		gone, accepted := make(chan error, 1), make(chan error, 1)
		dial := func(ctx context.Context, result chan<- error) {
			h, err := evs.Dial(ctx, o.Socket, evs.HandleOptions{})
			if err == nil {
				defer h.Close()
				err = h.Join(ctx, group)
			}
			result <- err
		}
		go dial(impatient, gone)
		go dial(ctx, accepted)
		eventually(t, "two programs", func() bool { return connections() == 3 })
		giveUp()
		if err := <-gone; !errors.Is(err, context.Canceled) {
			t.Errorf("the program that gave up: %v", err)
		}
		eventually(t, "the end of one program", func() bool { return connections() == 2 })
		select {
		case err := <-accepted:
			t.Errorf("the other program did not wait: %v", err)
		default:
		}
		must(t, other.Start(ctx))
		if err := <-accepted; err != nil {
			t.Errorf("the program that waited: %v", err)
		}
	})
}
