//go:build !exported

package evs_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/proof/hub"
)

func init() {
	receiveWays = append(receiveWays, receiveWay{name: "SyscallConn", receive: spinWith(receiveIfReadable)})
}

// receiveIfReadable calls TryReceive only if the handle's descriptor is readable, as a program with an loop does.
// It does not wait in poll, because the clock of evstest would stand still.
func receiveIfReadable(h *evs.Handle, buf []evs.Event) (int, error) {
	conn, err := h.SyscallConn()
	if err != nil {
		return 0, err
	}
	ready := 0
	err = conn.Control(func(fd uintptr) { ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) })
	if ready <= 0 {
		return 0, err
	}
	return h.TryReceive(buf)
}

// TestNoSenderIsHeldUpByADaemon is TestNoSenderIsHeldUp with all programs behind a daemon. Sockets need real time, so it checks no
// bound. A sender that is held up waits for ever here: the daemon's handles have OverflowBlock.
func TestNoSenderIsHeldUpByADaemon(t *testing.T) {
	for _, seed := range some[uint64](1, 2, 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			ctx := testContext(t)
			address := netip.MustParseAddrPort("10.0.0.1:5500")
			p, err := evs.New(evs.Config{
				ID: 1, Insecure: true, Bind: address, Peers: []netip.AddrPort{address}, Network: new(hub.Hub).Open(address, nil),
				Limits: evs.Limits{HistoryBytes: holdUpHistory},
			})
			must(t, err)
			must(t, p.Start(ctx))
			socket := filepath.Join(t.TempDir(), "s")
			l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
			must(t, err)
			server := daemon.NewServer(p, daemon.ServerOptions{})
			go server.Serve(l)
			t.Cleanup(func() { server.Close(); p.Close() })

			open := func(o evs.HandleOptions) (*evs.Handle, error) { return evs.Dial(ctx, socket, o) }
			w := newHoldUpWorld(ctx, t, rand.New(rand.NewPCG(seed, 0)), 0)
			w.addReaders(receiveWays, open)
			service := w.openReplica(open, []evs.ProcessorID{1})
			sender, err := open(evs.HandleOptions{})
			must(t, err)
			defer sender.Close()
			w.run(sender, func() {
				w.promptly("Replica.Do", func() error { _, err := service.Do(ctx, []byte("x")); return err })
			})
		})
	}
}
