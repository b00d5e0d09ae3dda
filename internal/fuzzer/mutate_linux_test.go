package fuzzer

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// selector is added to a mutated package. One build has all mutants, and the variable MUTANT selects one.
const selector = `package %s

import ("os"; "strconv")

var mutant, _ = strconv.Atoi(os.Getenv("MUTANT"))

func mutantReplace[T any](id int, with, v T) T {
	if mutant == id {
		return with
	}
	return v
}

func mutantShift[T int | int64 | uint8 | uint16 | uint32 | uint64](up, down int, v T) T {
	switch mutant {
	case up:
		return v + 1
	case down:
		return v - 1
	}
	return v
}
`

// mutator plants bugs in the decoders of a package. It takes each comparison of plain integers that is not about
// bits, each predicate of integers, and each call of checkCount. It removes the check, and shifts its limit up and down.
type mutator struct {
	info    types.Info
	inserts map[token.Pos]string // text to insert into the source
	names   []string             // of the mutants; the id of a mutant is its index plus 1
}

// mutate returns the names of the mutants of a package, and the flag that builds them.
func mutate(t *testing.T, target *Target) (names []string, overlay string) {
	m := mutator{info: types.Info{Types: map[ast.Expr]types.TypeAndValue{}}, inserts: map[token.Pos]string{}}
	positions := token.NewFileSet()
	files := loadPackage(t, target, positions, &m.info)
	dir, replace := t.TempDir(), map[string]string{}
	write := func(name string, text []byte) string {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
		return filepath.Join(dir, name)
	}
	for _, file := range files {
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && decodersOf(target.pkg).MatchString(functionName(f)) {
				ast.PreorderStack(f, nil, func(n ast.Node, stack []ast.Node) bool {
					m.visit(file.Name.Name+"."+functionName(f), n, stack)
					return true
				})
			}
		}
		path := positions.File(file.Pos()).Name()
		source, err := os.ReadFile(path)
		testenv.Must(t, err)
		var text []byte
		for i, c := range source {
			text = append(append(text, m.inserts[file.FileStart+token.Pos(i)]...), c)
		}
		replace[path] = write(filepath.Base(path), text)
	}
	replace[filepath.Join(target.dir, "mutant.go")] = write("mutant.go", fmt.Appendf(nil, selector, files[0].Name))
	text, err := json.Marshal(map[string]any{"Replace": replace})
	testenv.Must(t, err)
	return m.names, "-overlay=" + write("overlay.json", text)
}

func loadPackage(t *testing.T, target *Target, positions *token.FileSet, info *types.Info) (files []*ast.File) {
	const format = `{{.ImportPath}}|{{.Export}}|{{join .GoFiles "|"}}`
	out, err := exec.Command("go", "list", "-export", "-deps", "-f", format, target.pkg).Output()
	testenv.Must(t, err)
	packages := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), "|")
		packages[fields[0]] = fields[1:]
	}
	for _, name := range packages[target.pkg][1:] {
		file, err := parser.ParseFile(positions, filepath.Join(target.dir, name), nil, 0)
		testenv.Must(t, err)
		files = append(files, file)
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(packages[path][0]) }
	config := types.Config{Importer: importer.ForCompiler(positions, "gc", open)}
	_, err = config.Check(target.pkg, positions, files, info)
	testenv.Must(t, err)
	return files
}

func (m *mutator) visit(function string, n ast.Node, stack []ast.Node) {
	add := func(change string) int {
		m.names = append(m.names, fmt.Sprintf("%s: %s: %s", function, types.ExprString(n.(ast.Expr)), change))
		return len(m.names)
	}
	remove := func() {
		if passes, ok := valueThatPasses(stack); ok {
			m.wrap(n, "mutantReplace(%d, %v, ", add("removed"), passes)
		}
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if n.Op.Precedence() != token.EQL.Precedence() || !m.areNumbers(n.X, n.Y) {
			return
		}
		remove()
		up, down := add("+1"), -1
		if types.ExprString(n.Y) != "0" || n.Op != token.EQL && n.Op != token.NEQ { // otherwise it is like a removal
			down = add("-1")
		}
		m.wrap(n.Y, "mutantShift[%v](%d, %d, ", m.info.TypeOf(n.X), up, down)
	case *ast.CallExpr:
		if strings.HasSuffix(types.ExprString(n.Fun), ".checkCount") {
			m.wrap(n.Args[1], "mutantReplace(%d, 0, ", add("removed"))
			m.wrap(n.Args[1], "mutantShift[int](%d, %d, ", add("+1"), add("-1"))
		} else if m.info.TypeOf(n) == types.Typ[types.Bool] && m.areNumbers(n.Args...) {
			remove()
		}
	}
}

// wrap makes n the last argument of a call.
func (m *mutator) wrap(n ast.Node, call string, args ...any) {
	m.inserts[n.Pos()] += fmt.Sprintf(call, args...)
	m.inserts[n.End()] += ")"
}

func (m *mutator) areNumbers(all ...ast.Expr) bool {
	for _, e := range all {
		basic, ok := m.info.TypeOf(e).(*types.Basic)
		binary, _ := e.(*ast.BinaryExpr)
		if !ok || basic.Info()&types.IsInteger == 0 ||
			binary != nil && (binary.Op == token.AND || binary.Op == token.AND_NOT) {
			return false
		}
	}
	return len(all) > 0
}

// valueThatPasses returns the value of a condition with which it refuses nothing: false in an if or a case, and true
// in an argument or a result. The condition of a loop cannot be removed.
func valueThatPasses(stack []ast.Node) (value, ok bool) {
	switch stack[len(stack)-1].(type) {
	case *ast.BinaryExpr, *ast.ParenExpr:
		return valueThatPasses(stack[:len(stack)-1])
	case *ast.UnaryExpr:
		value, ok = valueThatPasses(stack[:len(stack)-1])
		return !value, ok
	case *ast.IfStmt, *ast.CaseClause:
		return false, true
	case *ast.ForStmt:
		return false, false
	}
	return true, true
}
