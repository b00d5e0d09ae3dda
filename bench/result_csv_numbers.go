package bench

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// csvNumbers reads the numbers of one CSV file, which a spreadsheet may have saved in the notation of any country.
//
// A cell such as 103,176 or 103.176 is ambiguous, because its mark may separate either decimals or thousands. It is
// read as a decimal fraction, and the file is refused unless its other cells show that this is its decimal mark.
type csvNumbers struct {
	resaved     bool               // whether the file has another separator than writeCSV uses
	decimalMark string             // "." or ","; "" = not known yet
	ambiguous   map[string]csvCell // first ambiguous cell with each mark
}

// The group in each of these patterns is the mark.
var (
	fractionalNumber = regexp.MustCompile(`^[-+]?\d*([.,])\d+(?:[eE][-+]?\d+)?$`)
	ambiguousNumber  = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}([.,])\d{3}$`)
)

func newCSVNumbers(separator rune) *csvNumbers {
	n := &csvNumbers{resaved: separator != ',', ambiguous: map[string]csvCell{}}
	if !n.resaved {
		n.decimalMark = "."
	}
	return n
}

// observe notes the decimal mark of a cell, if it clearly has one. A comma takes precedence, because only the spreadsheet
// can have written it, whereas points may remain in cells that it has kept as text.
func (n *csvNumbers) observe(text string) {
	if n.decimalMark == "," {
		return
	}
	if m := fractionalNumber.FindStringSubmatch(text); m != nil && !ambiguousNumber.MatchString(text) {
		n.decimalMark = m[1]
	}
}

// parse returns the number in a cell, or 0 if it is empty. The number counts only if check succeeds.
func (n *csvNumbers) parse(c csvCell) (float64, error) {
	if m := ambiguousNumber.FindStringSubmatch(c.text); m != nil {
		n.ambiguous[m[1]] = cmp.Or(n.ambiguous[m[1]], c)
	}
	v, err := parseDecimal(c.text)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return 0, c.refuse("is not a number: save it without units or thousands separators")
	}
	return v, nil
}

func parseDecimal(text string) (float64, error) {
	return strconv.ParseFloat(strings.Replace(cmp.Or(text, "0"), ",", ".", 1), 64)
}

// check returns an error if a cell is still ambiguous after the whole file has been observed.
func (n *csvNumbers) check() error {
	for _, mark := range []string{",", "."} {
		if c, found := n.ambiguous[mark]; found && mark != n.decimalMark {
			return c.refuseAsAmbiguous()
		}
	}
	return nil
}

// checkThroughput refuses an ambiguous number of messages/s that is far too low for the MB/s of its run. A spreadsheet
// that expects decimal commas keeps 15048.7 as text, and may write 103176 as 103.176, so that points have both meanings.
func (n *csvNumbers) checkThroughput(messages csvCell, megabytes string, size int) error {
	const tolerance = 30 // about halfway to the factor 1000, because the MB/s may have been rounded
	rate, _ := parseDecimal(messages.text)
	mbPerS, _ := parseDecimal(megabytes) // A cell without a number contradicts nothing.
	if n.resaved && messages.ambiguous() && mbPerS*1e6 > tolerance*rate*float64(size) {
		return messages.refuseAsAmbiguous()
	}
	return nil
}

// csvCell is a cell and its place in the file.
type csvCell struct {
	text, column string
	line         int
}

func (c csvCell) ambiguous() bool { return ambiguousNumber.MatchString(c.text) }

func (c csvCell) refuse(reason string) error {
	return fmt.Errorf("line %d: %.20q in the column %s %s", c.line, c.text, c.column, reason)
}

func (c csvCell) refuseAsAmbiguous() error {
	return c.refuse("may have decimals or a thousands separator: save it without thousands separators, and not with exactly three decimals")
}
