package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// A crashCase is a crash of one of four members, while the other three send a message each millisecond.
type crashCase struct {
	victim    int
	guarantee string
	moment    string // what the victim does last, while a fifth processor joins; "" = there is no such change
}

func (c crashCase) survivors() []int {
	return slices.DeleteFunc([]int{1, 2, 3, 4}, func(id int) bool { return id == c.victim })
}

// longestGap returns how long a survivor has waited for a message of another one, if those in missed get no notice.
func (c crashCase) longestGap(t *testing.T, r *Runner, missed []int) time.Duration {
	script := "processors 1 2 3 4 5\ndefaults all\nset notice on\nset sequencer fixed\nstart 1 2 3 4\nuntil all together\nwait 50ms\n"
	if len(missed) > 0 {
		script += "drop leave to " + list(missed) + "\n"
	}
	for _, id := range c.survivors() {
		script += fmt.Sprintf("send %d %s times 2000 every 1ms\n", id, c.guarantee)
	}
	if c.moment != "" {
		script += fmt.Sprintf("start 5\nuntil %d %s\n", c.victim, c.moment)
	}
	script += fmt.Sprintf("begin\ncrash %d\nuntil all together\nwait 5ms\nstop", c.victim)
	if f := r.Run(parse(t, script), Options{}).Failure; f != nil {
		t.Fatalf("%v\n%s", f, script)
	}
	var gap int64
	for _, id := range c.survivors() {
		gap = max(gap, r.w.nodes[id-1].tally.values(r.w.Now)[0])
	}
	return time.Duration(gap)
}

// A notice that reaches all ends the pause at once, or after one join interval during a change. One that reaches some costs
// no more than silence, whose end is checked once in each join interval.
func TestNoticeNeverLengthensThePause(t *testing.T) {
	testenv.NotShort(t)
	const joinInterval = 20 * time.Millisecond
	var r Runner
	for _, c := range []crashCase{
		{1, "agreed", ""}, {1, "agreed", "sent propose"}, {1, "safe", "sent install"},
		{2, "agreed", ""}, {2, "safe", ""}, {2, "agreed", "received join"}, {2, "safe", "sent answer"}, {2, "agreed", "sent hold"},
	} {
		limit := 3 * time.Millisecond
		if c.moment != "" {
			limit += joinInterval
		}
		if gap := c.longestGap(t, &r, nil); gap > limit {
			t.Errorf("%+v: the pause is %v, want at most %v", c, gap, limit)
		}
		silent := c.longestGap(t, &r, []int{1, 2, 3, 4, 5})
		for _, missed := range [][]int{c.survivors()[:1], c.survivors()[1:]} {
			if gap := c.longestGap(t, &r, missed); gap > silent+joinInterval {
				t.Errorf("%+v: the pause is %v if %v miss the notice, and %v without one", c, gap, missed, silent)
			}
		}
	}
}
