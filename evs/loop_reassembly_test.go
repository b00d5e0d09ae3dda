package evs_test

import (
	"context"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// A few short messages can lie in all blocks of the reassembly memory, although they take only a small part of it.
func TestLongMessagePassesShortOnesThatAReaderStillUses(t *testing.T) {
	const blockBytes, shortBytes, longBytes = 128 << 10, 4000, 70_000
	hasOwnNetwork(t)
	bubble.Run(t, func(t *testing.T) {
		cs := configs(t, 1, multicast)
		cs[0].Limits = evs.Limits{MaxMessageBytes: longBytes, ReassemblyBytes: 2 * blockBytes}
		p := open(t, cs)[0]
		rare := evs.GroupNamed("rare")
		holder, reader := newHandle(t, p, rare), newHandle(t, p, testGroup)
		send := func(to evs.Group, size int) {
			testenv.Must(t, reader.McastGroups(t.Context(), evs.Agreed, []evs.Group{to}, make([]byte, size)))
		}
		for range 6 { // These fill one block and a half.
			send(rare, shortBytes)
			for range 7 {
				send(testGroup, shortBytes)
			}
		}
		time.Sleep(time.Second)
		_, err := holder.Receive(t.Context(), make([]evs.Event, 64))
		testenv.Must(t, err)

		send(testGroup, longBytes)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for e, err := range reader.Events(ctx) {
			testenv.Must(t, err)
			if len(e.Payload) == longBytes {
				return
			}
		}
	})
}
