package bench

import (
	"fmt"
	"io"
	"time"
)

// progress shows how a run is getting on: in one line of a terminal that is written
// over, or in a line a second.
type progress struct {
	out  io.Writer
	live bool
	last time.Time
	on   bool // a line is on the terminal
}

func newProgress(out io.Writer, live bool) *progress {
	if out == nil {
		out = io.Discard
	}
	return &progress{out: out, live: live}
}

// eraseLine goes to the beginning of the line and empties it (ECMA-48 EL).
const eraseLine = "\r\x1b[K"

// clear removes the line, so that something else can be written.
func (p *progress) clear() {
	if p.on {
		io.WriteString(p.out, eraseLine)
	}
	p.on = false
}

func (p *progress) show(s *Scenario, seconds, rate float64) {
	const brief = 0.4 // shorter runs show no progress
	if !p.live && seconds < brief {
		return
	}
	figures := fmt.Sprintf(" %d B %s: %.1f/%.1f s, %s messages/s, %.0f MB/s",
		s.Size, s.Guarantee, seconds, (s.Warmup + s.Duration).Seconds(), grouped(rate), rate*float64(s.Size)/1e6)
	p.say(fmt.Sprintf("%.*s", max(0, 79-len(figures)), s.Name) + figures)
}

// say shows a line, which is shorter than 80 columns: a wrapped one cannot be written over. Where lines stay, there is
// one a second at most.
func (p *progress) say(line string) {
	if p.live {
		p.on = true
		io.WriteString(p.out, eraseLine+line)
	} else if time.Since(p.last) >= time.Second {
		p.last = time.Now()
		fmt.Fprintln(p.out, line)
	}
}
