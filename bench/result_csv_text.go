package bench

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"io"
	"slices"
	"strings"
)

// maxCSVStart is the number of bytes at the start of a file in which the header of writeCSV is searched.
const maxCSVStart = 16 << 10

// csvFormat says how a spreadsheet or an editor has saved a file of writeCSV.
type csvFormat struct {
	separator  byte
	lineEnd    byte // LF, or the lone CR of Excel's format for the Macintosh
	titleLines int  // number of lines above the header, such as a title or Excel's "sep=;"
}

// findCSVHeader skips the lines above the header of writeCSV. If text has no such header, it consumes nothing.
func findCSVHeader(text *bufio.Reader) (f csvFormat, found bool) {
	start, _ := text.Peek(maxCSVStart) // A shorter file is no error.
	f.lineEnd = '\n'
	if bytes.Count(start, []byte{'\r'}) > bytes.Count(start, []byte{'\n'})+1 { // The start may end within a CR LF.
		f.lineEnd = '\r'
	}
	offset := 0
	for line := range bytes.SplitAfterSeq(start, []byte{f.lineEnd}) {
		for _, separator := range []byte(",;\t|") {
			f.separator = separator
			if f.isHeader(line) {
				text.Discard(offset)
				return f, true
			}
		}
		offset += len(line)
		f.titleLines++
	}
	return csvFormat{}, false
}

// isHeader reports whether a line is the header of writeCSV, in which a user may have moved or renamed a column.
func (f csvFormat) isHeader(line []byte) bool {
	const needed = 3
	if bytes.Count(line, []byte{f.separator}) < needed {
		return false
	}
	head := columnNames(strings.Split(strings.ReplaceAll(string(line), `"`, ""), string(f.separator)))
	typical := []string{"suite", "scenario", "engine", "guarantee"}
	return len(filter(typical, func(name string) bool { return slices.Contains(head, name) })) >= needed
}

// columnNames spells the cells of a header as writeCSV does, so that "Gap ms" becomes gap_ms. If the header also has
// the exact name, the other spelling is a column that the user has added, and stays as it is.
func columnNames(cells []string) []string {
	exact := map[string]bool{}
	for _, cell := range cells {
		exact[cell] = true
	}
	names := slices.Clone(cells)
	for i, cell := range cells {
		if name := strings.Join(strings.Fields(strings.ToLower(cell)), "_"); !exact[name] {
			names[i] = name
		}
	}
	return names
}

// newReader returns a reader for the text that findCSVHeader has left. Its line numbers are those of the whole file.
func (f csvFormat) newReader(text io.Reader) *csv.Reader {
	title := strings.NewReader(strings.Repeat("\n", f.titleLines)) // Package csv counts empty lines, and skips them.
	r := csv.NewReader(io.MultiReader(title, &unpadded{r: text, csvFormat: f}))
	r.Comma = rune(f.separator)
	r.FieldsPerRecord = -1
	return r
}

// unpadded is a reader that drops the blanks before a cell and after its closing quote. Package csv refuses the
// latter, and its TrimLeadingSpace would also drop the empty cells of a file with tabs. Its lines end with LF.
type unpadded struct {
	csvFormat
	r      io.Reader
	quoted bool // whether a quote is open
	inText bool // whether the last byte that was kept is part of a cell's text
}

func (u *unpadded) Read(b []byte) (kept int, err error) {
	for kept == 0 && err == nil && len(b) > 0 {
		var n int
		n, err = u.r.Read(b)
		for _, c := range b[:n] {
			blank := c != u.separator && (c == ' ' || c == '\t')
			if blank && !u.quoted && !u.inText {
				continue
			}
			if c == u.lineEnd {
				c = '\n'
			}
			if c == '"' {
				u.quoted = !u.quoted
			}
			u.inText = c != '"' && c != '\n' && c != u.separator
			b[kept] = c
			kept++
		}
	}
	return kept, err
}
