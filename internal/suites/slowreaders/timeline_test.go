package slowreaders

import (
	"errors"
	"testing"
	"time"

	"stampede/evs"
)

// These tests run the two examples of docs/slow-readers.md, with the default limits.

const (
	hostA, hostB, hostC = evs.ProcessorID(1), evs.ProcessorID(2), evs.ProcessorID(3)

	exampleGap = 400 * time.Microsecond // pause after each message, which makes 50 MB/s
)

func useDefaultLimits(c *evs.Config) { c.Limits = evs.Limits{} }

// A timedCall is a send, with its times since the start of an example.
type timedCall struct {
	began, ended time.Duration
	err          error
}

// sendPaced sends for so long, or until a call fails. It returns the calls that have waited.
func (w *world) sendPaced(h *evs.Handle, to []evs.Group, duration time.Duration) (waits []timedCall) {
	message := make([]byte, messageBytes)
	for start := time.Now(); time.Since(start) < duration; time.Sleep(exampleGap) {
		call := timedCall{began: time.Since(start)}
		call.err = h.McastGroups(w.ctx, evs.Agreed, to, message)
		call.ended = time.Since(start)
		if call.ended > call.began || call.err != nil {
			waits = append(waits, call)
		}
		if call.err != nil {
			break
		}
	}
	return waits
}

func isAbout(got, want time.Duration) bool { return (got - want).Abs() <= want/5 }

func TestTimelineOfAPausedReader(t *testing.T) {
	run(t, 3, useDefaultLimits, func(w *world) {
		const pause = time.Second
		a, b := w.open(hostA, evs.HandleOptions{}), w.open(hostB, evs.HandleOptions{})
		c := w.open(hostC, evs.HandleOptions{}, work...)
		waitsOfB := make(chan []timedCall, 1)
		w.programs.Go(func() { waitsOfB <- w.sendPaced(b, other, pause) })
		w.programs.Go(func() {
			time.Sleep(pause)
			for _, err := range c.Events(w.ctx) {
				if w.failed("C", err) {
					return
				}
			}
		})
		waits := w.sendPaced(a, work, pause)
		if len(waits) != 1 || waits[0].err != nil || !isAbout(waits[0].began, 110*time.Millisecond) || !isAbout(waits[0].ended, pause) {
			w.t.Errorf("A has waited in the calls %+v", waits)
		}
		if waits := <-waitsOfB; len(waits) > 0 {
			w.t.Errorf("B has waited in the calls %+v", waits)
		}
	})
}

func TestTimelineOfAProgramThatWaitsForItself(t *testing.T) {
	run(t, 3, useDefaultLimits, func(w *world) {
		a, b := w.open(hostA, evs.HandleOptions{}, work...), w.open(hostB, evs.HandleOptions{})
		waitsOfB := make(chan []timedCall, 1)
		w.programs.Go(func() { waitsOfB <- w.sendPaced(b, other, time.Second) })
		waits := w.sendPaced(a, work, time.Minute)
		if len(waits) != 2 {
			w.t.Fatalf("A has waited in the calls %+v", waits)
		}
		if first := waits[0]; first.err != nil || !isAbout(first.began, 110*time.Millisecond) || !isAbout(first.ended, 510*time.Millisecond) {
			w.t.Errorf("A's first wait is %+v", first)
		}
		if second := waits[1]; !errors.Is(second.err, evs.ErrWouldBlock) || !isAbout(second.ended, time.Second) {
			w.t.Errorf("A's second wait is %+v", second)
		}
		if waits := <-waitsOfB; len(waits) > 0 {
			w.t.Errorf("B has waited in the calls %+v", waits)
		}
	})
}
