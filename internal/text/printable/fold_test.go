package printable

import (
	"strings"
	"testing"
)

func TestFoldLines(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "",
		"a  b   cdé\n\n":            "a  b   cdé\n\n",
		"one  two three four\nx":    "one  two\n  three\n  four\nx",
		" one two three\n":          " one two\n   three\n",
		"unbreakable-word and a ? ": "unbreakable-word\n  and a ? ",
	} {
		if got := string(foldLines([]byte(text), 10)); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestOnlyTerminalsGetFoldedLines(t *testing.T) {
	var pipe strings.Builder
	w, long := &Writer{To: &pipe}, strings.Repeat("word ", Columns)
	w.FoldLines()
	if _, err := w.Write([]byte(long)); err != nil || pipe.String() != long {
		t.Errorf("%v: %q", err, &pipe)
	}
}
