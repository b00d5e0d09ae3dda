package fabric

import (
	"fmt"
	"strconv"
	"strings"
)

// figure writes a number with three significant digits, and without an exponent.
func figure(v float64) string {
	v, _ = strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64)
	return strconv.FormatFloat(v, 'f', -1, 64)
}

func percent(share float64) string { return figure(100*share) + " %" }

// bits writes a rate.
func bits(rate float64) string {
	if rate >= 999.5e6 {
		return figure(rate/1e9) + " Gbit/s"
	}
	return figure(float64(int(rate/1e5))/10) + " Mbit/s"
}

func word(n int) string {
	if words := []string{"none", "one", "two", "three"}; n < len(words) {
		return words[n]
	}
	return strconv.Itoa(n)
}

func times(n uint64) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprint(n, " times")
}

// list lists hosts.
func list(names []string) string { return bounded(names, ", ") }

// bounded joins the first words, and counts the rest.
func bounded(words []string, between string) string {
	const most = 8
	if len(words) <= most {
		return strings.Join(words, between)
	}
	return fmt.Sprintf("%s and %d more", strings.Join(words[:most], between), len(words)-most)
}
