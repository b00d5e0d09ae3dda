package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// parts are the types whose methods must be in files that begin with the name of the type, by package.
var parts = map[string][]string{
	"evs": {
		"Processor", "Handle", "controls", "dialed", "fanout", "keyring", "lifetime", "local", "loop", "mailbox",
		"network", "published", "sendQueue", "turn", "watcher",
	},
	"internal/protocol/member": {
		"challenges", "copies", "formation", "hearing", "leaving", "listener", "neighbours", "outbox", "ownID",
		"pathSizes", "pauseDetector", "peer",
	},
}

func TestMethodsAreInFilesOfTheirType(t *testing.T) {
	method := regexp.MustCompile(`(?m)^func \(\w+ \*?(\w+)\) (\w+)`)
	for dir, types := range parts {
		files, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s has no files: %v", dir, err)
		}
		for _, file := range files {
			name := filepath.Base(file)
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range method.FindAllStringSubmatch(string(text), -1) {
				if prefix := strings.ToLower(m[1]); slices.Contains(types, m[1]) && !strings.HasPrefix(name, prefix) {
					t.Errorf("%s/%s: move %s.%s to a file that begins with %s", dir, name, m[1], m[2], prefix)
				}
			}
		}
	}
}
