package ci

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/checker"
	"golang.org/x/tools/go/analysis/suite/vet"
	"golang.org/x/tools/go/packages"

	"stampede/internal/testkit/testenv"
)

// portable are the packages that build on Windows.
var portable = []string{"./wire", "./perf", "./batch", "./order", "./internal/protocol/member", "./internal/ipc",
	"./internal/ipc/ipcio", "./sock", "./evs", "./internal/daemon", "./internal/replication/journal", "./evs/replica"}

// The module passes go vet for other systems and build tags.
func TestVetForOtherSystems(t *testing.T) {
	v := newVetter()
	for _, target := range []target{
		{os: "linux", arch: "arm64"},
		{os: "linux", arch: "arm"},
		{os: "linux", arch: "386"},
		{os: "linux", arch: "s390x"},
		{os: "darwin", arch: "arm64"},
		{os: "windows", arch: "amd64", patterns: portable},
		{os: "linux", arch: "amd64", tags: "race,invariants"},
	} {
		t.Run(target.os+"-"+target.arch, func(t *testing.T) {
			for _, finding := range v.vet(t, root, target) {
				t.Error(finding)
			}
		})
	}
}

// nested are the modules in subdirectories that have Go code.
var nested = []string{"bench/consensus", "bench/wireguard", "examples/containers", "examples/database"}

func TestVetNestedModules(t *testing.T) { vetModules(t, root, nested) }

// vetModules vets modules in subdirectories of dir for linux/amd64.
func vetModules(t *testing.T, dir string, modules []string) {
	v := newVetter()
	for _, module := range modules {
		for _, finding := range v.vet(t, filepath.Join(dir, module), target{os: "linux", arch: "amd64"}) {
			t.Error(finding)
		}
	}
}

// The vetter finds what go vet and the compiler would find, and only for the target that has the mistake.
func TestVetFindsMistakes(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":           "module example.com/p\n\ngo 1.27\n",
		"p.go":             "package p\n\nfunc size() int { return 1 << 40 }\n",
		"p_s390x.go":       "package p\n\nfunc assembly()\n",
		"p_darwin_test.go": "package p_test\n\nimport \"fmt\"\n\nvar _ = fmt.Sprintf(\"%d\", \"text\")\n",
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	v := newVetter()
	for _, c := range []struct{ os, arch, want string }{
		{"linux", "arm64", ""},
		{"linux", "386", "overflows"},
		{"linux", "s390x", "missing function body"},
		{"darwin", "arm64", "wrong type"},
	} {
		got := strings.Join(v.vet(t, dir, target{os: c.os, arch: c.arch}), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s/%s: found %q, want %q", c.os, c.arch, got, c.want)
		}
	}
}

// A target is a system to build for.
type target struct {
	os, arch, tags string
	patterns       []string // the packages that must build; nil means all
}

// A vetter runs the analyzers of go vet without compiling. The go command would first compile and analyze the standard
// library and all dependencies, which takes minutes for each target.
type vetter struct {
	fset   *token.FileSet
	parsed map[string]*ast.File // by path; most files are the same for all targets
}

func newVetter() *vetter { return &vetter{token.NewFileSet(), map[string]*ast.File{}} }

// vet returns the type errors in the module in dir and its tests. If there are none, it returns the findings of go vet.
func (v *vetter) vet(t *testing.T, dir string, target target) (findings []string) {
	if target.patterns == nil {
		target.patterns = []string{"./..."}
	}
	roots, err := packages.Load(&packages.Config{
		Mode:       packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
		Dir:        dir,
		Env:        append(os.Environ(), "GOOS="+target.os, "GOARCH="+target.arch, "CGO_ENABLED=0"),
		BuildFlags: []string{"-tags=" + target.tags},
		Tests:      true,
	}, target.patterns...)
	testenv.Must(t, err)
	roots = slices.DeleteFunc(roots, func(p *packages.Package) bool { return strings.HasSuffix(p.ID, ".test") }) // generated
	if len(roots) == 0 {
		t.Fatalf("%s has no packages", dir)
	}
	for p := range packages.Postorder(roots) {
		findings = append(findings, v.check(t, p, target.arch)...)
	}
	if findings == nil {
		// Like go vet, analyze a package only together with its tests, if it has some.
		withTests := map[string]bool{}
		for _, p := range roots {
			withTests[p.PkgPath] = withTests[p.PkgPath] || p.ID != p.PkgPath
		}
		roots = slices.DeleteFunc(roots, func(p *packages.Package) bool { return withTests[p.ID] })
		graph, err := checker.Analyze(analyzers(t), roots, nil)
		testenv.Must(t, err)
		for _, action := range graph.Roots {
			testenv.Must(t, action.Err)
			for _, d := range action.Diagnostics {
				findings = append(findings, fmt.Sprintf("%v: %s", v.fset.Position(d.Pos), d.Message))
			}
		}
	}
	slices.Sort(findings)
	return slices.Compact(findings) // a package is checked with and without its tests
}

