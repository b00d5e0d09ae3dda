package outbox

import (
	"context"
	"iter"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/slowreader"
	"stampede/wire"
)

// Each reader has joined the group that begins with its handle.
var readerA, readerB = slowreader.ID{Processor: 2, Handle: 1}, slowreader.ID{Processor: 2, Handle: 2}

func groupsOf(reader slowreader.ID) iter.Seq[wire.Group] {
	return slices.Values([]wire.Group{{byte(reader.Handle)}})
}

// grant gives the queue a notice that counts all its messages, and leaves it so much credit for a reader. The debt only
// rises, so that the credit comes from the window alone.
func (r *rig) grant(reader slowreader.ID, credit int) {
	const debt = 1 << 20
	r.Owe(r.now, reader, &slowreader.Notice{Window: debt - queueBytes + credit}, slowreader.Debt{Bytes: debt, Through: r.last})
	r.pass(1000)
}

// sendTo sends a message that is too long to pass a gate without credit.
func (h *handle) sendTo(ctx context.Context, reader slowreader.ID, mode Mode) error {
	m := batch.Message{Guarantee: wire.Agreed, Origin: 1, Keys: slices.Collect(groupsOf(reader))}
	_, _, err := h.Send(ctx, &m, [][]byte{make([]byte, 70_000)}, mode)
	return err
}

func TestOnlyMessagesToAFullReaderWait(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.grant(readerA, 0)
		h := r.handle()
		first := begin(func() error { return h.sendTo(t.Context(), readerA, Wait) })
		second := begin(func() error { return r.handle().sendTo(t.Context(), readerA, Wait) })
		begin(func() error { return h.sendTo(t.Context(), readerB, Wait) }).want(t, nil)
		first.wantWaiting(t)
		if got := h.Awaited(); !slices.Equal(got, []slowreader.ID{readerA}) {
			t.Errorf("the sender waits for %v", got)
		}
		r.grant(readerA, 1)
		first.want(t, nil)
		second.wantWaiting(t)
		r.OpenGates()
		r.pass(1000)
		second.want(t, nil)
		r.grant(readerA, 0)
		begin(func() error { return h.sendTo(t.Context(), readerA, Wait) }).want(t, nil)
	})
}

func TestRefusedSenderKeepsAPlaceAtEachReader(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		h := r.handle()
		for _, reader := range []slowreader.ID{readerA, readerB} {
			r.grant(reader, 0)
			if err := h.sendTo(t.Context(), reader, Try); err != batch.ErrFull {
				t.Fatalf("the first try returns %v", err)
			}
			flood := begin(func() error { return r.handle().sendTo(t.Context(), reader, Wait) })
			flood.wantWaiting(t)
		}
		for i, reader := range []slowreader.ID{readerA, readerB} {
			r.grant(reader, 1)
			if err := h.sendTo(t.Context(), reader, Try); err != nil || h.resumed != i+1 {
				t.Errorf("after %d calls of Resume, a try to %v returns %v", h.resumed, reader, err)
			}
		}
	})
}

func TestClosedSenderGivesItsPlaceUp(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.grant(readerA, 0)
		refused, blocked := r.handle(), r.handle()
		if err := refused.sendTo(t.Context(), readerA, Try); err != batch.ErrFull {
			t.Fatalf("the try returns %v", err)
		}
		call := begin(func() error { return blocked.sendTo(t.Context(), readerA, Wait) })
		for _, h := range []*handle{refused, blocked} {
			h.isClosed.Store(true)
			h.Abandon()
		}
		r.pass(0)
		call.want(t, ErrClosed)
		if awaited := r.Awaited(); len(awaited) > 0 || len(r.refusedSenders) > 0 {
			t.Errorf("the queue waits for %v, and remembers %d senders", awaited, len(r.refusedSenders))
		}
	})
}

// A stop goes on while messages move, and reports move for as long as a reader is slow.
func TestReportsAreNoProgressAndDoNotPileUp(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.Report((&slowreader.Report{SendQueue: 1}).Messages())
		if r.MayReport() {
			t.Error("a second report may follow one that has not left")
		}
		r.pass(10)
		if s := r.Stats(); !r.MayReport() || s.Taken != 0 || s.Accepted != 0 {
			t.Errorf("MayReport returns %v, with %+v", r.MayReport(), s)
		}
	})
}
