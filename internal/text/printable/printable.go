// Package printable makes text from others safe to show. A terminal takes control characters for commands, and a line break lets a text
// look like a line of this program.
//
// Line, Lines and Fields are for texts that are known to come from others. Writer filters all output to the terminal, in case
// such a text was overlooked.
package printable

import (
	"iter"
	"reflect"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line returns text on one line without control characters: characters that cannot be printed, and backslashes, are written as in a
// Go string.
func Line(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return r == '\\' || !unicode.IsPrint(r) }) {
		return text
	}
	quoted := strconv.Quote(text)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// Lines is Line for a text of several lines. All but the first are indented, so that none looks like a line of this program.
func Lines(text string) string {
	lines := strings.Split(strings.TrimRight(text, "\r\n"), "\n")
	for i, l := range lines {
		l = strings.TrimSuffix(l, "\r")
		indent := l[:len(l)-len(strings.TrimLeft(l, "\t"))] // a stack of Go has tabs
		lines[i] = indent + Line(l[len(indent):])
	}
	return strings.Join(lines, "\n  ")
}

// Wrap breaks text between words into lines of at most width characters, unless a word is longer.
// A number and its unit count as one word.
func Wrap(text string, width int) iter.Seq[string] {
	return func(yield func(string) bool) {
		line := ""
		for _, word := range wordsWithUnits(text) {
			if line != "" && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
				if !yield(line) {
					return
				}
				line = ""
			}
			line = strings.TrimPrefix(line+" "+word, " ")
		}
		if line != "" {
			yield(line)
		}
	}
}

// wordsWithUnits splits text into words, and keeps each unit with the number before it.
func wordsWithUnits(text string) (words []string) {
	afterNumber := false
	for word := range strings.FieldsSeq(text) {
		if afterNumber && isUnit(strings.TrimRight(word, ".,;:)")) {
			words[len(words)-1] += " " + word
		} else {
			words = append(words, word)
		}
		last, _ := utf8.DecodeLastRuneInString(word)
		afterNumber = unicode.IsDigit(last)
	}
	return words
}

func isUnit(word string) bool {
	switch word {
	case "%", "ns", "µs", "ms", "s", "B", "bytes", "kB", "MB", "GB", "KiB", "MiB", "GiB":
		return true
	}
	return strings.HasSuffix(word, "/s")
}

// Fields applies Line to all strings that v points to, for what has been decoded from JSON.
func Fields(v any) { clean(reflect.ValueOf(v)) }

func clean(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		clean(v.Elem())
	case reflect.Interface:
		if !v.IsNil() {
			v.Set(cleaned(v.Elem()))
		}
	case reflect.String:
		v.SetString(Line(v.String()))
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				clean(v.Field(i))
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if v.Type().Elem().Kind() <= reflect.Complex128 { // numbers
				break
			}
			clean(v.Index(i))
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			value := cleaned(v.MapIndex(key))
			v.SetMapIndex(key, reflect.Value{})
			v.SetMapIndex(cleaned(key), value)
		}
	}
}

func cleaned(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	clean(c)
	return c
}
