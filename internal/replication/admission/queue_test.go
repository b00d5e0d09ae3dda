package admission

import (
	"slices"
	"testing"
)

func newTicket(name string, began, timeout int64) *Ticket[string] {
	t := &Ticket[string]{Call: name, Began: began}
	if timeout > 0 {
		t.SetDeadline(began + timeout)
	}
	return t
}

// newQueue returns a Queue that has had an answer in 100 ms. Then callers have given up after a second, at these times.
func newQueue(giveUps ...int64) *Queue[string] {
	q := new(Queue[string])
	q.NoteAnswer(100*ms, new(Ticket[string]))
	for _, at := range giveUps {
		q.NoteGiveUp(at, newTicket("", at-1000*ms, 0))
	}
	return q
}

func TestLateCallsArePassedOverOnlyWhileCallersKeepGivingUp(t *testing.T) {
	const now = 2000 * ms
	for name, c := range map[string]struct {
		q    *Queue[string]
		want []string
	}{
		"pause":    {newQueue(1900*ms, now), []string{"survivor", "late", "may leave", "patient", "fresh"}},
		"overload": {newQueue(1700*ms, now), []string{"survivor", "patient", "fresh", "may leave", "late"}},
	} {
		c.q.Push(newTicket("survivor", 0, 0))
		c.q.Push(newTicket("expired", 1000*ms, 1000*ms))
		c.q.Push(newTicket("late", 1050*ms, 1000*ms))
		c.q.Push(newTicket("may leave", 1060*ms, 0))
		c.q.Push(&Ticket[string]{Call: "patient", Began: 1070 * ms, Patient: true})
		c.q.Push(newTicket("fresh", 1500*ms, 1000*ms))
		var got []string
		for next := c.q.Pop(now, 0); next != nil; next = c.q.Pop(now, 0) {
			got = append(got, next.Call)
		}
		if left := c.q.Clear(); !slices.Equal(got, c.want) || !slices.Equal(left, []string{"expired"}) {
			t.Errorf("%s: the order is %q, and %q are left", name, got, left)
		}
	}
}

func TestWindowLimitsOnlyCallersLikeThoseWhoGiveUp(t *testing.T) {
	const now = 2000 * ms
	q := newQueue(1700*ms, now)
	alike, patient := newTicket("", now, 1000*ms), newTicket("", now, 3000*ms)
	if !q.Fits(now, alike, 6) || q.Fits(now, alike, 7) || !q.Fits(now, patient, 1000) {
		t.Error("the window does not hold 700 ms of calls, or limits a more patient caller")
	}
	if later := int64(now + memory*1000*ms); !q.Fits(later, newTicket("", later, 1000*ms), 1000) {
		t.Error("the window outlasts the overload")
	}
}

func TestOnePatientCallerDoesNotHideAnOverload(t *testing.T) {
	q := newQueue()
	q.NoteGiveUp(60_000*ms, newTicket("", 0, 0))
	for now := int64(60_000 * ms); now < 61_500*ms; now += 10 * ms {
		q.NoteGiveUp(now, newTicket("", now-1000*ms, 0))
	}
	if !q.Shedding(61_500 * ms) {
		t.Error("callers keep giving up, and no call is passed over")
	}
}
