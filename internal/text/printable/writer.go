package printable

import (
	"fmt"
	"io"
	"os"
	"sync"
)

// Stdout and Stderr are the standard output and standard error of this process.
var (
	Stdout = &Writer{To: os.Stdout}
	Stderr = &Writer{To: os.Stderr}
)

// Writer writes to a terminal, or to a file that somebody may show on one. It writes control characters as \u001b, which is also right inside
// JSON. Line breaks and tabs stay.
type Writer struct {
	To    io.Writer
	mu    sync.Mutex
	width int  // column at which long lines are wrapped; 0 = no wrapping
	half  bool // whether the last Write ended with the byte 0xc2, held back because it may begin a control character in UTF-8
}

// first is the first byte of the control characters from U+0080 on, in UTF-8.
const first = 0xc2

func (w *Writer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	clean, done := []byte(nil), 0 // b[:done] is in clean
	if w.half && len(b) > 0 {
		w.half = false
		if isControl(b[0]) {
			clean, done = fmt.Appendf(nil, `\u%04x`, b[0]), 1
		} else {
			clean = []byte{first}
		}
	}
	for i := done + ASCIIPrefix(b[done:]); i < len(b); i += 1 + ASCIIPrefix(b[i+1:]) {
		switch c := b[i]; {
		case c < ' ' && c != '\n' && c != '\t' || c == 0x7f:
			clean = fmt.Appendf(append(clean, b[done:i]...), `\u%04x`, c)
			done = i + 1
		case c != first:
		case i+1 == len(b):
			clean = append(clean, b[done:i]...)
			done, w.half = i+1, true
		case isControl(b[i+1]):
			clean = fmt.Appendf(append(clean, b[done:i]...), `\u%04x`, b[i+1])
			i++
			done = i + 1
		}
	}
	if done > 0 || clean != nil {
		clean = append(clean, b[done:]...)
	} else {
		clean = b
	}
	if w.width > 0 {
		clean = foldLines(clean, w.width)
	}
	if _, err := w.To.Write(clean); err != nil {
		return 0, err
	}
	return len(b), nil
}

// isControl returns whether c ends a control character that first begins.
func isControl(c byte) bool { return c >= 0x80 && c < 0xa0 }

// Raw returns the writer below w if w is a Writer, and otherwise w. It serves callers that write escape sequences, or bytes that the user
// wants unchanged.
func Raw(w io.Writer) io.Writer {
	if p, ok := w.(*Writer); ok {
		return p.To
	}
	return w
}
