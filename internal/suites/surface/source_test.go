package surface

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// source is the type-checked code of a module, with its Example functions and without other tests. It implements
// types.Importer. Its paths have slashes, and begin at the top of the module.
type source struct {
	t      *testing.T
	root   string
	module string
	fset   *token.FileSet

	pages    []string                  // Markdown files
	dirs     map[string]*build.Package // by directory
	packages map[string]*types.Package // by directory
	foreign  types.Importer

	uses       map[token.Pos]token.Pos // from each use of an exported name to its declaration
	interfaces []*types.Interface
}

func load(t *testing.T, root string) *source {
	goMod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	testenv.Must(t, err)
	s := &source{
		t: t, root: root, module: strings.Fields(string(goMod))[1], fset: token.NewFileSet(),
		dirs: map[string]*build.Package{}, packages: map[string]*types.Package{}, uses: map[token.Pos]token.Pos{},
	}
	s.findFiles()
	s.foreign = s.foreignImporter()
	for _, dir := range slices.Sorted(maps.Keys(s.dirs)) {
		s.Import(path.Join(s.module, dir))
		examples := slices.DeleteFunc(s.dirs[dir].XTestGoFiles, func(file string) bool { return !isExample(file) })
		s.typeCheck(path.Join(s.module, dir)+"_test", dir, examples)
	}
	return s
}

// isExample reports whether a file is part of an example program, or has Example functions.
func isExample(file string) bool {
	if strings.HasSuffix(file, "_test.go") {
		return strings.HasPrefix(path.Base(file), "example")
	}
	return strings.HasPrefix(file, "examples/")
}

func (s *source) findFiles() {
	testenv.Must(s.t, fs.WalkDir(os.DirFS(s.root), ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && file != "." && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case d.IsDir():
			if p, err := build.ImportDir(filepath.Join(s.root, file), 0); err == nil {
				s.dirs[file] = p
			}
		case path.Ext(file) == ".md":
			s.pages = append(s.pages, file)
		}
		return nil
	}))
}

// foreignImporter imports other modules from the build cache. It fails for those that only nested modules need.
func (s *source) foreignImporter() types.Importer {
	paths := map[string]bool{}
	for _, p := range s.dirs {
		for _, imported := range slices.Concat(p.Imports, p.XTestImports) {
			if !strings.HasPrefix(imported, s.module+"/") && imported != "C" {
				paths[imported] = true
			}
		}
	}
	list := exec.Command("go", "list", "-e", "-export", "-f", "{{.ImportPath}} {{.Export}}")
	list.Args = slices.AppendSeq(list.Args, maps.Keys(paths))
	list.Dir = s.root
	list.Env = append(os.Environ(), "GOPROXY=off")
	exports := map[string]string{}
	for line := range strings.Lines(testenv.Output(s.t, list)) {
		imported, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[imported] = file
	}
	return importer.ForCompiler(s.fset, "gc", func(imported string) (io.ReadCloser, error) { return os.Open(exports[imported]) })
}

func (s *source) Import(imported string) (*types.Package, error) {
	dir, isOwn := strings.CutPrefix(imported, s.module+"/")
	p := s.dirs[dir]
	if !isOwn || p == nil {
		return s.foreign.Import(imported)
	}
	if s.packages[dir] == nil {
		s.packages[dir] = s.typeCheck(imported, dir, slices.Concat(p.GoFiles, p.CgoFiles))
	}
	return s.packages[dir], nil
}

// typeCheck records the uses of names in some files. It ignores errors, which the imports of nested modules cause.
func (s *source) typeCheck(importPath, dir string, names []string) *types.Package {
	var files []*ast.File
	for _, name := range names {
		f, err := parser.ParseFile(s.fset, path.Join(dir, name), s.read(path.Join(dir, name)), parser.SkipObjectResolution)
		testenv.Must(s.t, err)
		files = append(files, f)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{}}
	p, _ := (&types.Config{Importer: s, FakeImportC: true, Error: func(error) {}}).Check(importPath, s.fset, files, info)
	for id, o := range info.Uses {
		if o.Exported() {
			s.uses[id.Pos()] = o.Pos()
		}
	}
	for e, value := range info.Types {
		if _, isLiteral := e.(*ast.InterfaceType); isLiteral {
			s.interfaces = append(s.interfaces, value.Type.(*types.Interface))
		}
	}
	return p
}

func (s *source) read(file string) string {
	text, err := os.ReadFile(filepath.Join(s.root, file))
	testenv.Must(s.t, err)
	return string(text)
}

// dirOf returns the directory of one of the module's packages, and the import path of any other.
func (s *source) dirOf(p *types.Package) string { return strings.TrimPrefix(p.Path(), s.module+"/") }
