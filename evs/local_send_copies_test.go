package evs_test

import (
	"bytes"
	"slices"
	"strconv"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/testkit/bubble"
)

// nextOfKind returns the next event of a kind, in the processor's memory.
func nextOfKind(t *testing.T, h *evs.Handle, kind evs.Kind) *evs.Event {
	t.Helper()
	for events := make([]evs.Event, 1); ; {
		_, err := h.Receive(testContext(t), events)
		must(t, err)
		if events[0].Kind == kind {
			return &events[0]
		}
	}
}

func wantMessage(t *testing.T, e *evs.Event, want []byte) {
	t.Helper()
	if !bytes.Equal(bytes.Join(e.AppendParts(nil), nil), want) || !slices.Equal(e.Groups(), []evs.Group{testGroup}) {
		t.Fatalf("the message of %d bytes, or its groups, have changed", len(want))
	}
}

func lendToGroup(t *testing.T, h *evs.Handle, g evs.Guarantee, message []byte) {
	t.Helper()
	_, err := h.McastZeroCopy(testContext(t), g, []evs.Group{testGroup}, [][]byte{message})
	must(t, err)
}

func TestOwnMessagesAreNotCopied(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ps := open(t, configs(t, 2, multicast))
		h := openAt(t, ps[1], evs.HandleOptions{InParts: true})
		must(t, h.Join(testContext(t), testGroup))
		whole := newHandle(t, ps[1], testGroup) // makes the processor copy, up to the first message without it
		for i := range 7 {
			if i == 6 {
				whole.Close()
			}
			message := numbered(i, 128<<10)
			must(t, h.McastJoined(testContext(t), evs.Agreed, message))
			wantMessage(t, nextOfKind(t, h, evs.Deliver), message)
		}
		for _, size := range []int{1 << 20, 128 << 10} { // the first has inline groups
			for _, g := range []evs.Guarantee{evs.Unordered, evs.FIFO, evs.Agreed, evs.Safe} {
				message := numbered(int(g), size)
				lendToGroup(t, h, g, message)
				e := nextOfKind(t, h, evs.Deliver)
				wantMessage(t, e, message)
				at, copied := 0, 0
				for _, part := range e.AppendParts(nil) {
					if &part[0] != &message[at] {
						copied += len(part)
					}
					at += len(part)
				}
				if copied > 1024 { // short pieces at both ends
					t.Errorf("%v: %d of %d lent bytes were copied", g, copied, size)
				}
				nextOfKind(t, h, evs.Released)

				must(t, h.McastJoined(testContext(t), g, message))
				e = nextOfKind(t, h, evs.Deliver)
				wantMessage(t, e, message)
				if e.Payload != nil {
					t.Errorf("%v: a message of %d bytes was copied out of the send queue", g, size)
				}
			}
		}
	})
}

// One handle is reading the first message, and has the second in its queue, while the sender reuses all memory.
func TestOwnMessagesOutlastTheirMemory(t *testing.T) {
	for _, lent := range []bool{false, true} {
		bubble.Run(t, func(t *testing.T) {
			p := open(t, configs(t, 1, multicast))[0]
			sender, slow := newHandle(t, p), openAt(t, p, evs.HandleOptions{InParts: true, WhenFull: evs.OverflowDisconnect})
			must(t, slow.Join(testContext(t), testGroup))
			const size = 600_000
			send := func(message []byte) []byte {
				if lent {
					lendToGroup(t, sender, evs.Agreed, message)
				} else {
					must(t, sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{testGroup}, message))
				}
				return message
			}
			first := send(numbered(1, size))
			reading := nextOfKind(t, slow, evs.Deliver)
			second := send(numbered(2, size))
			for _, memory := range [][]byte{first, second} {
				if lent {
					nextOfKind(t, sender, evs.Released)
				}
				clear(memory)
			}
			for range 4 {
				time.Sleep(2 * time.Second)
				must(t, sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{evs.GroupNamed("other")}, first))
			}
			wantMessage(t, reading, numbered(1, size))
			wantMessage(t, nextOfKind(t, slow, evs.Deliver), numbered(2, size))
		})
	}
}

func TestHandleThatJoinsDuringAMessageGetsAllOfIt(t *testing.T) {
	for _, size := range []int{1 << 20, 64 << 20} {
		for _, crash := range []bool{false, true} {
			if size > 1<<20 && (!crash || testing.Short() || raceEnabled || strconv.IntSize == 32) {
				continue
			}
			bubble.Run(t, func(t *testing.T) {
				cs := configs(t, 2, multicast)
				for i := range cs {
					cs[i].Limits.MaxMessageBytes = size
				}
				port := bubble.Port(t, cs[1].Bind)
				cs[1].Network = port
				ps := open(t, cs)
				sender, message := newHandle(t, ps[0]), numbered(1, size)
				port.Pause(10 * time.Millisecond) // so that the sender stops after its first window
				lendToGroup(t, sender, evs.Agreed, message)
				time.Sleep(5 * time.Millisecond)
				late := newHandle(t, ps[0], testGroup)
				if crash {
					friend.Of(ps[1]).Abort()
				}
				wantMessage(t, nextOfKind(t, late, evs.Deliver), message)
				late.Close()
				nextOfKind(t, sender, evs.Released)
			})
		}
	}
}
