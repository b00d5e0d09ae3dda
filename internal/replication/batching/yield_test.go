package batching

import "testing"

// linkBytes is what the link of a wire carries in 1 ms.
const linkBytes = 25_000

// wire is a rig with a link, which orders the batches one after the other. They are answered some time later.
type wire struct {
	*rig
	path     int64 // time from crossing the link to ordering
	commit   int64 // time from ordering to the answer
	transfer int   // bytes of the link that a transfer takes in each ms; half as many are allowed

	queue    []*Batch[string]
	carried  int // bytes of the first batch in the queue that have crossed the link
	orders   map[int64][]*Batch[string]
	answers  map[int64][]*Batch[string]
	answered map[*Lane[string]]int // bytes
}

func newWire(t *testing.T, commit int64) *wire {
	return &wire{
		rig: newRig(t, true), commit: commit,
		orders: map[int64][]*Batch[string]{}, answers: map[int64][]*Batch[string]{},
	}
}

// run calls each source once a ms, and returns the share of the link that the answered commands of all lanes have had.
func (w *wire) run(seconds int, sources ...func()) (share float64) {
	w.answered = map[*Lane[string]]int{}
	total := 0
	for range seconds * 1000 {
		w.now += ms
		if w.transfer > 0 {
			w.allowed += int64(w.transfer / 2)
			w.until = w.now + 50*ms
		}
		for w.carried += linkBytes; len(w.queue) > 0 && w.carried >= w.queue[0].Bytes(); w.queue = w.queue[1:] {
			w.carried -= w.queue[0].Bytes()
			w.orders[w.now+w.path] = append(w.orders[w.now+w.path], w.queue[0])
		}
		if len(w.queue) == 0 {
			w.carried = 0
		}
		for _, b := range w.orders[w.now] {
			w.NoteOrdered(w.now, b.Serial())
			w.answers[w.now+w.commit] = append(w.answers[w.now+w.commit], b)
		}
		for _, b := range w.answers[w.now] {
			w.TakeAnswered(w.now, b.Serial())
			w.answered[b.lane] += b.Bytes()
			total += b.Bytes()
			if b.Kind() == Stream {
				b.NoteResults(make([][]byte, b.Count()))
				b.lane.NoteReceived(b.Count(), 0)
			}
		}
		for _, give := range sources {
			give()
		}
		batches, _ := w.submit(Stepped)
		w.queue = append(w.queue, batches...)
	}
	return float64(total) / float64(seconds*1000*linkBytes)
}

// callers returns a source that keeps so many commands of one size without an answer.
func (w *wire) callers(l *Lane[string], count, size int) func() {
	return func() {
		w.add(l, count-w.unanswered(l), size)
	}
}

// unanswered returns the number of a lane's commands without an answer.
func (w *wire) unanswered(l *Lane[string]) (n int) {
	for _, b := range l.Waiting() {
		n += b.Count()
	}
	for b := range w.UnderWay() {
		if b.lane == l {
			n += b.Count()
		}
	}
	return n
}

// between returns a source that gives commands only between two times, in ms from now.
func (w *wire) between(from, to int64, give func()) func() {
	start := w.now
	return func() {
		if t := (w.now - start) / ms; from <= t && t < to {
			give()
		}
	}
}

// even returns a source that needs a share of the link, and gives the same number of commands in each ms.
func (w *wire) even(l *Lane[string], share float64) func() {
	return func() { w.add(l, int(share*linkBytes/1000), 1000) }
}

// steady is like even, but twice a second the source gives three times the usual number of commands.
func (w *wire) steady(l *Lane[string], share float64) func() {
	give := w.even(l, share)
	return func() {
		give()
		if w.now%(500*ms) == 0 {
			give()
			give()
		}
	}
}

func (w *wire) wantShare(what string, got, want float64) {
	w.t.Helper()
	if got < want-0.03 || got > want+0.03 {
		w.t.Errorf("%s: commands have %.2f of the link, want %.2f", what, got, want)
	}
}

func TestFloodYieldsOnlyDuringATransfer(t *testing.T) {
	for _, kind := range []Kind{Calls, Stream, Client} {
		for _, size := range []int{16_000, 100_000, 1_000_000} {
			w := newWire(t, 2*ms)
			flood := w.callers(w.NewLane(kind), 40, size)
			w.wantShare("before", w.run(3, flood), 1)
			w.transfer = linkBytes * 2 / 3
			w.run(2, flood)
			w.wantShare("during the transfer", w.run(5, flood), 1./3)
			if w.Waited(w.now, CatchUp) < 3*second {
				t.Errorf("commands have waited only %d ns for the transfer", w.Waited(w.now, CatchUp))
			}
			w.transfer = 0
			w.wantShare("afterwards", w.run(5, flood), 1)
		}
	}
}

