package fuzzer

import (
	"bytes"
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Target is a function that "go test -fuzz" runs.
type Target struct{ pkg, dir, name string }

// String returns the target as the arguments of stampede fuzz name it.
func (t *Target) String() string { return t.relativeDir() + " " + t.name }

// relativeDir returns the target's package as the arguments of stampede fuzz name it.
func (t *Target) relativeDir() string {
	if here, err := os.Getwd(); err == nil {
		if relative, err := filepath.Rel(here, t.dir); err == nil {
			return strings.TrimSuffix("./"+relative, "/.")
		}
	}
	return t.dir
}

func (t *Target) inPackageWire() bool { return strings.HasSuffix(t.pkg, "/wire") }
func (t *Target) inPackageFuzz() bool { return strings.HasSuffix(t.pkg, "/fuzz") }

// Targets returns the targets in the packages that a pattern names. If name is not "", it returns
// only the target of this name.
func Targets(ctx context.Context, pattern, name string) (all []Target, err error) {
	const each = `{{$.ImportPath}}|{{$.Dir}}|{{.}}{{"\n"}}{{end}}`
	list := exec.CommandContext(ctx, "go", "list", "-f", "{{range .TestGoFiles}}"+each+"{{range .XTestGoFiles}}"+each, pattern)
	var problem bytes.Buffer
	list.Stderr = &problem
	files, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("run this in a clone of the repository, or name a --target: go list: %w: %s", err, bytes.TrimSpace(problem.Bytes()))
	}
	for line := range strings.Lines(string(files)) {
		file := strings.Split(strings.TrimSpace(line), "|")
		if len(file) != 3 {
			continue // an empty line ends the files of a package
		}
		source, err := parser.ParseFile(token.NewFileSet(), filepath.Join(file[1], file[2]), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, d := range source.Decls {
			f, ok := d.(*ast.FuncDecl)
			if ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Fuzz") && (name == "" || name == f.Name.Name) {
				all = append(all, Target{file[0], file[1], f.Name.Name})
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s in %s", strings.TrimSpace("there is no fuzz target "+name), pattern)
	}
	return all, nil
}
