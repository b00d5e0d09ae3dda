package evs

import "testing"

// A pass that copied half of a large history would take so long that the other members exclude this processor.
func TestLongBacklogIsCopiedInSteps(t *testing.T) {
	const messageBytes, backlogBytes, otherBytes = 256 << 10, 2 * maxCopyStep, 9 << 20
	limits := Limits{HistoryBytes: 64 << 20, ReassemblyBytes: 64 << 20}
	p, pass := aloneByHand(t, Config{ID: 1, Expect: Expected{Count: 1}, StartTogether: true, Limits: limits})
	h, err := p.Handle(HandleOptions{QueueBytes: messageBytes})
	must(t, err)
	must(t, h.Join(t.Context(), testGroup))
	l := h.backend.(*local)
	checkedPass := func() {
		before := l.inLoop.ledger.Bytes()
		pass()
		if copied := l.inLoop.ledger.Bytes() - before; copied > maxCopyStep+2*messageBytes {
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
	if l.holdsMemory() {
		t.Errorf("only %d bytes were copied", l.inLoop.ledger.Bytes())
	}
}