func TestReadsNeverYield(t *testing.T) {
	w := newWire(t, 2*ms)
	readers := w.callers(w.NewLane(Reads), 100, 1000)
	flood := w.callers(w.NewLane(Stream), 40, 100_000)
	w.run(3, flood)
	w.until = w.now + 10*second
	w.run(1, flood)
	if w.run(1, readers) == 0 {
		t.Error("no read is answered")
	}
}

func TestCallersWithLittleUnderWayNeverYield(t *testing.T) {
	w := newWire(t, 2*ms)
	callers := w.callers(w.NewLane(Calls), 8, 1000)
	alone := w.run(3, callers)
	w.until = w.now + 10*second
	w.wantShare("without an allowance", w.run(5, callers), alone)
}

func TestCommandsThatYieldHaveADeadline(t *testing.T) {
	w := newWire(t, 2*ms)
	flood := w.callers(w.NewLane(Stream), 40, 100_000)
	w.run(3, flood)
	w.until = w.now + 10*second
	w.run(1, flood)
	if w.HasUnderWay() || w.Deadline() != w.until {
		t.Errorf("the deadline is %d, want %d", w.Deadline(), w.until)
	}
}

func TestSteadyLoadDoesNotYield(t *testing.T) {
	for _, delays := range []struct{ path, commit int64 }{{0, 2 * ms}, {0, 40 * ms}, {40 * ms, 2 * ms}} {
		w := newWire(t, delays.commit)
		w.path = delays.path
		steady := w.steady(w.NewLane(Calls), 0.6)
		w.run(4, steady)
		w.transfer = linkBytes * 2 / 5
		w.commit += 150 * ms // the supplier's acknowledgements wait behind the transfer
		w.run(1, steady)
		w.wantShare("a steady load", w.run(10, steady), 0.6)
		if waited := w.Waited(w.now, CatchUp); waited > 0 {
			t.Errorf("it has waited %d ns for the transfer", waited)
		}
	}
}

// Until it yields, such a load cannot be told from callers that wait for their answers.
func TestEvenLoadKeepsItsRate(t *testing.T) {
	for name, c := range map[string]struct{ path, commit, stall int64 }{
		"the latency is as short as ever":   {commit: 2 * ms},
		"the disks have become slower":      {commit: 20 * ms},
		"the path has become longer":        {path: 20 * ms, commit: 2 * ms},
		"the service has also just stalled": {commit: 20 * ms, stall: 300 * ms},
	} {
		for _, share := range []float64{0.24, 0.4, 0.6} {
			w := newWire(t, 2*ms)
			l := w.NewLane(Calls)
			w.run(1, w.callers(l, 1, 100))
			w.path = c.path
			w.commit = c.commit
			steady := w.even(l, share)
			w.run(steadyMemory+5, steady)
			most := 0
			watch := func() { most = max(most, w.unanswered(l)) }
			resume := w.now + c.stall
			w.run(1, steady, watch, func() { w.stopped = w.now < resume })
			before := most
			w.transfer = linkBytes * 2 / 5
			w.run(10, steady, watch)
			w.wantShare(name, w.run(10, steady, watch), share)
			if most > 4*before { // twice the peak, and what comes until that pile is answered
				t.Errorf("%s: %d commands have piled up, and at most %d before the transfer", name, most, before)
			}
		}
	}
}

func TestFloodThatGetsMoreCallersYieldsAgain(t *testing.T) {
	w := newWire(t, 2*ms)
	l := w.NewLane(Calls)
	w.run(3, w.callers(l, 20, 16_000))
	w.transfer = linkBytes * 2 / 3
	w.run(2, w.callers(l, 20, 16_000))
	w.run(3, w.callers(l, 100, 16_000))
	w.wantShare("five times the callers", w.run(5, w.callers(l, 100, 16_000)), 1./3)
}

func TestSteadyLoadThatBeginsDuringATransferDoesNotYield(t *testing.T) {
	w := newWire(t, 2*ms)
	w.transfer = linkBytes / 5
	w.wantShare("a steady load", w.run(3, w.steady(w.NewLane(Calls), 0.4)), 0.4)
}

