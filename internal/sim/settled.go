package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"stampede/wire"
)

// This file has a rule of speed:
//
//	At most five seconds after the conditions last changed, goodput and delay are near those of a world
//	that began with these conditions.
//
// That world is the control. Near means at least two thirds of its goodput, and at most twice its median delay plus 5 ms.
// A sequencer that floods keeps its role, so it may have the role in the last control, too.

// maxSettling leaves time for two of the drains with which congestion control measures its paths anew.
const maxSettling = int64(5 * time.Second)

// settled applies the rule: settled for 200ms. If the first measurement is too slow, ones of four times its length follow.
type settled struct {
	For time.Duration `after:"for" range:"1ms..1m"`
}

// speed is what the processors have delivered in some time.
type speed struct {
	goodput float64       // Mbit/s, averaged over the processors
	delay   time.Duration // median of the messages whose senders do not flood
}

func (s speed) String() string {
	return fmt.Sprintf("%.1f Mbit/s with a delay of %v", s.goodput, s.delay)
}

func (s speed) isNear(control speed) bool {
	return s.goodput >= control.goodput*2/3 && s.delay <= 2*control.delay+time.Duration(usualDelay)
}

func (c settled) run(w *world) {
	began := w.Now
	want := measureControl(w, began, c.For, 0)
	for length := c.For; w.failure == nil; length = 4 * c.For {
		from := w.Now
		got := measureSpeed(w, length)
		isLast := w.Now >= began+maxSettling
		if isLast && !got.isNear(want) { // the control itself may not have settled at first
			want = measureControl(w, from, length, 0)
		}
		if id := floodingSequencer(w); id != 0 && isLast && !got.isNear(want) {
			want = measureControl(w, from, length, id)
		}
		w.log("the processors deliver %v, and in the control %v", got, want)
		if got.goodput == 0 && want.goodput == 0 {
			w.failf(unmeasured, "neither this world nor its control delivers anything: put a load before settled")
		}
		if got.isNear(want) {
			return
		}
		if isLast {
			w.failf("settled", "the processors deliver %v, but %v in a world that begins with the present conditions", got, want)
		}
	}
}

// floodingSequencer returns the sequencer if it floods, or else 0.
func floodingSequencer(w *world) wire.ProcessorID {
	for _, n := range w.nodes {
		if n.up && n.flood != nil && n.core.Session() != nil && n.core.Session().Sequencer() == n.who.ID {
			return n.who.ID
		}
	}
	return 0
}

// measureControl runs the control of a world, and measures it from a time on. Unless sequencer is 0, that processor is
// given the role first, and keeps it.
func measureControl(w *world, from int64, length time.Duration, sequencer wire.ProcessorID) (s speed) {
	script := w.script.control(w.line, sequencer != 0, func(control *world) {
		if sequencer != 0 {
			for _, n := range control.nodes {
				handOff{n.who.ID, sequencer}.run(control)
			}
		}
		control.advance(from)
		s = measureSpeed(control, length)
		control.stopped = true
	})
	w.control = cmp.Or(w.control, new(Runner))
	w.coverage.Controls++
	if f := w.control.Run(script, Options{Context: w.options.Context}).Failure; f != nil {
		w.failf(f.Class, "in a world that begins with the present conditions, at %v: %s", f.At, f.Text)
	}
	return s
}

// measureSpeed runs a world for some time.
func measureSpeed(w *world, length time.Duration) speed {
	var bits float64
	var delays []time.Duration
	own := len(w.onDeliver)
	w.onDeliver.subscribe(func(d delivery) {
		if m := d.message(); m != nil {
			bits += 8 * float64(m.size)
			if d.life.node.flood == nil {
				delays = append(delays, time.Duration(w.Now-m.due))
			}
		}
	})
	w.advance(w.Now + int64(length))
	w.onDeliver = slices.Delete(w.onDeliver, own, own+1)
	s := speed{goodput: bits / 1e6 / length.Seconds() / float64(len(w.nodes))}
	s.delay = percentile(delays, 50)
	return s
}

// control returns a script that sets all conditions first, expects nothing, and runs last in place of a line.
func (s *Script) control(line int, fixedSequencer bool, last action) *Script {
	c := *s
	c.Lines = slices.Clone(s.Lines[:line])
	var conditions []command
	for i := range c.Lines {
		switch l := &c.Lines[i]; l.verb {
		case "network", "path", "link", "port", "on", "cut", "restore", "heal", "starve", "buffer", "pause", "resume":
			conditions = append(conditions, l.command)
			l.command = nil
		case "require", "expect", "steady", "timely":
			l.command = nil
		case "start":
			start := l.command
			l.command = action(func(w *world) {
				for _, n := range w.nodes {
					n.set.Fixed = n.set.Fixed || fixedSequencer
				}
				start.run(w)
			})
		case "measure":
			l.command = wait{l.command.(measure).For}
		case "settled":
			l.command = wait{l.command.(settled).For}
		}
	}
	c.Lines[0].command = action(func(w *world) { // the first line is a comment or a declaration
		for _, condition := range conditions {
			condition.run(w)
		}
	})
	c.Lines[line-1].command = last
	return &c
}
