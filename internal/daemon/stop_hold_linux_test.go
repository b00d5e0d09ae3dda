package daemon

import (
	"context"
	"errors"
	"testing"
	"time"

	"stampede/evs"
)

// Another program's last messages wait for a reader with hold when the stop begins. They must arrive whatever that reader does.
func TestStopBesideAReaderWithHoldLosesNoMessage(t *testing.T) {
	for name, c := range map[string]struct {
		pause  time.Duration
		isSlow bool
	}{
		"pauses": {pause: 2 * finishTimeout},
		"hangs":  {pause: 2 * stuck, isSlow: true},
	} {
		t.Run(name, func(t *testing.T) {
			withPeer(t, func(t *testing.T, r *stopRig) {
				reader, sender := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock}), r.dial(evs.HandleOptions{})
				must(t, sender.Leave(testContext(t), group))
				sent := sendUntilBlocked(sender)
				wait := r.beginStop()
				time.Sleep(c.pause)
				n, err := readToEnd(t, reader, 0)
				wait()
				if errors.Is(err, evs.ErrSlow) != c.isSlow || (n < sent) != c.isSlow {
					t.Errorf("the reader has %d of %d messages, and then: %v", n, sent, err)
				}
				if n, err := <-r.received, sender.Close(); n != sent || err != nil {
					t.Errorf("%d sends have succeeded, %d messages have arrived at the peer, and Close returns %v", sent, n, err)
				}
			})
		})
	}
}

// sendUntilBlocked sends to group until a call has waited for a second, and returns the number of successful ones.
func sendUntilBlocked(h *evs.Handle) (sent int) {
	for payload := make([]byte, backlogSize); ; sent++ {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		err := h.McastGroups(ctx, evs.Agreed, []evs.Group{group}, payload)
		cancel()
		if err != nil {
			return sent
		}
	}
}
