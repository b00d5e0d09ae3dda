package main

import (
	"os"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestDumpTellsUnknownFormatsFromWrongFiles(t *testing.T) {
	damaged, err := os.ReadFile("../../wire/wireshark/sample.pcap")
	testenv.Must(t, err)
	clear(damaged[:4096])
	for _, c := range []struct {
		content string
		status  int
		notice  string
	}{
		{string(damaged), 1, "a damaged capture"},
		{"\x89PNG\r\n\x1a\n", 1, "a picture"},
		{"\x01\x02\x03", 0, "the format is unknown"},
	} {
		o := run(t, "dump", testenv.TempFile(t, "input", []byte(c.content)))
		if o.status != c.status || !strings.Contains(o.stderr, c.notice) {
			t.Errorf("status %d and %q, want %d and %q", o.status, o.stderr, c.status, c.notice)
		}
	}
}
