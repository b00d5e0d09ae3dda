package evs_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/evs"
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

// TestNoSenderIsHeldUpByADaemon is TestNoSenderIsHeldUp with all programs behind a daemon.
func TestNoSenderIsHeldUpByADaemon(t *testing.T) {
	hasOwnNetwork(t)
	for _, seed := range some[uint64](1, 2, 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				ctx := testContext(t)
				p := open(t, []evs.Config{{ID: 1, Limits: evs.Limits{HistoryBytes: holdUpHistory}}})[0]
				open := func(o evs.HandleOptions) (*evs.Handle, error) { return dialDaemon(t, p, o), nil }
				w := newHoldUpWorld(ctx, t, rand.New(rand.NewPCG(seed, 0)), longestHoldUp)
				w.addReaders(receiveWays, open)
				service := w.openReplica(open, []evs.ProcessorID{1})
				sender, err := open(evs.HandleOptions{})
				must(t, err)
				defer sender.Close()
				w.run(sender, func() {
					w.promptly("Replica.Do", func() error { _, err := service.Do(ctx, []byte("x")); return err })
				})
			})
		})
	}
}
