package conf

import (
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A wrong file gives short errors, one on each line, whatever is in it.
func TestErrorsAreShort(t *testing.T) {
	testenv.NotShort(t)
	var text strings.Builder
	text.WriteString("[daemon]\nhold-users = [\"\\n\"]\nlog-level = \"" + strings.Repeat("x", 100_000) + "\"\n")
	for range 50_000 {
		text.WriteString("unknown = 1\n")
	}
	err := New().parse("f", []byte(text.String()))
	if err == nil {
		t.Fatal("no error")
	}
	lines := strings.Split(err.Error(), "\n")
	if len(err.Error()) > 3000 || len(lines) != maxErrors+1 || !strings.HasPrefix(lines[0], `f:2: daemon.hold-users: "\n" is not a user`) ||
		!strings.HasPrefix(lines[19], "f:21: ") || lines[20] != "f: and 49982 more errors" {
		t.Error(err)
	}
}
