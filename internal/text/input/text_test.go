package input

import (
	"bufio"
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
	crlf := strings.ReplaceAll(want, "\n", "\r\n")
	for name, text := range map[string]string{
		"plain": want, "Windows": crlf, "old Mac": strings.ReplaceAll(want, "\n", "\r"), "with a mark": "\ufeff" + crlf,
		"UTF-16": utf16Text("\ufeff"+crlf, false), "UTF-16, big-endian": utf16Text("\ufeff"+crlf, true), "UTF-16 without a mark": utf16Text(crlf, false),
	} {
		if got := Text([]byte(text)); string(got) != want {
			t.Errorf("%s: %q", name, got)
		}
		r, err := TextReader(bufio.NewReader(strings.NewReader(text)))
		if err != nil {
			t.Fatal(err)
		}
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

func TestStraight(t *testing.T) {
	for text, want := range map[string]string{
		`id = “a”`: `id = "a"`, `id = „a“ # „b“`: `id = "a" # „b“`, `id = ‘a’`: `id = 'a'`, `id = "“a”" # ”`: `id = "“a”" # ”`, `a = "\"“" `: `a = "\"“" `,
		"a = ”x”\nb = ”y”": "a = \"x\"\nb = \"y\"", `plain = "x"`: `plain = "x"`, "id\u00a0= \"a\u00a0b\"": "id = \"a\u00a0b\"",
	} {
		if got := string(Straight([]byte(text))); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}
