package archtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// If a signal's context restores the default effect at once, a copy of the signal kills the program while it cleans up.
func TestExamplesSurviveACopyOfTheirSignal(t *testing.T) {
	for _, pattern := range []string{"examples/*/*.go", "docs/*.md", "README.md"} {
		paths, _ := filepath.Glob(filepath.Join("../../..", pattern))
		if len(paths) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(text), "signal.NotifyContext(") && strings.Contains(string(text), "context.AfterFunc(ctx, stop)") {
				t.Errorf("%s: keep catching signals during the shutdown, as examples/counter does", path)
			}
		}
	}
}
