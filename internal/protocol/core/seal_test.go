package core_test

import (
	"bytes"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// Sealed processors form a configuration and deliver messages. What they send cannot be read
// without the key.
func TestSealed(t *testing.T) {
	hosts := newHosts(t, true)
	secret := []byte("a secret of sixty-four bytes, which no datagram may show plainly")
	settled := func(h *benchHost) bool { return h.Ordered() == 100 && h.Session().AllStable() && h.released > 0 }
	for now := int64(1); !settled(hosts[0]) || !settled(hosts[1]) || !settled(hosts[2]); now += 100_000 {
		if now > 20e9 {
			t.Fatal("no progress")
		}
		for _, h := range hosts {
			if h.Session() != nil && len(h.Session().Members()) == 3 && h.accepted < 100 {
				h.accepted++
				if _, err := h.queue.Append(&batch.Message{Guarantee: wire.Safe, Keys: []wire.Group{{1}}}, [][]byte{secret}); err != nil {
					t.Fatal(err)
				}
			}
			h.pass(now)
			for i := range h.out.Trains {
				for _, part := range h.out.Iov(&h.out.Trains[i]) {
					if bytes.Contains(part, secret[:16]) {
						t.Fatal("a datagram contains the secret")
					}
				}
			}
			for _, other := range hosts {
				if other != h {
					other.receive(now, h.out)
				}
			}
		}
	}
	// Somebody records an acknowledgement and repeats it.
	var recorded []byte
	for now := int64(21e9); recorded == nil; now += 1_000_000 {
		hosts[0].pass(now)
		for i := range hosts[0].out.Trains {
			if b := hosts[0].out.Iov(&hosts[0].out.Trains[i])[0]; wire.Kind(b[1]) == wire.KindAck {
				recorded = bytes.Clone(b)
			}
		}
	}
	h := hosts[1]
	h.Problems()
	const replays = 300
	for range replays {
		h.Receive(22e9, []batch.Received{{Bytes: bytes.Clone(recorded)}})
	}
	if p := h.Problems(); h.Stats.Verdicts[wire.Replayed] != replays-1 || len(p) != 1 || !strings.Contains(p[0].What, "arrived twice") {
		t.Errorf("%v %v", h.Stats.Verdicts, p)
	}
	h.Stats.Verdicts[wire.Replayed] = 0
	for _, h := range hosts {
		if v := h.Stats.Verdicts; v[wire.BadSeal]+v[wire.NoKey]+v[wire.NotSealed]+v[wire.Replayed] > 0 {
			t.Errorf("refused: %v", v)
		}
	}
}
