package input

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

// utf16Text returns a text as Windows saves it as "Unicode", or with the other order of bytes.
func utf16Text(text string, bigEndian bool) string {
	var b strings.Builder
	for _, u := range utf16.Encode([]rune(text)) {
		if bigEndian {
			b.Write([]byte{byte(u >> 8), byte(u)})
		} else {
			b.Write([]byte{byte(u), byte(u >> 8)})
		}
	}
	return b.String()
}

func TestText(t *testing.T) {
	const want = "grüße 😀\nzwei\n"
	for name, text := range map[string]string{
		"plain": want, "with a mark": "\ufeff" + want,
		"UTF-16": utf16Text("\ufeff"+want, false), "UTF-16, big-endian": utf16Text("\ufeff"+want, true),
	} {
		if got := Text([]byte(text)); string(got) != want {
			t.Errorf("%s: %q", name, got)
		}
		r := TextReader(strings.NewReader(text))
		if got, err := io.ReadAll(iotest.OneByteReader(r)); err != nil || string(got) != want {
			t.Errorf("%s: read %q, %v", name, got, err)
		}
	}
	for _, text := range []string{"", "a", "\n", "# gr\xfc\n"} {
		if got := Text([]byte(text)); string(got) != text {
			t.Errorf("%q: %q", text, got)
		}
	}
}
