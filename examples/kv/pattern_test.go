package main

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// TestPatterns compares with the answers of Redis 7.0.15 to KEYS, sorted. The first key is empty.
func TestPatterns(t *testing.T) {
	keys := strings.Split(` * - /x ? [ [a \ ] ^ a a/b a/b/c a] ax b bx c x é`, " ")
	for _, c := range []struct{ pattern, want string }{
		{``, ``},
		{`*`, ` * - /x ? [ [a \ ] ^ a a/b a/b/c a] ax b bx c x é`},
		{`**`, `* - /x ? [ [a \ ] ^ a a/b a/b/c a] ax b bx c x é`},
		{`?`, `* - ? [ \ ] ^ a b c x`},
		{`??`, `/x [a a] ax bx é`},
		{`a*`, `a a/b a/b/c a] ax`},
		{`*x`, `/x ax bx x`},
		{`*/*`, `/x a/b a/b/c`},
		{`a/*`, `a/b a/b/c`},
		{`a*c`, `a/b/c`},
		{`*a*b*`, `a/b a/b/c`},
		{`[/a]x`, `/x ax`},
		{`[ab]`, `a b`},
		{`[a-c]`, `a b c`},
		{`[c-a]`, `a b c`},
		{`[^a-c]`, `* - ? [ \ ] ^ x`},
		{`[^/]x`, `ax bx`},
		{`[a^]`, `^ a`},
		{`[-a]`, `- a`},
		{`[a-]`, `] ^ a`},
		{`[a-]]`, `] ^ a`},
		{`[]`, ``},
		{`[]a]`, ``},
		{`[^]`, `* - ? [ \ ] ^ a b c x`},
		{`[^]a]`, ``},
		{`[ab`, `a b`},
		{`[a-`, `- a`},
		{`[^ab`, `* - ? [ \ ] ^ c x`},
		{`[`, ``},
		{`[^`, `* - ? [ \ ] ^ a b c x`},
		{`[\]a]`, `] a`},
		{`[\^a]`, `^ a`},
		{`[\a-c]`, `- a c`},
		{`[a\-c]`, `- a c`},
		{`\*`, `*`},
		{`\?`, `?`},
		{`\a`, `a`},
		{`a\`, ``},
		{`\\`, `\`},
		{`\`, `\`},
		{`\[a`, `[a`},
		{`a]`, `a]`},
		{`[[]a`, `[a`},
		{`??`, `/x [a a] ax bx é`},
		{`[é]`, ``},
		{`*[`, ``},
	} {
		var got []string
		m := newMatcher(c.pattern)
		for _, key := range keys {
			if m.match(key) {
				got = append(got, key)
			}
		}
		if s := strings.Join(got, " "); s != c.want {
			t.Errorf("%s: %q, want %q", c.pattern, s, c.want)
		}
	}
}

// A pattern with many stars takes no more time than its length and that of the key need.
func TestPatternWithManyStars(t *testing.T) {
	if newMatcher(strings.Repeat("a*", 1000) + "b").match(strings.Repeat("a", 100_000)) {
		t.Error("there is no b")
	}
}

// A matcher that tried the pattern at each byte of the key in turn would take 10^10 steps.
func TestLongPatternReadsALongKeyOnce(t *testing.T) {
	m := newMatcher("*" + strings.Repeat("a", 10_000) + "b")
	if key := strings.Repeat("a", 1<<20); m.match(key) || !m.match(key[:10_000]+"b") || m.match(key[:9_999]+"b") {
		t.Error("only a key that ends with 10,000 a and one b matches")
	}
}

// matchesByBacktracking is the rule of all releases, whose logs must give the same replies.
func matchesByBacktracking(pattern, key string) bool {
	if key == "" {
		return pattern == "" || pattern == "*"
	}
	rest, tried := "", "" // the pattern after the last *, and the key from where it was last tried
	for key != "" {
		if after, found := strings.CutPrefix(pattern, "*"); found {
			pattern, rest, tried = after, after, key
			continue
		}
		if pattern != "" {
			if n, ok := matchByte(pattern, key[0]); ok {
				pattern, key = pattern[n:], key[1:]
				continue
			}
		}
		if tried == "" {
			return false
		}
		tried = tried[1:]
		pattern, key = rest, tried
	}
	return strings.Trim(pattern, "*") == ""
}

func TestMatcherAgreesWithBacktracking(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	text := func(alphabet string) string {
		var b strings.Builder
		for range random.IntN(7) {
			c := string(alphabet[random.IntN(len(alphabet))])
			if c == "L" { // This moves the states across the words of a set.
				c = strings.Repeat("a", 62)
			}
			b.WriteString(c)
		}
		return b.String()
	}
	for range 20_000 {
		pattern := text(`aabL***?[]^-\`)
		m := newMatcher(pattern)
		for range 10 {
			key := text(`aaabL*]\`)
			if got, want := m.match(key), matchesByBacktracking(pattern, key); got != want {
				t.Fatalf("%q matches %q: %v, want %v", key, pattern, got, want)
			}
		}
	}
}
