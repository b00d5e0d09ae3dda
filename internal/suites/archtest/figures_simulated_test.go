package archtest

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const speedTable = "internal/sim/speed/table.txt"

// simulated returns the median of a column of the speed table, in the one row whose name matches a regular expression.
func simulated(column, row string) (string, error) {
	text, err := os.ReadFile(root + speedTable)
	if err != nil {
		return "", err
	}
	head := strings.Fields(regexp.MustCompile(`median/worst.*`).FindString(string(text)))
	lines := regexp.MustCompile(`(?m)^`+row+`.*`).FindAllString(string(text), -1)
	i := slices.Index(head, column)
	if i < 0 || len(lines) != 1 {
		return "", fmt.Errorf("%s must have the column %s and one row %s, and has %d such rows", speedTable, column, row, len(lines))
	}
	median, _, _ := strings.Cut(strings.Fields(lines[0])[i], "/")
	v, err := strconv.ParseFloat(median, 64)
	return twoDigits(v), err
}
