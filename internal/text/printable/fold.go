package printable

import (
	"bytes"
	"os"
	"unicode/utf8"

	"golang.org/x/term"
)

// FoldLines makes w break long lines between words from now on, if it writes to a terminal. A line is
// long if it exceeds the width of the terminal and Columns. Files and pipes get whole lines.
// Only lines that are passed to a single Write are measured correctly.
func (w *Writer) FoldLines() {
	f, ok := terminal(w).(*os.File)
	if !ok {
		return
	}
	width := 0
	if raw, err := f.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { width, _, _ = term.GetSize(int(fd)) })
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.width = max(width, Columns)
}

// Folds reports whether w breaks long lines.
func (w *Writer) Folds() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.width > 0
}

// foldLines breaks the lines that are longer than width at spaces. The continuation is indented more
// than the line. Other spaces are kept, and a word that is too long by itself is not broken.
func foldLines(text []byte, width int) (folded []byte) {
	for line := range bytes.Lines(text) {
		lead := len(line) - len(bytes.TrimLeft(line, " "))
		indent := bytes.Repeat([]byte(" "), min(lead+2, width/2))
		column := 0
		for len(line) > 0 {
			spaces := len(line) - len(bytes.TrimLeft(line, " "))
			end := len(line)
			if i := bytes.IndexByte(line[spaces:], ' '); i >= 0 {
				end = spaces + i
			}
			n := utf8.RuneCount(bytes.TrimSuffix(line[spaces:end], []byte("\n")))
			if column > 0 && n > 0 && column+spaces+n > width {
				folded = append(append(folded, '\n'), indent...)
				line, end, column, spaces = line[spaces:], end-spaces, len(indent), 0
			}
			folded, line, column = append(folded, line[:end]...), line[end:], column+spaces+n
		}
	}
	return folded
}
