package printable

import (
	"bytes"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestLine(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "plain \"text\"": "plain \"text\"", "grüße": "grüße", "a\nb": `a\nb`, "\x1b[31m": `\x1b[31m`, `back\slash`: `back\\slash`,
		"\xff": `\xff`, "\"\n": `"\n`, "\\\"": `\\"`, "\u202e": `\u202e`,
	} {
		if got := Line(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func TestLines(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "one\n": "one", "one\r\nstampede: forged\n\n": "one\n  stampede: forged", "panic\n\tat main.go\x1b[2J": "panic\n  \tat main.go\\x1b[2J",
	} {
		if got := Lines(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func TestFields(t *testing.T) {
	type inner struct{ Text string }
	type all struct {
		Text    string
		List    []string
		Array   [1]inner
		Inner   *inner
		Any     any
		Map     map[string]inner
		Bytes   []byte
		Nothing *inner
		Value   any
	}
	v := all{Text: "\n", List: []string{"\n"}, Array: [1]inner{{"\n"}}, Inner: &inner{"\n"}, Any: &inner{"\n"}, Map: map[string]inner{"\n": {"\n"}}, Bytes: []byte("\n"), Value: []any{"\n"}}
	Fields(&v)
	text, err := json.Marshal(v)
	if want := `{"Text":"\\n","List":["\\n"],"Array":[{"Text":"\\n"}],"Inner":{"Text":"\\n"},"Any":{"Text":"\\n"},"Map":{"\\n":{"Text":"\\n"}},"Bytes":"Cg==","Nothing":null,"Value":["\\n"]}`; err != nil || string(text) != want {
		t.Errorf("%v, %s", err, text)
	}
}

// What a terminal shows does not depend on how the text is cut into writes.
func TestWriter(t *testing.T) {
	const text = "a\tb\n\x1b[2J\u009b\u0085ü\u00a0\x7f\r\u4e16\"\x00"
	const want = "a\tb\n\\u001b[2J\\u009b\\u0085ü\u00a0\\u007f\\u000d\u4e16\"\\u0000"
	for size := 1; size <= len(text); size++ {
		var b bytes.Buffer
		w := &Writer{To: &b}
		for rest := text; rest != ""; {
			part := rest[:min(size, len(rest))]
			if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
				t.Fatal(n, err)
			}
			rest = rest[len(part):]
		}
		if b.String() != want {
			t.Errorf("in pieces of %d: %q, want %q", size, b.String(), want)
		}
	}
	if Raw(&Writer{To: &strings.Builder{}}).(*strings.Builder) == nil {
		t.Error("Raw")
	}
}

func BenchmarkWriter(b *testing.B) {
	text := []byte(strings.Repeat("a line of a log\n", 64))
	w := &Writer{To: &bytes.Buffer{}}
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		w.To.(*bytes.Buffer).Reset()
		w.Write(text)
	}
}

func TestWrap(t *testing.T) {
	if got := slices.Collect(Wrap("a bc  def incomprehensible g", 6)); !slices.Equal(got, []string{"a bc", "def", "incomprehensible", "g"}) {
		t.Errorf("%q", got)
	}
}

func TestWrapKeepsANumberWithItsUnit(t *testing.T) {
	for text, want := range map[string][]string{
		"used 84 % of":   {"used", "84 % of"},
		"(at 1.5 µs).":   {"(at", "1.5 µs)."},
		"at 300 Mbit/s":  {"at", "300 Mbit/s"},
		"used 84 hosts":  {"used 84", "hosts"},
		"% in the bytes": {"% in the", "bytes"},
	} {
		if got := slices.Collect(Wrap(text, 8)); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// The tests of cmd/stampede show that a terminal is taken for one.
func TestDevicesAreNoTerminals(t *testing.T) {
	for _, path := range []string{os.DevNull, "/dev/zero", "printable.go"} {
		f, err := os.Open(path)
		if err != nil {
			continue // not every system has /dev/zero
		}
		defer f.Close()
		if IsTerminal(f) {
			t.Errorf("%s is taken for a terminal", path)
		}
	}
}
