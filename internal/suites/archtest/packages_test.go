package archtest

import (
	"flag"
	"fmt"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/doctest"
	"stampede/internal/testkit/testenv"
)

var update = flag.Bool("update", false, "write the generated parts of documents")

// docs/architecture.md lists the public packages of the plan and the other modules, each with the first
// sentence of its comment. Internal packages, examples and the parts of bench are not listed, but need a comment, too.
func TestPackageList(t *testing.T) {
	var rows []string
	add := func(path, note string) {
		rows = append(rows, fmt.Sprintf("| [%s](../%[1]s)%s | %s |\n", path, note, synopsis(t, path)))
	}
	for _, p := range plan {
		if p.pure {
			add(p.path, " (pure)")
		} else {
			add(p.path, "")
		}
	}
	modules, err := filepath.Glob(root + "*/*/go.mod")
	testenv.Must(t, err)
	for _, m := range modules {
		dir := filepath.ToSlash(filepath.Dir(m))
		if code, _ := filepath.Glob(dir + "/*.go"); len(code) > 0 {
			add(strings.TrimPrefix(dir, root), " (a module of its own)")
		}
	}
	// A package stands before those below it.
	slices.SortFunc(rows, func(a, b string) int {
		return strings.Compare(strings.Replace(a, "]", " ", 1), strings.Replace(b, "]", " ", 1))
	})
	rows = slices.DeleteFunc(rows, func(row string) bool {
		return strings.Contains(row, "/internal/") || strings.Contains(row, "../examples/") || strings.Contains(row, "../bench/")
	})
	table := "\n| package | |\n|---|---|\n" + strings.Join(rows, "") + "\n"
	const command = "go test ./internal/suites/archtest -run TestPackageList -update"
	doctest.Generated(t, root+"docs/architecture.md", command, table, *update)
}

// synopsis returns the first sentence of a package's comment, after "Package name".
func synopsis(t *testing.T, path string) string {
	t.Helper()
	names, err := filepath.Glob(root + path + "/*.go")
	testenv.Must(t, err)
	for _, name := range names {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.PackageClauseOnly|parser.ParseComments)
		testenv.Must(t, err)
		words := strings.SplitN(new(doc.Package).Synopsis(f.Doc.Text()), " ", 3)
		if len(words) == 3 && (words[0] == "Package" || words[0] == "Command") {
			return strings.ReplaceAll(strings.TrimSuffix(words[2], "."), "|", `\|`)
		}
	}
	t.Errorf("%s has no package comment", path)
	return ""
}
