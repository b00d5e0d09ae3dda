// Package bubble runs processors, daemons and their clients in the simulated time of testing/synctest.
//
// Processors use a network in memory. Unix sockets stay real, with their descriptors, credentials and buffer limits,
// and only the waiting for them is replaced. Both ends of a socket must be in the bubble.
//
// Simulated time passes only while all goroutines are blocked, and a goroutine that spins or waits for a mutex does
// not count as blocked. A test with unix sockets must not be parallel: a process that another test starts keeps all
// descriptors open for a moment, during which any amount of simulated time can pass.
//
// The functions other than Run and Port also serve tests in real time, so that both kinds share their helpers.
package bubble

import (
	"context"
	"net"
	"net/netip"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/hub"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/testenv"
)

const (
	maxTime  = 10 * time.Minute      // ends a test that hangs while its processors keep the clock going
	reaction = 20 * time.Microsecond // from an event to the next pass of a processor's loop
)

// host is what the goroutines of one bubble share.
type host struct {
	hub    hub.Hub
	ports  atomic.Uint32 // number of UDP ports that Port has chosen
	poller *poller
}

// hosts has the *host of each *testing.T that is in Run.
var hosts sync.Map

func hostOf(t testing.TB) *host {
	v, _ := hosts.Load(t)
	h, _ := v.(*host)
	return h
}

// Run runs a test in simulated time. The test fails if it leaves a goroutine behind. Call t.Run and t.Skip outside.
func Run(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{poller: startPoller()}
		hosts.Store(t, h)
		limit := time.AfterFunc(maxTime, func() {
			debug.SetTraceback("all")
			panic(t.Name() + " has not ended within " + maxTime.String() + " of simulated time")
		})
		t.Cleanup(func() {
			time.Sleep(time.Second) // for goroutines to notice what the other cleanups have closed
			h.poller.stop()
			limit.Stop()
			hosts.Delete(t)
		})
		test(t)
	})
}

// Inside reports whether t was made by Run.
func Inside(t testing.TB) bool { return hostOf(t) != nil }

// Port returns the evs.Network for a processor at an address. If that has no port number, Port chooses an address.
func Port(t testing.TB, address netip.AddrPort) *hub.Port {
	h := hostOf(t)
	if address.Port() == 0 {
		address = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(40_000+h.ports.Add(1)))
	}
	time.Sleep(time.Microsecond) // a processor's incarnation is the time of its start
	return h.hub.Open(address, func() time.Duration { return reaction })
}

// Context is testenv.Context for evs.Dial, daemon.DialControl and daemon.Run: their sockets wait in the time of t.
func Context(t testing.TB) context.Context {
	ctx := testenv.Context(t)
	if h := hostOf(t); h != nil {
		return ipcio.WithWrapper(ctx, h.poller)
	}
	return ctx
}

// Listen listens on a unix socket until the test ends.
func Listen(t testing.TB, path string) ipcio.Listener {
	t.Helper()
	s, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	testenv.Must(t, err)
	l := ipcio.WrapListener(Context(t), s)
	t.Cleanup(func() { l.Close() })
	return l
}
