package bench

import (
	"fmt"
	"io"
	"strings"

	"stampede/internal/text/printable"
)

// progress shows the state of a run.
type progress struct {
	*printable.Progress
	live bool
	step string // line that replaces those of the runs; "" = none
}

func newProgress(out io.Writer, live bool) *progress {
	return &progress{Progress: printable.NewProgress(out, live), live: live}
}

// showStep shows one line for as many runs as it is given. With "", each run shows its own figures again.
func (p *progress) showStep(line string) {
	if line != "" && (p.live || line != p.step) {
		p.Say(line)
	}
	p.step = line
}

func (p *progress) show(s *Scenario, seconds, rate float64) {
	const brief = 0.4 // seconds at the start of a run in which no line of progress is written, unless it is updated in place
	if p.step != "" || !p.live && seconds < brief {
		return
	}
	figures := fmt.Sprintf(" %s %s: %.1f/%.1f s, %s messages/s, %.0f MB/s",
		briefSize(s), s.Guarantee, seconds, (s.Warmup + s.Duration).Seconds(), grouped(rate), rate*float64(s.Size)/1e6)
	name := s.Name
	if len(name)+len(figures) > 79 {
		name, _, _ = strings.Cut(name, ",") // Half of a setting would read like a part of the figures.
	}
	for name != "" && len(name)+len(figures) > 79 { // Half of a number would read like another number.
		name = name[:max(0, strings.LastIndexByte(name, ' '))]
	}
	p.Say(name + figures)
}
