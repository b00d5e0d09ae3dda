package input

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
)

// Text converts a text from an editor to UTF-8 with line feeds between the lines. The input may have a byte order mark, be in UTF-16, which
// Windows calls Unicode, or have other line endings. A text in another encoding stays as it is, because it may differ in comments only.
func Text(b []byte) []byte {
	b = bytes.TrimPrefix(b, []byte("\xef\xbb\xbf"))
	if order := orderOf(b); order >= 0 {
		units := make([]uint16, 0, len(b)/2)
		for i := 0; i+1 < len(b); i += 2 {
			units = append(units, uint16(b[i+order])<<8|uint16(b[i+1-order]))
		}
		b = []byte(strings.TrimPrefix(string(utf16.Decode(units)), "\ufeff"))
	}
	b = bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
}

// orderOf returns the byte order of a text in UTF-16: 0 for big-endian, 1 for little-endian. It returns -1 for other texts.
func orderOf(b []byte) int {
	switch {
	case len(b) < 2:
	case b[0] == 0xfe && b[1] == 0xff, b[0] == 0 && b[1] != 0:
		return 0
	case b[0] == 0xff && b[1] == 0xfe, b[0] != 0 && b[1] == 0:
		return 1
	}
	return -1
}

// TextFile is File for a text.
func TextFile(ctx context.Context, path, kind string, most int64) ([]byte, error) {
	b, err := File(ctx, path, kind, most)
	return Text(b), err
}

// maxWide is the length of the longest text in UTF-16 that TextReader reads.
const maxWide = 64 << 20

// TextReader is Text for a stream.
func TextReader(r *bufio.Reader) (io.Reader, error) {
	start, _ := r.Peek(3) // the next read returns the error
	if string(start) == "\xef\xbb\xbf" {
		r.Discard(3)
		return &lineEnds{r: r}, nil
	}
	if orderOf(start) < 0 {
		return &lineEnds{r: r}, nil
	}
	b, err := io.ReadAll(io.LimitReader(r, maxWide+1))
	if err == nil && len(b) > maxWide {
		err = fmt.Errorf("a text in UTF-16 can have %d bytes: save it in UTF-8", maxWide)
	}
	return bytes.NewReader(Text(b)), err
}

// lineEnds is a reader that replaces CR and CR LF by LF. It does not wait for the byte after a CR, which would delay a
// line from a pipe.
type lineEnds struct {
	r       *bufio.Reader
	afterCR bool // whether the last byte from r was a CR
}

func (l *lineEnds) Read(b []byte) (int, error) {
	n, err := l.r.Read(b)
	if !l.afterCR && bytes.IndexByte(b[:n], '\r') < 0 {
		return n, err
	}
	text := b[:0]
	for _, c := range b[:n] {
		if c == '\r' {
			text = append(text, '\n')
		} else if c != '\n' || !l.afterCR {
			text = append(text, c)
		}
		l.afterCR = c == '\r'
	}
	return len(text), err
}

// Straight replaces the curly quotes and hard spaces that word processors make. It leaves those inside other quotes, and those in
// comments, which begin with #.
func Straight(text []byte) []byte {
	if !bytes.ContainsAny(text, "“”„‘’\u00a0") {
		return text
	}
	var b bytes.Buffer
	end := rune(0) // the quote that ends the current string, '#' in a comment, or 0 outside both
	escaped := false
	for _, r := range string(text) {
		switch {
		case r == '\n':
			end = 0
		case end == '#':
		case end == 0 && r == '\u00a0': // a space that does not break
			r = ' '
		case end == 0 && r == '#':
			end = '#'
		case end == 0 && strings.ContainsRune("“”„", r):
			end, r = '”', '"'
		case end == 0 && strings.ContainsRune("‘’", r):
			end, r = '’', '\''
		case end == 0 && (r == '"' || r == '\''):
			end = r
		case end == '”' && (r == '”' || r == '“' || r == '"'):
			end, r = 0, '"'
		case end == '’' && (r == '’' || r == '‘' || r == '\''):
			end, r = 0, '\''
		case end == r && !escaped:
			end = 0
		}
		escaped = r == '\\' && end == '"' && !escaped
		b.WriteRune(r)
	}
	return b.Bytes()
}
