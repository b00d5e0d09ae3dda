package daemon

import "testing"

func TestStatesOfAClient(t *testing.T) {
	const serving, departed, sealed, drained, dismissed, closed = stateServing, stateDeparted, stateSealed, stateDrained, stateDismissed, stateClosed
	targets := [...]clientState{departed, sealed, drained, dismissed, closed}
	for _, row := range []struct {
		from               clientState
		to                 [len(targets)]clientState
		isDraining, hasBye bool
	}{
		{from: serving, to: [...]clientState{departed, sealed, drained, dismissed, closed}},
		{from: departed, to: [...]clientState{departed, departed, drained, dismissed, closed}, isDraining: true},
		{from: sealed, to: [...]clientState{sealed, sealed, drained, dismissed, closed}, isDraining: true},
		{from: drained, to: [...]clientState{drained, drained, drained, closed, closed}},
		{from: dismissed, to: [...]clientState{dismissed, dismissed, closed, dismissed, closed}, isDraining: true, hasBye: true},
		{from: closed, to: [...]clientState{closed, closed, closed, closed, closed}, hasBye: true},
	} {
		if row.from.isDraining() != row.isDraining || row.from.hasBye() != row.hasBye {
			t.Errorf("%v: isDraining is %v, and hasBye is %v", row.from, row.from.isDraining(), row.from.hasBye())
		}
		for i, target := range targets {
			var e clientEnd
			e.advance(row.from)
			if from, to := e.advance(target); from != row.from || to != row.to[i] || e.state() != to {
				t.Errorf("%v toward %v: from %v to %v, want %v", row.from, target, from, to, row.to[i])
			}
		}
	}
}

func TestDeferredLossOutlastsOtherReasons(t *testing.T) {
	var e clientEnd
	for _, step := range []struct {
		reason, want loss
		isNew        bool
	}{
		{reason: lossUnread, want: lossUnread, isNew: true},
		{reason: lossDeferred, want: lossDeferred, isNew: true},
		{reason: lossDeferred, want: lossDeferred},
		{reason: lossRefused, want: lossDeferred},
	} {
		if isNew := e.noteLoss(step.reason); isNew != step.isNew || e.loss() != step.want {
			t.Errorf("%+v: the loss is %v, and new: %v", step, e.loss(), isNew)
		}
	}
}