func TestOutageDoesNotTurnASteadyLoadIntoAFlood(t *testing.T) {
	w := newWire(t, 2*ms)
	l := w.NewLane(Calls)
	w.run(4, w.steady(l, 0.6))
	w.commit = (steadyMemory + 2) * second
	w.run(steadyMemory+3, w.between(0, 600, w.steady(l, 0.6)))
	w.commit = 150 * ms
	w.transfer = linkBytes * 2 / 5
	w.run(3, w.steady(l, 0.6))
	if waited := w.Waited(w.now, CatchUp); waited > 0 {
		t.Errorf("it has waited %d ns for the transfer", waited)
	}
}

func TestOtherFloodsYield(t *testing.T) {
	for name, source := range map[string]func(w *wire) func(){
		"rounds that wait for all results": func(w *wire) func() {
			l := w.NewLane(Stream)
			return func() {
				if w.unanswered(l) == 0 {
					w.add(l, 50, 50_000)
				}
			}
		},
		"one caller with long commands": func(w *wire) func() { return w.callers(w.NewLane(Calls), 1, 1_000_000) },
		"a varying number of callers, whose first answer was late": func(w *wire) func() {
			w.commit = 30 * ms
			l := w.NewLane(Calls)
			return func() { w.callers(l, 70+int(w.now/(10*ms)%20), 16_000)() }
		},
		"callers beside an occasional long command": func(w *wire) func() {
			flood, other := w.callers(w.NewLane(Calls), 20, 16_000), w.NewLane(Calls)
			return func() {
				flood()
				if w.now%(2*second) == 700*ms {
					w.add(other, 1, 500_000)
				}
			}
		},
		"short batches": func(w *wire) func() { return w.callers(w.NewLane(Singles), 100, 10_000) },
	} {
		w := newWire(t, 2*ms)
		flood := source(w)
		w.run(3, flood)
		w.transfer = linkBytes * 2 / 3
		w.allowed += 1 << 30 // an earlier transfer has left this
		w.run(2, flood)
		w.wantShare(name, w.run(5, flood), 1./3)
	}
}

func TestFloodIsNotMistakenForASteadyLoad(t *testing.T) {
	for name, before := range map[string]func(w *wire, flood func()){
		"it begins during the transfer": func(w *wire, _ func()) { w.run(3) },
		"it has just begun":             func(w *wire, flood func()) { w.run(3, w.between(2400, 3001, flood)) },
		"it has paused for a moment": func(w *wire, flood func()) {
			w.run(4, w.between(0, 3100, flood), w.between(3600, 4001, flood))
		},
		"it follows a steady load": func(w *wire, flood func()) {
			w.run(4, w.steady(w.NewLane(Calls), 0.6))
			w.run(steadyMemory+2, flood)
		},
		"its callers mostly wait for slow acknowledgements": func(w *wire, flood func()) {
			w.run(1, flood)
			w.commit = 100 * ms
			w.run(4, flood)
			w.commit = 2 * ms
		},
	} {
		w := newWire(t, 2*ms)
		flood := w.callers(w.NewLane(Calls), 64, 16_000)
		before(w, flood)
		w.transfer = linkBytes * 2 / 3
		w.run(3, flood)
		w.wantShare(name, w.run(5, flood), 1./3)
	}
}

func TestYieldingFloodStarvesNoOtherLane(t *testing.T) {
	w := newWire(t, 2*ms)
	calls, stream, lone := w.NewLane(Calls), w.NewLane(Stream), w.NewLane(Stream)
	sources := []func(){w.callers(calls, 40, 100_000), w.callers(stream, 40, 100_000), w.callers(lone, 1, 100)}
	w.run(3, sources...)
	w.transfer = linkBytes / 5
	w.run(2, sources...)
	w.run(5, sources...)
	if a, b := w.answered[calls], w.answered[stream]; a > 2*b || b > 2*a {
		t.Errorf("two floods get %d and %d bytes", a, b)
	}
	if latency := 5000 / (w.answered[lone] / 100); latency > 6 {
		t.Errorf("a short command takes %d ms", latency)
	}
}

func TestFloodOwesNothingWhenATransferBegins(t *testing.T) {
	w := newWire(t, 2*ms)
	flood := w.callers(w.NewLane(Singles), 8, 10_000)
	w.run(3, flood)
	w.transfer = 400 // allows 20 commands a second
	before := w.serial
	w.run(1, flood)
	if n := w.serial - before; n < 20 {
		t.Errorf("%d commands are submitted in the first second, want at least 20", n)
	}
}
