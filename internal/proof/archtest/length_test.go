package archtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/proof/doctest"
	"stampede/internal/proof/testenv"
)

// manual lists the documents that are meant to be read.
var manual = []string{
	"README.md", "CHANGELOG.md", "docs/*.md", "docs/decisions/*.md", "examples/*/README.md", "fuzz/README.md",
}

// mostWords limits the manual, without generated text. Words are counted as by wc -w.
const mostWords = 28_000

func TestManualIsShort(t *testing.T) {
	total, pages := 0, ""
	for _, pattern := range manual {
		paths, err := filepath.Glob(root + pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s matches no file: %v", pattern, err)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			testenv.Must(t, err)
			prose, err := doctest.Prose(string(text))
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			words := len(strings.Fields(prose))
			total += words
			pages += fmt.Sprintf("%6d %s\n", words, strings.TrimPrefix(filepath.ToSlash(path), root))
		}
	}
	t.Logf("\n%s%6d in all", pages, total)
	if total > mostWords {
		t.Errorf("the manual has %d words too many: say each thing once, or generate it", total-mostWords)
	}
}
