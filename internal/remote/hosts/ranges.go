package hosts

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// expand returns the names that a pattern with ranges in brackets stands for. It checks the limits
// before each step, so its work is bounded whatever the pattern.
func expand(pattern string) ([]string, error) {
	parts, length, count := [][]string{}, 0, 1
	for rest := pattern; rest != ""; {
		text, after, found := strings.Cut(rest, "[")
		inside, after, closed := strings.Cut(after, "]")
		values := []string{""}
		if found && !closed {
			return nil, fmt.Errorf("%.80q has a [ without its ]", pattern)
		} else if found {
			var err error
			if values, err = rangeValues(inside, MaxListed/count); errors.Is(err, errTooMany) {
				return nil, fmt.Errorf("%.80q stands for %w", pattern, err)
			} else if err != nil {
				return nil, err
			}
		}
		longest := 0
		for _, v := range values {
			longest = max(longest, len(v))
		}
		if length += len(text) + longest; length > maxNameBytes {
			return nil, fmt.Errorf("%.40q… is longer than %d bytes, which is the limit for a name", pattern, maxNameBytes)
		}
		parts, count, rest = append(parts, []string{text}, values), count*len(values), after
	}
	// Name i takes one value of each part, as a number takes its digits: the last part changes fastest.
	names := make([]string, count)
	for i := range names {
		var name strings.Builder
		period := count
		for _, values := range parts {
			period /= len(values)
			name.WriteString(values[i/period%len(values)])
		}
		names[i] = name.String()
	}
	return names, nil
}

// rangeValues returns the values between two brackets, which are written as for Slurm ("01-03,7") or
// for Ansible ("01:03", "1:9:2", "a:f"). It returns errTooMany if there are more than limit.
func rangeValues(inside string, limit int) (values []string, err error) {
	const maxDigits = 18 // most decimal digits that always fit into an int64
	for part := range strings.SplitSeq(inside, ",") {
		from, to, isRange := strings.Cut(part, "-")
		step := uint64(1)
		if !isRange {
			if from, to, isRange = strings.Cut(part, ":"); !isRange {
				to = from
			} else if end, by, ok := strings.Cut(to, ":"); ok {
				to = end
				step, _ = strconv.ParseUint(by, 10, 16)
			}
		}
		first, _ := strconv.ParseUint(from, 10, 64)
		last, _ := strconv.ParseUint(to, 10, 64)
		letters := isRange && isLetter(from) && isLetter(to)
		if letters {
			first, last = uint64(from[0]), uint64(to[0])
		}
		if !letters && !(isNumber(from) && isNumber(to)) || max(len(from), len(to)) > maxDigits || last < first || step == 0 {
			return nil, fmt.Errorf("[%.40s] is not a range of numbers, such as [1-16]", part)
		}
		if (last-first)/step >= uint64(limit-len(values)) {
			return nil, errTooMany
		}
		for n := first; n <= last; n += step {
			if letters {
				values = append(values, string(rune(n)))
			} else {
				values = append(values, fmt.Sprintf("%0*d", len(from), n))
			}
		}
	}
	return values, nil
}

func isLetter(s string) bool { return len(s) == 1 && 'a' <= s[0] && s[0] <= 'z' }
