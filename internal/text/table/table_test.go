package table

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func ExampleTable() {
	var t Table
	t.Row("host", "trip", "note")
	t.Row("a", 35*time.Microsecond, "")
	t.Row("database", 2*time.Millisecond, "slow")
	fmt.Print(&t)
	// Output:
	// host      trip  note
	// a         35µs
	// database  2ms   slow
}

func TestText(t *testing.T) {
	for name, c := range map[string]struct {
		right bool
		rows  [][]any
		want  string
	}{
		"empty":  {},
		"right":  {true, [][]any{{"n", "µs"}, {100, 5}}, "  n  µs\n100   5\n"},
		"ragged": {false, [][]any{{"a"}, {}, {"", "b", "c"}}, "a\n\n   b  c\n"},
		"others": {false, [][]any{{"a\tb\n\x1b[2J", 1}, {"c", 2}}, `a\tb\n\x1b[2J  1` + "\nc              2\n"},
	} {
		table := Table{Right: c.right}
		for _, row := range c.rows {
			table.Row(row...)
		}
		if got := table.String(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestWidths(t *testing.T) {
	w := Widths{-4, 3, -5}
	got := w.Line("run", "n", "order") + w.Line("a", 1, "ok") + w.Line("longer", 1234, "\n")
	if want := "run     n  order\na       1  ok\nlonger\n      1234  \\n\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestCSV(t *testing.T) {
	var table Table
	table.Row("a,b", `c\"d`, "two\nlines", -1.5, "+Inf", "")
	table.Row("=1+1", " @x", "-1+1", "+x", "a=b", "\x1b[2J")
	var got strings.Builder
	err := table.WriteCSV(&got)
	want := `"a,b","c\""d","two` + "\n" + `lines",-1.5,+Inf,` + "\n" + `'=1+1,' @x,'-1+1,'+x,a=b,\u001b[2J` + "\n"
	if err != nil || got.String() != want {
		t.Errorf("%v: %q, want %q", err, &got, want)
	}
}
