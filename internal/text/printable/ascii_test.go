package printable

import (
	"bytes"
	"testing"
)

func TestEachByteIsJudgedAtEachPlaceOfAWord(t *testing.T) {
	for _, filler := range []string{" ", "~"} {
		for c := range 256 {
			for at := range 19 {
				text := bytes.Repeat([]byte(filler), 19)
				text[at] = byte(c)
				want := len(text)
				if c < ' ' || c > '~' {
					want = at
				}
				if got := ASCIIPrefix(text); got != want {
					t.Fatalf("%q: the prefix has %d bytes, want %d", text, got, want)
				}
				if got, want := string(AppendLine(nil, text)), Line(string(text)); got != want {
					t.Fatalf("%q: the line is %q, want %q", text, got, want)
				}
			}
		}
	}
}
