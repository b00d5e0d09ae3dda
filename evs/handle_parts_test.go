package evs_test

import (
	"bytes"
	"testing"

	"stampede/evs"
)

// TestInParts sends messages of many lengths to handles that get them in parts. At the first processor there is also one
// that does not.
func TestInParts(t *testing.T) {
	withBothHandlesInBubble(t, func(t *testing.T) {
		ps := open(t, configs(t, 2, multicast))
		hs := []*evs.Handle{newHandle(t, ps[0], testGroup)}
		for _, p := range ps {
			h := openAt(t, p, evs.HandleOptions{InParts: true})
			must(t, h.Join(testContext(t), testGroup))
			hs = append(hs, h)
		}
		var sent [][]byte
		for i := range 40 {
			size := []int{4, 1400, 3000, 8000, 100_000}[i%5] + i
			guarantee := []evs.Guarantee{evs.FIFO, evs.Agreed, evs.Safe}[i%3]
			sent = append(sent, numbered(i, size))
			must(t, hs[0].McastJoined(testContext(t), guarantee, sent[i]))
		}
		several := 0
		for _, h := range hs {
			got := map[string]bool{}
			for buf := make([]evs.Event, 7); len(got) < len(sent); {
				n, err := h.Receive(testContext(t), buf)
				must(t, err)
				for _, e := range buf[:n] {
					if e.Kind != evs.Deliver {
						continue
					}
					parts := e.AppendParts(nil)
					if len(parts) > 1 {
						several++
					} else if !bytes.Equal(parts[0], e.Payload) {
						t.Error("Payload is not the only part")
					}
					got[string(bytes.Join(parts, nil))] = true
				}
			}
			for i, m := range sent {
				if !got[string(m)] {
					t.Errorf("message %d, of %d bytes, did not arrive unchanged", i, len(m))
				}
			}
		}
		if several == 0 && !throughDaemon(t) {
			t.Error("no message came in several parts")
		}
	})
}
