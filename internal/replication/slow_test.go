package replication_test

import (
	"container/heap"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/replication/trial"
)

const ms = int64(1e6)

// timed is a service of three replicas on a group that needs a millisecond for a message, with slow disks.
type timed struct {
	t       *testing.T
	now     int64
	number  int64 // of the last event
	events  queue
	hosts   [3]*trial.Host
	syncing [3]bool
	in      [3]int // configuration
	configs int
	judge   trial.Judge
	sync    func(site int) int64 // how long the next fsync takes

	committed uint64
	last      int64 // when that grew
	longest   int64 // without a growth
}

type event struct {
	at, number int64
	do         func()
}

type queue []event

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].number < q[j].number
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(x any)   { *q = append(*q, x.(event)) }
func (q *queue) Pop() any     { n := len(*q) - 1; x := (*q)[n]; *q = (*q)[:n]; return x }

func (w *timed) after(d int64, do func()) {
	w.number++
	heap.Push(&w.events, event{w.now + d, w.number, do})
}

func newTimed(t *testing.T, sync func(int) int64) *timed {
	w := &timed{t: t, now: 1, sync: sync}
	w.judge = trial.Judge{Fail: func(f string, a ...any) { t.Fatalf(f, a...) }, Log: func(string, ...any) {}}
	for i := range w.hosts {
		w.hosts[i] = &trial.Host{ID: id(i), Judge: &w.judge, Now: func() int64 { return w.now }, Send: func(m *replication.Message, data []byte) {
			to, ordered := m.To, m.Guarantee == replication.Agreed
			var deliver func()
			deliver = func() {
				if w.in[i] == 0 { // it waits for the next configuration
					w.after(ms, deliver)
					return
				}
				for j, h := range w.hosts {
					if w.in[j] == w.in[i] && (to == 0 || to == h.ID) {
						h.Core.Deliver(w.now, id(i), ordered, data)
						w.serve(j)
					}
				}
			}
			w.after(ms, deliver)
		}}
		w.hosts[i].Start(replication.Config{Founders: []uint32{1, 2, 3}})
	}
	w.form(a | b | c)
	return w
}

func (w *timed) form(set sites) {
	w.configs++
	n := w.configs
	for i, h := range w.hosts {
		w.in[i] = 0
		if set.has(i) {
			w.in[i] = n
			h.Core.Transitional()
			h.Core.Regular(w.now, replication.ConfigID{Epoch: uint64(n)}, set.ids())
		}
	}
	for i := range w.hosts {
		if set.has(i) {
			w.serve(i)
		}
	}
}

func (w *timed) serve(i int) {
	h := w.hosts[i]
	h.Take()
	_, work := h.Waits()
	for ; work > 0; _, work = h.Waits() {
		h.Work()
		h.Take()
	}
	if writes, _ := h.Waits(); writes > 0 && !w.syncing[i] {
		w.syncing[i] = true
		w.after(w.sync(i), func() {
			w.syncing[i] = false
			h.Sync(writes)
			w.serve(i)
		})
	}
	if s := h.Core.Status(); s.Committed > w.committed {
		w.committed = s.Committed
		w.longest = max(w.longest, w.now-w.last)
		w.last = w.now
	}
	if d := h.Core.Deadline(); d < 1<<62 {
		w.after(max(0, d-w.now), func() {
			if w.now >= h.Core.Deadline() {
				h.Core.Tick(w.now)
				w.serve(i)
			}
		})
	}
}

func (w *timed) run(until int64) {
	for w.events.Len() > 0 && w.events[0].at <= until {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
	}
	w.now = until
	w.longest = max(w.longest, w.now-w.last)
}

// TestSlowDisksAndFalseAlarms: each write takes about a second, and every three seconds a replica that is alive is excluded for a moment.
// The service answers between two alarms, mostly.
func TestSlowDisksAndFalseAlarms(t *testing.T) {
	for seed := range uint64(10) {
		r := random(seed * 7919)
		w := newTimed(t, func(int) int64 { return 500*ms + int64(r.upTo(1000))*ms })
		w.run(10_000 * ms)
		w.last, w.longest = w.now, 0
		var alarm func()
		alarm = func() {
			w.form((a | b | c) &^ (1 << r.upTo(2)))
			w.after(100*ms, func() { w.form(a | b | c) })
			w.after(1500*ms+int64(r.upTo(3000))*ms, alarm)
		}
		alarm()
		for range 600 {
			if ops, _ := w.hosts[0].Asked(); ops < 10 {
				w.hosts[0].Submit(w.judge.NewOp(nil, 1))
			}
			w.serve(0)
			w.run(w.now + 100*ms)
		}
		if w.longest > 10_000*ms {
			t.Errorf("seed %d: in a minute, the service stands still for %.1f s", seed, float64(w.longest)/1e9)
		}
	}
}

// An epoch can last for weeks, so the time that its exchange has taken must not delay the detection of stalls for ever.
func TestStallIsDetectedQuicklyLongAfterASlowExchange(t *testing.T) {
	const second = 1000 * ms
	for _, hang := range []int64{0, 20 * second, 100 * second, 500 * second} {
		diskDelay := hang
		w := newTimed(t, func(int) int64 { return ms + diskDelay })
		w.run(second)
		diskDelay = 0
		submit := func() {
			w.hosts[0].Submit(w.judge.NewOp(nil, 1))
			w.serve(0)
		}
		w.run(600 * second)
		submit()
		w.run(3600 * second)

		send := w.hosts[0].Send
		w.hosts[0].Send = func(*replication.Message, []byte) {} // Only a new epoch repeats the lost command.
		submit()
		w.hosts[0].Send = send
		began := w.now
		for w.judge.Answered < 2 && w.now < began+600*second {
			w.run(w.now + second)
		}
		if took := w.now - began; took > 5*second {
			t.Errorf("an hour after the disks have hung for %d s, a stall lasts for %d s", hang/second, took/second)
		}
	}
}
