package printable

import (
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Columns is the width that every terminal has.
const Columns = 80

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) (is bool) {
	if raw, err := f.SyscallConn(); err == nil { // Fd would put f into blocking mode
		raw.Control(func(fd uintptr) { is = term.IsTerminal(int(fd)) })
	}
	return is
}

// terminal returns the terminal that w leads to, or nil. A writer that passes text on has a method Unwrap.
func terminal(w io.Writer) io.Writer {
	for {
		switch t := w.(type) {
		case *os.File:
			if IsTerminal(t) {
				return t
			}
			return nil
		case interface{ Unwrap() io.Writer }:
			w = t.Unwrap()
		default:
			return nil
		}
	}
}

// Unwrap returns what w writes to.
func (w *Writer) Unwrap() io.Writer { return w.To }

// Alarm writes text that says what is wrong or missing. It is red on a terminal, unless NO_COLOR is set (no-color.org).
func Alarm(w io.Writer, text string) (n int, err error) {
	if t := terminal(w); t != nil && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" {
		io.WriteString(t, "\x1b[31m") // only this program's own commands go around w
		defer io.WriteString(t, "\x1b[m")
	}
	return io.WriteString(w, text)
}

// Fold breaks the lines of a text between words if it is for a terminal, and begins what follows with indent. A script gets them whole.
func Fold(w io.Writer, text, indent string) string {
	if terminal(w) == nil {
		return text
	}
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" {
			lines = append(lines, "")
		}
		before := line[:len(line)-len(strings.TrimLeft(line, " "))]
		after := before + indent
		for part := range Wrap(line, Columns-len(after)) {
			lines = append(lines, before+part)
			before = after
		}
	}
	return strings.Join(lines, "\n")
}
