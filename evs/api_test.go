package evs

import (
	"bytes"
	"flag"
	"go/ast"
	"go/build"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write testdata/api.txt")

// exported returns the exported declarations of this package without comments and
// function bodies, and the files that they are from.
func exported(t *testing.T) (declarations []string, files []*ast.File) {
	t.Helper()
	pkg, err := build.ImportDir(".", 0)
	must(t, err)
	set := token.NewFileSet()
	for _, name := range pkg.GoFiles {
		f, err := parser.ParseFile(set, name, nil, 0)
		must(t, err)
		ast.FileExports(f)
		files = append(files, f)
		for _, d := range f.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv != nil && !exportedReceiver(d.Recv.List[0].Type) {
					continue
				}
				d.Body = nil
			case *ast.GenDecl:
				if d.Tok == token.IMPORT {
					continue
				}
			}
			var text bytes.Buffer
			must(t, printer.Fprint(&text, set, d))
			var lines []string // without the white space that depends on others
			for line := range strings.Lines(text.String()) {
				if words := strings.Fields(line); len(words) > 0 {
					indent := line[:len(line)-len(strings.TrimLeft(line, "\t"))]
					lines = append(lines, indent+strings.Join(words, " "))
				}
			}
			declarations = append(declarations, strings.Join(lines, "\n"))
		}
	}
	slices.Sort(declarations)
	return declarations, files
}

func exportedReceiver(t ast.Expr) bool {
	if p, ok := t.(*ast.StarExpr); ok {
		t = p.X
	}
	return t.(*ast.Ident).IsExported()
}

// TestAPI fails when an exported declaration changes, so that it does not happen by
// accident.
func TestAPI(t *testing.T) {
	declarations, _ := exported(t)
	got := strings.Join(declarations, "\n") + "\n"
	const golden = "testdata/api.txt"
	if *update {
		must(t, os.WriteFile(golden, []byte(got), 0o644))
	}
	want, err := os.ReadFile(golden)
	must(t, err)
	if got == string(want) {
		return
	}
	before := strings.Split(string(want), "\n")
	for line := range strings.SplitSeq(got, "\n") {
		if !slices.Contains(before, line) {
			t.Errorf("new or changed: %s", line)
		}
	}
	t.Error("the exported API has changed: note it in CHANGELOG.md, and run go test ./evs -run TestAPI -update")
}

// TestAPIStandsAlone: whoever reads the documentation of this package finds every type in
// it that the package uses, or in a package that can be imported.
func TestAPIStandsAlone(t *testing.T) {
	_, files := exported(t)
	for _, f := range files {
		internal := map[string]bool{}
		for _, i := range f.Imports {
			path := strings.Trim(i.Path.Value, `"`)
			internal[path[strings.LastIndexByte(path, '/')+1:]] = strings.Contains(path, "/internal/")
		}
		check := func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectorExpr:
				if p, ok := n.X.(*ast.Ident); ok && internal[p.Name] {
					t.Errorf("%s.%s is the type of something exported", p.Name, n.Sel.Name)
				}
				return false
			case *ast.Field: // of a struct, an interface, or a function
				if id, ok := n.Type.(*ast.Ident); ok && !id.IsExported() && types.Universe.Lookup(id.Name) == nil {
					t.Errorf("%s is the type of something exported", id.Name)
				}
			}
			return true
		}
		for _, d := range f.Decls {
			if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.TYPE {
				ast.Inspect(g, check)
			}
			if fn, ok := d.(*ast.FuncDecl); ok && (fn.Recv == nil || exportedReceiver(fn.Recv.List[0].Type)) {
				ast.Inspect(fn.Type, check)
			}
		}
	}
}
