package outbox

import "testing"

func TestDelays(t *testing.T) {
	var d delays
	check := func(now int64, through, ordered uint64, more bool, send, order int64) {
		t.Helper()
		if s, o := d.afterPass(now, through, ordered, more); s != send || o != order {
			t.Errorf("at %d: %d in the send queue and %d for the order, want %d and %d", now, s, o, send, order)
		}
	}
	check(100, 0, 0, false, -1, -1)
	d.appended = 110 // message 1, and then 2 and 3
	d.take()
	check(150, 2, 0, true, 40, -1) // 3 has to wait
	d.take()
	check(170, 3, 0, false, 20, -1)
	check(180, 3, 0, false, -1, -1)
	check(200, 3, 3, false, -1, 50) // since 1 was sent
	check(210, 3, 3, false, -1, -1)
	d.appended = 225 // while the pass runs that takes it; this processor is alone
	d.take()
	check(220, 4, 4, false, 0, 0)
}
