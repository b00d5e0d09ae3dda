package daemon

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
)

// What Try has accepted has left the process. So a stop delivers it, although it takes no more bytes from the program.
func TestStopDeliversAllThatTryHasAccepted(t *testing.T) {
	for _, sizes := range [][]int{{60_000}, {10_000, 10}, {60_000, 1000, 20_000}} {
		t.Run(fmt.Sprint(sizes), func(t *testing.T) {
			withPeer(t, func(t *testing.T, r *stopRig) {
				h := r.dial(evs.HandleOptions{})
				must(t, h.Leave(testContext(t), group))
				r.congest(2 * time.Second)
				sent := 0
				for i := range 300 {
					if h.TryMcastGroups(evs.Agreed, []evs.Group{group}, make([]byte, sizes[i%len(sizes)])) == nil {
						sent++
					}
					time.Sleep(time.Millisecond)
				}
				r.s.stop()
				if n, err := <-r.received, h.Close(); n != sent || sent == 0 || sent == 300 || err != nil {
					t.Errorf("%d sends have succeeded, %d messages have arrived, and Close returns %v", sent, n, err)
				}
			})
		})
	}
}

// A program that drops what is refused can still send messages that are longer than the ring or the socket.
func TestIdleDaemonTakesALongMessageAtTheFirstTry(t *testing.T) {
	withBothTransports(t, func(t *testing.T, r *rig) {
		h := r.dial(evs.HandleOptions{})
		for _, size := range []int{20_000, requestRingBytes - 50, requestRingBytes, h.MaxMessageBytes()} {
			if got, want := friend.Of(h).WouldWait(size), size > 20_000; got != want {
				t.Errorf("for %d bytes, WouldWait is %v", size, got)
			}
			must(t, h.TryMcastJoined(evs.Agreed, make([]byte, size)))
			if got := len(receive(t, h, 1)[0]); got != size {
				t.Errorf("%d of %d bytes have arrived", got, size)
			}
		}
	})
}

// A slow reader sets the pace of a flood, which shares its handle with a goroutine that retries.
func TestTryDoesNotStarveBesideAFlood(t *testing.T) {
	for _, c := range []struct{ flood, try int }{{10_000, 64}, {10_000, 1 << 20}, {1 << 20, 64}, {100_000, 200_000}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			withBothTransports(t, func(t *testing.T, r *rig) {
				h, to := floodBesideASlowReader(t, r, c.flood)
				payload := make([]byte, c.try)
				for range 2 {
					for refusals := 0; h.TryMcastGroups(evs.Agreed, to, payload) != nil; refusals++ {
						if refusals == 1000 {
							t.Fatal("the message is still refused after ten seconds")
						}
						time.Sleep(10 * time.Millisecond)
					}
				}
				must(t, h.McastGroups(testContext(t), evs.Agreed, to, payload))
			})
		})
	}
}

// Work takes no simulated time, so any time that passes in a call is sleep.
func TestShortTryNeverSleepsBesideAFlood(t *testing.T) {
	for _, flood := range []int{1000, 300_000} {
		t.Run(fmt.Sprint(flood), func(t *testing.T) {
			withBothTransports(t, func(t *testing.T, r *rig) {
				h, to := floodBesideASlowReader(t, r, flood)
				for sent, tries := 0, 0; sent < 20; tries++ {
					began := time.Now()
					if h.TryMcastGroups(evs.Agreed, to, make([]byte, 200)) == nil {
						sent++
					}
					if slept := time.Since(began); slept > 0 || tries == 5000 {
						t.Fatalf("try %d has slept for %v of simulated time; %d have succeeded", tries, slept, sent)
					}
					time.Sleep(5 * time.Millisecond)
				}
			})
		})
	}
}

// floodBesideASlowReader returns a handle that floods some groups until the test ends. Their reader takes 10 Mbit/s.
func floodBesideASlowReader(t *testing.T, r *rig, size int) (h *evs.Handle, to []evs.Group) {
	const readerPause = 800 * time.Nanosecond // for each byte
	reader, err := r.p.Handle(evs.HandleOptions{WhenFull: evs.OverflowBlock})
	must(t, err)
	to = []evs.Group{numberedGroup(1)}
	must(t, reader.Join(testContext(t), to...))
	h = r.dial(evs.HandleOptions{})
	ctx, cancel := context.WithCancel(testContext(t))
	var others sync.WaitGroup
	t.Cleanup(others.Wait)
	t.Cleanup(cancel)
	others.Go(func() {
		for e := range reader.Events(ctx) {
			time.Sleep(time.Duration(len(e.Payload)) * readerPause)
		}
	})
	others.Go(func() {
		for payload := make([]byte, size); ctx.Err() == nil; {
			h.McastGroups(ctx, evs.Agreed, to, payload)
		}
	})
	time.Sleep(100 * time.Millisecond)
	return h, to
}
