package engine_test

import (
	"bytes"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"stampede/evs/engine"
	"stampede/wire"
)

// Two clusters with the same random bytes and inputs are clones, whose hypervisor has no VM generation ID. They have the
// same keys and numbers, so only the system's clock can set their nonces apart.
func TestClonesRepeatNoNonce(t *testing.T) {
	// run returns the datagrams that have the keys of a configuration.
	run := func(later time.Duration) map[string]bool {
		sent := map[string]bool{}
		cryptotest.SetGlobalRandom(t, 1)
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(later)
			w := newWorld(t, 1, 3, engine.Config{Expect: 3, Multicast: true, Key: bytes.Repeat([]byte{7}, 32)})
			w.tap = func(d engine.Datagram) {
				if k := wire.Kind(d.Bytes[1]); k == wire.KindStream || k == wire.KindAck {
					sent[string(d.Bytes[:wire.HeaderBytes])] = true // The end of a header is encrypted.
				}
			}
			w.form().chat(50 * time.Millisecond)
		})
		return sent
	}
	original := run(0)
	for later, repeats := range map[time.Duration]bool{0: true, time.Nanosecond: false} {
		clone := run(later)
		if len(clone) == 0 {
			t.Fatal("the clone has sent nothing")
		}
		for header := range clone {
			if original[header] != repeats {
				t.Fatalf("a clone that runs %v later repeats the ciphertext of %x: %v", later, header, !repeats)
			}
		}
	}
}
