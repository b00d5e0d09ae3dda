// Package doctest keeps the generated parts of documents true. Such a part stands between two
// lines, the first of which names the command that writes it:
//
//	<!-- generated: go test ./wire/layout -run TestFormatIsDocumented -update -->
//	...
//	<!-- end -->
package doctest

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const (
	begin = "<!-- generated: "
	end   = "<!-- end -->\n"
)

// Generated fails the test unless the part of a document that command writes is want. With
// update, it writes the part instead.
func Generated(t testing.TB, path, command, want string, update bool) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	first := begin + command + " -->\n"
	before, rest, _ := strings.Cut(string(text), first)
	got, after, ok := strings.Cut(rest, end)
	switch {
	case !ok:
		t.Fatalf("%s lacks the lines\n%s%s", path, first, end)
	case got == want:
	case !update:
		t.Errorf("%s is out of date; run: %s", path, command)
	default:
		if err := os.WriteFile(path, []byte(before+first+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// File is Generated for a file that is generated as a whole.
func File(t testing.TB, path string, want []byte, update bool) {
	t.Helper()
	if update {
		if err := os.WriteFile(path, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != string(want) {
		t.Errorf("%s is out of date (%v): run this test with -update", path, err)
	}
}

// Prose returns a document without its generated parts.
func Prose(text string) (string, error) {
	before, rest, ok := strings.Cut(text, begin)
	if !ok {
		return text, nil
	}
	part, after, ok := strings.Cut(rest, end)
	if !ok || strings.Contains(part, begin) {
		first, _, _ := strings.Cut(part, "\n")
		return "", fmt.Errorf("%s%s has no %s", begin, first, strings.TrimSpace(end))
	}
	after, err := Prose(after)
	return before + after, err
}
