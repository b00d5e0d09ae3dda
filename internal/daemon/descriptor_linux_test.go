package daemon

import (
	"errors"
	"fmt"
	"testing"

	"stampede/evs"
)

// A Go program waits for the descriptor of a handle with RawConn.Read, and receives in the function that this calls.
func TestTryReceiveWorksWithinRawConnRead(t *testing.T) {
	r := newRig(t, ServerOptions{})
	sender := r.embeddedHandle()
	for name, open := range map[string]func() *evs.Handle{
		"embedded": r.embeddedHandle,
		"rings":    func() *evs.Handle { return r.dial(evs.HandleOptions{}) },
		"socket":   func() *evs.Handle { return r.dial(evs.HandleOptions{SocketOnly: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			h, to := open(), []evs.Group{evs.GroupNamed(name)}
			must(t, h.Join(testContext(t), to...))
			for k := range 20 {
				want := fmt.Sprint(k)
				got, err := receiveWithinRead(t, h, func() error { return sender.McastGroups(t.Context(), evs.Agreed, to, []byte(want)) })
				if got != want || err != nil {
					t.Fatalf("got %q and %v, want %q", got, err, want)
				}
			}
			if _, err := receiveWithinRead(t, h, h.Close); !errors.Is(err, evs.ErrClosed) {
				t.Errorf("after Close: %v", err)
			}
		})
	}
}

// receiveWithinRead returns the next message, or the error of TryReceive. It runs cause when it has found no more events,
// so that RawConn.Read has to wait.
func receiveWithinRead(t *testing.T, h *evs.Handle, cause func() error) (payload string, err error) {
	raw, err := h.SyscallConn()
	must(t, err)
	idle, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		buf := make([]evs.Event, 1)
		ended <- raw.Read(func(uintptr) (done bool) {
			for {
				var n int
				n, err = h.TryReceive(buf)
				switch {
				case err != nil:
					return true
				case n == 0:
					select {
					case idle <- struct{}{}:
					default:
					}
					return false
				case buf[0].Kind == evs.Deliver:
					payload = string(buf[0].Payload)
					return true
				}
			}
		})
	}()
	for ctx, waiting := testContext(t), idle; ; waiting = nil {
		select {
		case <-waiting:
			must(t, cause())
		case readErr := <-ended:
			must(t, readErr)
			return payload, err
		case <-ctx.Done():
			t.Fatal("RawConn.Read does not return")
		}
	}
}