// analyzers returns those of the installed go vet. The suite in x/tools may have newer ones.
func analyzers(t *testing.T) []*analysis.Analyzer {
	help := run(t, root, "go", "tool", "vet", "help")
	list := slices.DeleteFunc(slices.Clone(vet.Suite), func(a *analysis.Analyzer) bool { return !strings.Contains(help, "\n    "+a.Name+" ") })
	if len(list) < len(vet.Suite)/2 {
		t.Fatalf("found only the analyzers %v in\n%s", list, help)
	}
	return list
}

// check fills in the syntax and types of p, whose imports have been checked, and returns its errors. Of packages
// outside the module, it checks only the declarations, and leaves no syntax to analyze.
func (v *vetter) check(t *testing.T, p *packages.Package, arch string) (errors []string) {
	for _, err := range p.Errors {
		errors = append(errors, err.Error())
	}
	p.Fset, p.TypesSizes, p.TypesInfo = v.fset, types.SizesFor("gc", arch), &types.Info{
		Types:        map[ast.Expr]types.TypeAndValue{},
		Instances:    map[*ast.Ident]types.Instance{},
		Defs:         map[*ast.Ident]types.Object{},
		Uses:         map[*ast.Ident]types.Object{},
		Implicits:    map[ast.Node]types.Object{},
		Selections:   map[*ast.SelectorExpr]*types.Selection{},
		Scopes:       map[ast.Node]*types.Scope{},
		FileVersions: map[*ast.File]string{},
	}
	if p.PkgPath == "unsafe" {
		p.Types = types.Unsafe
		return errors
	}
	var files []*ast.File
	for _, path := range p.GoFiles {
		if v.parsed[path] == nil {
			file, err := parser.ParseFile(v.fset, path, nil, parser.ParseComments)
			testenv.Must(t, err)
			v.parsed[path] = file
		}
		files = append(files, v.parsed[path])
	}
	config := types.Config{
		Importer:         imports(p.Imports),
		Sizes:            p.TypesSizes,
		IgnoreFuncBodies: true,
		Error:            func(err error) { errors = append(errors, err.Error()) },
	}
	if p.Module != nil && p.Module.Main {
		config.IgnoreFuncBodies, config.GoVersion = false, "go"+p.Module.GoVersion
		p.Syntax = files
		errors = append(errors, v.missingBodies(p)...)
	}
	p.Types, _ = config.Check(p.PkgPath, v.fset, files, p.TypesInfo)
	return errors
}

// missingBodies reports functions without a body in a package without assembly files. Package types accepts them.
func (v *vetter) missingBodies(p *packages.Package) (errors []string) {
	if slices.ContainsFunc(p.OtherFiles, func(path string) bool { return filepath.Ext(path) == ".s" }) {
		return nil
	}
	for _, file := range p.Syntax {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Body == nil && !isLinked(f) {
				errors = append(errors, fmt.Sprintf("%v: missing function body", v.fset.Position(f.Pos())))
			}
		}
	}
	return errors
}

// isLinked reports whether f gets its body from another package.
func isLinked(f *ast.FuncDecl) bool {
	return f.Doc != nil && slices.ContainsFunc(f.Doc.List, func(c *ast.Comment) bool { return strings.HasPrefix(c.Text, "//go:linkname ") })
}

// imports is a types.Importer for the imports of one package.
type imports map[string]*packages.Package

func (m imports) Import(path string) (*types.Package, error) {
	if m[path] == nil {
		return nil, fmt.Errorf("there is no package %s", path)
	}
	return m[path].Types, nil
}
