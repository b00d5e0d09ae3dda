package replication

import "testing"

func TestPaceReportIsReadAsItWasSent(t *testing.T) {
	for _, sent := range []PaceReport{{}, {Applied: 1 << 40, Pace: Steady}, {Applied: 7, Pace: Stalled, Asks: true}} {
		r := reader{b: sent.append(nil)}
		m := r.here()
		if got, ok := m.paceReport(); !ok || got != sent || r.bad || len(r.b) > 0 {
			t.Errorf("%+v is read as %+v", sent, got)
		}
	}
}
