package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// inlineCases has inline commands that set k, and a part of the error if they are to be refused.
var inlineCases = []struct{ line, problem string }{
	{`SET k v`, ""},
	{`  SET  k  "a b\n\r\t\"c\\ \q"`, ""},
	{`SET k 'it\'s "so"'`, ""},
	{`SET k "\\x41 it's"`, ""},
	{`SET k ""`, ""},
	{`SET k a\b\x41`, ""},
	{"SET k \"a\tb\"", ""},
	{`SET k "caf\xc3\xa9"`, `\x`},
	{`SET k "\a"`, `\a`},
	{`SET k "\b"`, `\b`},
	{`SET k 'C:\temp\new'`, "single quotes"},
	{`SET k 'a\\'`, "single quotes"},
	{"SET k v\tNX", "white space"},
	{"SET k v\r", "white space"},
	{"SET k \fv", "white space"},
	{"SET k a\x00b", "zero byte"},
	{`SET k a"b"`, "unbalanced"},
	{`$7 SET k v`, "expected '*'"},
}

func TestInlineCommandStoresWhatRedisStoresOrIsRefused(t *testing.T) {
	theirs := dialRedis(t)
	_, address := open(t, 1)
	for _, c := range inlineCases {
		got := replies(t, address, c.line+"\r\nGET k\r\nQUIT\r\n")
		if c.problem != "" {
			if !strings.HasPrefix(got, "-ERR Protocol error: ") || !strings.Contains(got, c.problem) || strings.Contains(got, "+OK") {
				t.Errorf("%q: %q, want only an error with %q", c.line, got, c.problem)
			}
			continue
		}
		theirs.send(t, []byte(c.line+"\r\n"))
		if want := theirs.reply(t) + theirs.do(t, "GET", "k") + "+OK\r\n"; got != want {
			t.Errorf("%q: the replies are %q, and those of Redis %q", c.line, got, want)
		}
	}
}

// An accepted line without quotes must split at white space, and no accepted line may take more than itself.
func FuzzInline(f *testing.F) {
	for _, c := range inlineCases {
		f.Add([]byte(c.line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		if bytes.HasPrefix(line, []byte("*")) || bytes.Contains(line, []byte("\n")) {
			return
		}
		complete, got, rest, problem := next(slices.Concat(line, []byte("\r\nPING\r\n")), nil)
		if problem != "" {
			return
		}
		if !complete || string(rest) != "PING\r\n" {
			t.Fatalf("%q: complete is %v, and the rest %q", line, complete, rest)
		}
		want := bytes.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\v\f\x00", r) })
		if !bytes.ContainsAny(line, `"'`) && !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%q: the words are %q, want %q", line, got, want)
		}
	})
}
