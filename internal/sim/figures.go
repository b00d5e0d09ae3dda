package sim

import (
	"fmt"
	"io"
	"strings"
	"time"

	"stampede/internal/text/table"
)

// changes are what Figures measures. In the scripts, ALL are the ids of all
// processors, MOST those of all but the last, and LAST is the last.
var changes = []struct{ name, before, change string }{
	{"cold start of all", "", "start ALL"},
	{"one joins", "start MOST\nuntil MOST together", "start LAST"},
	{"one crashes", "start ALL\nuntil ALL together\nwait 500ms", "crash LAST"},
	{"the sequencer crashes", "start ALL\nuntil ALL together\nwait 500ms", "crash 1"},
}

// Figures prints how long a configuration change takes until all are in the new
// configuration, and how many datagrams they send meanwhile: for 3, 10, 32 and 100
// processors with default intervals, on a network with a delay of 100 µs.
func Figures(out io.Writer) error {
	widths := table.Widths{-23, 10, 11, 9, 13}
	io.WriteString(out, widths.Line("change", "processors", "time", "datagrams", "of each"))
	var r Runner
	for _, n := range []int{3, 10, 32, 100} {
		for _, c := range changes {
			before, err := runFigure(&r, n, c.before)
			if err != nil {
				return fmt.Errorf("%s of %d: %w", c.name, n, err)
			}
			after, err := runFigure(&r, n, c.before+"\n"+c.change+"\nwait 1us\nuntil all together within 60s")
			if err != nil {
				return fmt.Errorf("%s of %d: %w", c.name, n, err)
			}
			took, datagrams := after.Virtual-before.Virtual, after.Datagrams-before.Datagrams
			each := fmt.Sprintf("%.1f", float64(datagrams)/float64(n))
			io.WriteString(out, widths.Line(c.name, n, took.Round(10*time.Microsecond), datagrams, each))
		}
	}
	return nil
}

func runFigure(r *Runner, n int, script string) (Result, error) {
	most := "1"
	for id := 2; id < n; id++ {
		most += fmt.Sprint(" ", id)
	}
	last := fmt.Sprint(n)
	text := `processors ALL
set detect 300ms
set join 20ms
set beacon 150ms
set heartbeat 20ms
set datagram 1472
` + script + "\nstop\n"
	s, err := Parse("figure", strings.NewReplacer("ALL", most+" "+last, "MOST", most, "LAST", last).Replace(text))
	if err != nil {
		return Result{}, err
	}
	res := r.Run(s, Options{})
	if res.Failure != nil {
		return res, res.Failure
	}
	return res, nil
}
