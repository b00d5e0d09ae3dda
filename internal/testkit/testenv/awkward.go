package testenv

import (
	"math/rand/v2"
	"strings"
)

// AwkwardString returns a short random string of the kinds that encodings tend to change. It may be empty, or have
// control characters, quotes, or bytes that are not UTF-8.
func AwkwardString(r *rand.Rand) string {
	parts := []string{"a", "A", "0", " ", "é", "\U0001F600", "\uFFFD", "\u2028", "\x00", "\r\n", `"`, `\`, "<", `\ud800`, "\xe9", "\xed\xa0\x80"}
	var b strings.Builder
	for range r.IntN(4) {
		if r.IntN(4) == 0 {
			b.WriteByte(byte(r.Uint32()))
		} else {
			b.WriteString(parts[r.IntN(len(parts))])
		}
	}
	return b.String()
}
