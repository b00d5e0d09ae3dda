package webpage

import (
	"bytes"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func values(all ...float64) (v []*float64) {
	for i := range all {
		v = append(v, &all[i])
	}
	return v
}

// sample has all that a page can have, and texts that a browser could take for commands.
func sample() *Page {
	const hostile = `</script><script>document.title="taken"</script>`
	return &Page{
		Title: "A page", Summary: "good news", Facts: []Fact{{"command", hostile}},
		Sections: []Section{{
			Title: "part", Text: hostile,
			Charts: []Chart{
				{Title: "plain", At: []float64{1, 2, 3}, X: Axis{Label: "x"}, Y: Axis{Label: "y", Log: true}, Lines: []Line{{Name: hostile, Values: append(values(1, 20), nil)}}, Marks: []Mark{{2, "here"}}},
				{Title: "named", At: []float64{0, 1}, X: Axis{Names: []string{"a", "b"}}, Lines: []Line{{Name: "l", Values: values(1, 2), Low: values(0, 1), High: values(2, 3)}}},
			},
			Tables: []Table{{Title: "map", Map: true, Head: []string{"", "a"}, Rows: [][]Cell{{{Text: "a"}, {Text: "7", Shade: 0.5, Bad: true}}}}},
		}},
	}
}

func TestPageNeedsNoNetwork(t *testing.T) {
	var b bytes.Buffer
	if err := sample().Write(&b); err != nil {
		t.Fatal(err)
	}
	for _, load := range []string{"<link", " src=", "@import", "url(", "fetch("} {
		if strings.Contains(b.String(), load) {
			t.Errorf("the page has %q", load)
		}
	}
	if !strings.Contains(b.String(), `class="bad" style="--share: 50"`) {
		t.Error("the shade of the heat map is missing")
	}
}

// A browser draws each chart.
func TestBrowserDraws(t *testing.T) {
	testenv.NotShort(t)
	var b bytes.Buffer
	testenv.Must(t, sample().Write(&b))
	page := testenv.Browse(t, b.Bytes())
	if n := strings.Count(page, "<canvas"); n != 2 {
		t.Errorf("%d charts are drawn, not 2", n)
	}
	if !strings.Contains(page, "<title>A page</title>") {
		t.Error("a text was taken for a script")
	}
}
