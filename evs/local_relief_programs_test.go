package evs_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/testkit/bubble"
)

// elsewhere is a group for the messages of a stuck program.
var elsewhere = evs.Group{'x'}

// sendCompressed sends so many bytes to testGroup. They must be compressed so well that they fit into a share.
func sendCompressed(t *testing.T, h *evs.Handle, bytes int) {
	for body := make([]byte, stuckMessage); bytes > 0; bytes -= len(body) {
		must(t, sendBlocking(testContext(t), h, body))
	}
}

// sendUntilError floods elsewhere.
func sendUntilError(ctx context.Context, h *evs.Handle) (err error) {
	for body := make([]byte, stuckMessage); err == nil; {
		err = h.McastGroups(ctx, evs.Agreed, []evs.Group{elsewhere}, body)
	}
	return err
}

// awaitFirstCopy makes a call of h stuck while its backlog fills the reassembly memory. It ends the call as soon as a copy
// has let further messages be delivered, so that no second copy follows. It returns the backlog before the copy.
func awaitFirstCopy(t *testing.T, h *evs.Handle) (before int) {
	time.Sleep(time.Second)
	before = h.UnreadBytes()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	ended := make(chan error)
	go func() { ended <- sendUntilError(ctx, h) }()
	for h.UnreadBytes() == before && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	cancel()
	if err := <-ended; err != context.Canceled {
		t.Fatalf("there is no copy: %v", err)
	}
	return before
}

func TestCopyIsRepeatedUntilTheCallSucceeds(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		h, other := startSmall(t, newSmall(t, evs.CompressS2))
		sendCompressed(t, other, 3*stuckHistory)
		time.Sleep(time.Second)
		for body, bytes := make([]byte, stuckMessage), 0; bytes < 3*stuckShare; bytes += len(body) {
			must(t, h.McastGroups(testContext(t), evs.Agreed, []evs.Group{elsewhere}, body))
		}
	})
}

func TestCopyEndsWhenTheProgramReceives(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ps := newSmall(t, evs.CompressS2)
		for _, p := range ps {
			friend.Of(p).SetLongMessageBytes(stuckMessage / 2)
		}
		friend.Of(ps[0]).DelayCoding(nil, func() { time.Sleep(time.Millisecond) }) // The copy takes time.
		h, other := startSmall(t, ps)
		sendCompressed(t, other, stuckHistory*3/4)
		before := awaitFirstCopy(t, h)
		collect(t, h, 1)
		time.Sleep(time.Second)
		if added := h.UnreadBytes() - before; added > stuckHistory/3 {
			t.Errorf("the copy has added %d bytes to %d, although the program is no longer stuck", added, before)
		}
	})
}

// A member that only floods is no part of a cycle.
func TestCopyForAStuckCallGivesAFloodNoCredit(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		h, other := startSmall(t, newSmall(t, evs.CompressNone))
		var flooded atomic.Int64
		floodFrom(t, other, func(ctx context.Context, h *evs.Handle, body []byte) error {
			flooded.Add(int64(len(body)))
			return sendBlocking(ctx, h, body)
		}, stuckMessage)
		for range 4 {
			sendUntilStuck(t, h, testGroup)
			collect(t, h, 1)
		}
		if bytes := flooded.Load(); bytes > stuckHistory/8+stuckWindow+stuckShare {
			t.Errorf("the flood has sent %d bytes, want the handle's queue, a window, and a share before the first notice", bytes)
		}
	})
}
