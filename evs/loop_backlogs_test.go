package evs

import (
	"testing"

	"stampede/internal/testkit/testenv"
)

// A pass that copied half of a large history would take so long that the other members exclude this processor.
func TestLongBacklogIsCopiedInSteps(t *testing.T) {
	testenv.OnRequest(t)
	const messageBytes, backlogBytes, otherBytes = 256 << 10, 2 * maxCopyStep, 9 << 20
	limits := Limits{HistoryBytes: 64 << 20, ReassemblyBytes: 64 << 20}
	p, pass := aloneByHand(t, Config{ID: 1, Expect: Expected{Count: 1}, StartTogether: true, Limits: limits})
	h, err := p.Handle(HandleOptions{QueueBytes: messageBytes})
	must(t, err)
	must(t, h.Join(t.Context(), testGroup))
	l := h.backend.(*local)
	copiedBytes := func() int {
		l.reading.Lock()
		defer l.reading.Unlock()
		return l.unreadUpTo(l.inLoop.lag.Copied)
	}
	checkedPass := func() {
		before := copiedBytes()
		pass()
		if copied := copiedBytes() - before; copied > maxCopyStep+2*messageBytes {
			t.Fatalf("one pass has copied %d bytes", copied)
		}
	}
	payload := make([]byte, messageBytes)
	send := func(to Group, bytes int) {
		for ; bytes > 0; checkedPass() {
			if h.TryMcastGroups(Agreed, []Group{to}, payload) == nil {
				bytes -= messageBytes
			}
		}
	}
	send(testGroup, backlogBytes)
	send(GroupNamed("other"), otherBytes)
	for range 100 {
		checkedPass()
	}
	if l.holdsDeliveries() {
		t.Errorf("only %d bytes were copied", copiedBytes())
	}
}

// A check whose budget is used up leaves a short backlog to the next one. Its handle must not be blamed for that.
func TestTimeoutEndsOnlyAHandleWhoseQueueIsFull(t *testing.T) {
	testenv.OnRequest(t)
	for queueBytes, wantEnd := range map[int]bool{100: true, 100_000: false} {
		p, pass := aloneByHand(t, Config{ID: 1, Expect: Expected{Count: 1}, StartTogether: true})
		h, err := p.Handle(HandleOptions{QueueBytes: queueBytes})
		must(t, err)
		must(t, h.Join(t.Context(), testGroup))
		must(t, h.TryMcastJoined(Agreed, make([]byte, 1000)))
		l := h.backend.(*local)
		for !l.holdsDeliveries() {
			pass()
		}
		loop := p.turn.loop
		c := backlogCheck{board: loop.reports.board, periodic: true, passed: slowHandleTimeout, handed: loop.handed, released: loop.handed, asked: true, waits: true, here: true}
		if reason := l.checkBacklog(&c, loop.mem); (reason != "") != wantEnd {
			t.Errorf("with a queue of %d bytes, the reason for ErrSlow is %q", queueBytes, reason)
		}
	}
}
